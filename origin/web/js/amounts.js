// A sale's amounts, in minor units: as text, from text, and on the table of increments.

/** @import { Sale } from '../sdk/types.js' */

/** @type {Map<string, Intl.NumberFormat>} */
const formats = new Map();

/**
 * Cached, since making a format takes far longer than using it.
 * @param {number} digits
 * @param {string} [currency]
 */
function formatOf(digits, currency) {
  const key = `${digits} ${currency}`;
  const style = currency ? 'currency' : 'decimal';
  const options = { currency, minimumFractionDigits: digits, maximumFractionDigits: digits };
  const format = formats.get(key) ?? new Intl.NumberFormat(undefined, { style, ...options, numberingSystem: 'latn' });
  formats.set(key, format);
  return format;
}

/**
 * `€1,200` or `€1,200.50`; without a currency, the number alone.
 * @param {number} amount
 * @param {{decimals: number, currency?: string}} terms
 */
export function formatAmount(amount, { decimals, currency }) {
  const unit = 10 ** decimals;
  return formatOf(amount % unit === 0 ? 0 : decimals, currency).format(amount / unit);
}

/**
 * An amount as the value of a field.
 * @param {number | null} amount
 * @param {{decimals: number}} terms
 */
export const fieldAmount = (amount, { decimals }) => (amount === null ? '' : formatAmount(amount, { decimals }));

/** Digits alone, or in groups of three (in India also of two) with one kind of separator. */
const WHOLE = /^\d+$|^[1-9]\d{0,2}([.,])(?:\d{2,3}\1)*\d{3}$/;

/**
 * Reads `1200`, `1,200.50`, `1.200,50` or `€ 1 200`. Null if the text is not an amount.
 * @param {string} text
 * @param {{decimals: number}} terms
 */
export function parseAmount(text, { decimals }) {
  const plain = text.replace(/[\s'’\p{Sc}]/gu, '');
  const [, before = '', mark = '', after = ''] = /^(.+)([.,])(\d+)$/.exec(plain) ?? [];
  // With three decimals `1,200` has two readings, and the browser's language decides.
  const isGroup = after.length === 3 && !formatOf(1).format(0.5).includes(mark);
  const hasFraction = mark !== '' && after.length <= decimals && !isGroup && !before.includes(mark);
  const whole = hasFraction ? before : plain;
  const fraction = hasFraction ? after : '';
  if (!WHOLE.test(whole)) return null;
  const amount = Number(whole.replace(/\D/g, '') + fraction.padEnd(decimals, '0'));
  return Number.isSafeInteger(amount) ? amount : null;
}

/**
 * Like `parseAmount`, but throws an error for the user.
 * @param {string} text
 * @param {{decimals: number}} terms
 */
export function requireAmount(text, terms) {
  const amount = parseAmount(text, terms);
  if (amount === null) throw new Error(`“${text}” is not an amount: write it like ${(1200).toFixed(terms.decimals)}.`);
  return amount;
}

/**
 * The highest step of the table that is at most `amount`.
 * @param {number} amount
 * @param {Sale} terms
 */
export function roundDown(amount, { increments }) {
  const band = increments.findLast(({ from }) => from <= amount);
  return band ? amount - ((amount - band.from) % band.step) : amount;
}

/**
 * The lowest step of the table above `amount`.
 * @param {number} amount
 * @param {Sale} terms
 */
export function stepAbove(amount, terms) {
  const band = terms.increments.findLast(({ from }) => from <= amount);
  const nextBand = terms.increments.find(({ from }) => from > amount);
  return Math.min(band ? roundDown(amount, terms) + band.step : Infinity, nextBand?.from ?? Infinity);
}
