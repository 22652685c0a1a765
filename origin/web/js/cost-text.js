// How the pages of a sale word what a buyer pays on top of the hammer price.
import { formatAmount } from './amounts.js';
import { unitsOf } from './lot-cost.js';

/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { Cost } from './lot-cost.js' */

const LIST = new Intl.ListFormat('en-GB');

/** @param {number} percent */
const percentText = (percent) => `${percent.toLocaleString(undefined, { maximumFractionDigits: 3 })}%`;

/**
 * `25% premium (20% above €1,000)`; empty if there is none.
 * @param {Sale} terms
 */
function premiumText(terms) {
  if (terms.premium.every(({ percent }) => percent === 0)) return '';
  const [first, ...higher] = terms.premium;
  const above = (/** @type {number} */ from) => (from > 0 ? ` above ${formatAmount(from, terms)}` : '');
  const text = `${percentText(first.percent)} premium${above(first.from)}`;
  const bands = higher.map(({ from, percent }) => `${percentText(percent)}${above(from)}`);
  return bands.length > 0 ? `${text} (${bands.join(', ')})` : text;
}

/**
 * `Plus 25% premium, 3% online fee and 20% tax on both.`; empty if the buyer pays only the hammer price.
 * @param {Sale} terms
 */
export function chargesText(terms) {
  const fee = terms.online_fee ? `${percentText(terms.online_fee)} online fee` : '';
  const charges = [premiumText(terms), fee].filter(Boolean);
  if (charges.length === 0) return '';
  if (terms.premium_tax) {
    const taxed = charges.length === 2 ? 'both' : 'it';
    charges.push(`${percentText(terms.premium_tax)} tax on ${taxed}`);
  }
  return `Plus ${LIST.format(charges)}.`;
}

/**
 * `12 × €140 + €336 premium + €67.20 tax`; empty if the buyer pays only the price.
 * @param {Cost} cost
 * @param {Pick<Lot, 'quantity' | 'unit'>} lot
 * @param {Pick<Sale, 'currency' | 'decimals'>} terms
 */
export function sumText({ hammer, premium, fee, tax }, lot, terms) {
  const units = unitsOf(lot);
  const price = formatAmount(hammer / units, terms);
  const charges = Object.entries({ premium, fee, tax })
    .filter(([, amount]) => amount > 0)
    .map(([name, amount]) => `${formatAmount(amount, terms)}\u00a0${name}`);
  if (units === 1 && charges.length === 0) return '';
  return [units === 1 ? price : `${units.toLocaleString()} × ${price}`, ...charges].join(' + ');
}

/**
 * The lines of a bill. Charges of zero are left out.
 * @param {Cost} cost
 * @param {Pick<Sale, 'currency' | 'decimals'>} terms
 * @returns {[string, string][]}
 */
export function billOf({ hammer, premium, fee, tax, total }, terms) {
  const charges = Object.entries({ 'Buyer’s premium': premium, 'Online fee': fee, Tax: tax });
  /** @type {[string, number][]} */
  const lines = [['Hammer price', hammer], ...charges.filter(([, amount]) => amount > 0), ['Total', total]];
  return lines.map(([name, amount]) => [name, formatAmount(amount, terms)]);
}
