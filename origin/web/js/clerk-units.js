// How the console words a lot whose bids are for one unit.
import { formatAmount } from './amounts.js';
import { unitsOf } from './lot-cost.js';

/** @import { Lot, Sale } from '../sdk/types.js' */

/**
 * `per head × 12`; empty unless bids are for one unit.
 * @param {Lot} lot
 */
export const perUnitText = (lot) => (lot.unit ? `per ${lot.unit} × ${unitsOf(lot)}` : '');

/**
 * `per head × 12 = €1,440`; empty unless bids are for one unit.
 * @param {Lot} lot
 * @param {Sale} terms
 */
export function wholeText(lot, terms) {
  return lot.unit ? `${perUnitText(lot)} = ${formatAmount(lot.price * unitsOf(lot), terms)}` : '';
}
