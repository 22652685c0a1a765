// How the pages of a sale word a lot whose bids are for one unit.
import { formatAmount } from './amounts.js';
import { unitsOf } from './lot-cost.js';

/** @import { Lot, Sale } from '../sdk/types.js' */

/** @typedef {Pick<Lot, 'quantity' | 'unit'>} Units */

/**
 * `€120 per head`; only `text` unless bids are for one unit.
 * @param {string} text an amount or a range
 * @param {Units} lot
 */
export const withUnit = (text, { unit }) => (text && unit ? `${text} per ${unit}` : text);

/**
 * `per head × 12`; empty unless bids are for one unit.
 * @param {Units} lot
 */
export const perUnitText = (lot) => (lot.unit ? `per ${lot.unit} × ${unitsOf(lot)}` : '');

/**
 * `per head × 12 = €1,440`; empty unless bids are for one unit.
 * @param {Lot} lot
 * @param {Sale} terms
 */
export function wholeText(lot, terms, price = lot.price) {
  return lot.unit ? `${perUnitText(lot)} = ${formatAmount(price * unitsOf(lot), terms)}` : '';
}

/**
 * `Qty 6`, or `12 head`; empty without a quantity.
 * @param {Units} lot
 */
export function quantityText({ quantity, unit }) {
  if (!quantity) return '';
  return unit ? `${quantity.toLocaleString()} ${unit}` : `Qty ${quantity.toLocaleString()}`;
}
