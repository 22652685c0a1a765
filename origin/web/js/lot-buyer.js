// Lots that the floor has bought, and which of them a paddle is meant for that the clerk enters afterwards.

/** @import { Lot } from '../sdk/types.js' */

/** The `leader` of a lot whose bidder in the saleroom has no paddle yet. */
export const UNNAMED = 'floor';

/** @param {Lot} lot */
export const lacksBuyer = ({ outcome, leader }) => outcome === 'sold' && leader === UNNAMED;

/**
 * @param {Lot[]} lots
 * @returns {Lot | undefined}
 */
const lastClosed = (lots) => lots.toSorted((a, b) => (a.closes_at ?? 0) - (b.closes_at ?? 0)).at(-1);

/**
 * The lot that was last under the hammer is the likely one, also once the next is open. `isCertain` if the floor has
 * bought that, and nobody is named. Otherwise it is the last lot that lacks a buyer, or else the last that was sold.
 * @param {Lot[]} lots
 * @returns {{lot: Lot, isCertain: boolean} | null} null while no lot is sold
 */
export function lotForBuyer(lots) {
  const last = lastClosed(lots.filter(({ outcome }) => outcome === 'sold' || outcome === 'unsold'));
  if (last && lacksBuyer(last)) return { lot: last, isCertain: true };
  const lot = lastClosed(lots.filter(lacksBuyer)) ?? lastClosed(lots.filter(({ outcome }) => outcome === 'sold'));
  return lot ? { lot, isCertain: false } : null;
}
