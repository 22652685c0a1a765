// The three kinds of file that a clerk imports, and how their rows are previewed.
import { formatAmount } from './amounts.js';
import { perUnitText } from './lot-units.js';
import { dateText, joined, rangeText } from './lot-text.js';

/** @import { Sale } from '../sdk/types.js' */
/** @import { ClerkLot } from './types.js' */

/**
 * @typedef {object} PreviewColumn
 * @property {string} heading
 * @property {(row: any, terms: Sale) => string} textOf
 * @property {boolean} [isAmount]
 */

/** @typedef {{noun: string, help: string, columns: PreviewColumn[]}} ImportKind */

/**
 * @param {string} heading
 * @param {string} member
 * @returns {PreviewColumn}
 */
const textColumn = (heading, member) => ({ heading, textOf: (row) => row[member] ?? '' });

/**
 * @param {string} heading
 * @param {string} member
 * @returns {PreviewColumn}
 */
const amountColumn = (heading, member) => ({
  heading,
  textOf: (row, terms) => (typeof row[member] === 'number' ? formatAmount(row[member], terms) : ''),
  isAmount: true,
});

/** @param {ClerkLot} lot */
const quantityText = (lot) => perUnitText(lot) || String(lot.quantity ?? '');

/** @param {ClerkLot} lot */
function timesText({ opens_at: opensAt, closes_at: closesAt, extend_group: group }) {
  return joined(opensAt && `from ${dateText(opensAt)}`, closesAt && `until ${dateText(closesAt)}`, group);
}

/** @param {ClerkLot} lot */
function photosText({ image, images }) {
  if (images?.length) return String(images.length);
  return image ? '1' : '';
}

/**
 * By their routes, which are also the members of the answers.
 * @type {Record<string, ImportKind>}
 */
export const KINDS = {
  lots: {
    noun: 'lot',
    help: 'A row for each lot, with its number and title, and any of: description, condition, photos, estimates, start, reserve, quantity, unit and times.',
    columns: [
      textColumn('Lot', 'lot'),
      textColumn('Title', 'title'),
      { heading: 'Quantity', textOf: quantityText },
      { heading: 'Photos', textOf: photosText },
      { heading: 'Estimate', textOf: rangeText, isAmount: true },
      amountColumn('Start', 'start'),
      amountColumn('Reserve', 'reserve'),
      { heading: 'Times', textOf: timesText },
    ],
  },
  bidders: {
    noun: 'bidder',
    help: 'A row for each bidder, with the paddle, and a name or a limit. An empty cell keeps what you have entered before.',
    columns: [textColumn('Paddle', 'paddle'), textColumn('Name', 'name'), amountColumn('Limit', 'bid_limit')],
  },
  maximums: {
    noun: 'commission bid',
    help: 'A row for each commission bid, with the paddle, the lot and the amount. Import the lots and the bidders first.',
    columns: [textColumn('Paddle', 'paddle'), textColumn('Lot', 'lot'), amountColumn('Maximum', 'amount')],
  },
};
