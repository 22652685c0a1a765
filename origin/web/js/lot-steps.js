// The amounts that can be bid on one lot: the table's steps, or the clerk's own.
import { roundDown, stepAbove } from './amounts.js';

/** @import { Lot, Sale } from '../sdk/types.js' */

/** The first rules that keep a maximum as it is given. */
const RULES_WITH_EXACT_MAXIMUMS = 2;

/** @param {Sale} terms */
const keepsExactMaximums = ({ rules = 1 }) => rules >= RULES_WITH_EXACT_MAXIMUMS;

/**
 * The highest bid that is at most `amount`, but no less than the lot's `minimum`.
 * @param {number} amount
 * @param {Lot} lot
 * @param {Sale} terms
 */
export function bidWithin(amount, { minimum, step }, terms) {
  const rounded = step ? amount - ((amount - minimum) % step) : roundDown(amount, terms);
  return amount < minimum ? minimum : Math.max(rounded, minimum);
}

/**
 * The lowest bid above `amount`.
 * @param {number} amount
 * @param {Lot} lot
 * @param {Sale} terms
 */
export function bidAbove(amount, lot, terms) {
  if (amount < lot.minimum) return lot.minimum;
  return lot.step ? bidWithin(amount, lot, terms) + lot.step : stepAbove(amount, terms);
}

/**
 * The maximum that the sale keeps for an amount.
 * @param {number} amount
 * @param {Sale} terms
 */
export const keptMaximum = (amount, terms) => (keepsExactMaximums(terms) ? amount : roundDown(amount, terms));

/**
 * The lowest maximum that the sale takes from a bidder.
 * @param {Lot} lot
 * @param {Sale} terms
 * @param {number | null} own the bidder's present one
 */
export function lowestMaximum(lot, terms, own) {
  if (lot.state === 'open' && own !== null && own >= lot.minimum) return bidAbove(own, lot, terms);
  return keepsExactMaximums(terms) ? lot.minimum : stepAbove(lot.minimum - 1, terms);
}
