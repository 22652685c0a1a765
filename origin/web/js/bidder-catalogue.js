// The catalogue on the bidder's page.
import { formatAmount } from './amounts.js';
import { LotList } from './lot-list.js';
import { OUTCOMES, joined, publicPrice, rangeText, scheduleText } from './lot-text.js';
import { withUnit } from './lot-units.js';
import { lotRow, mark } from './lot-view.js';
import { find } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { Bids } from './bidder-bids.js' */
/** @import { SaleState } from './sale-state.js' */

export const PAGE_SIZE = 20;

/**
 * @param {Lot} lot
 * @param {Sale} terms
 */
function detailText(lot, terms) {
  const price = withUnit(formatAmount(publicPrice(lot), terms), lot);
  if (lot.outcome) return lot.outcome === 'sold' ? `Sold for ${price}` : OUTCOMES[lot.outcome];
  if (lot.state === 'open') return joined(`Open at ${price}`, scheduleText(lot));
  return joined(withUnit(rangeText(lot, terms), lot) || `Starts at ${price}`, scheduleText(lot));
}

/**
 * A lot in a list, with the bidder's part in it.
 * @param {Lot} lot
 * @param {Room} room
 * @param {Sale} terms
 * @param {Bids} bids
 */
export function bidderRow(lot, room, terms, bids) {
  const position = bids.positionIn(lot);
  const max = bids.maxOf(lot);
  const marks = [];
  if (position === 'won') marks.push(mark('Won', 'good'));
  if (position === 'leading') marks.push(mark('Leading', 'good'));
  if (position === 'outbid' || position === 'replaced') marks.push(mark('Outbid', 'bad'));
  if (max !== null && lot.state !== 'closed') marks.push(mark(`Max ${formatAmount(max, terms)}`));
  return lotRow(lot, room, detailText(lot, terms), ...marks);
}

/**
 * @param {Room} room
 * @param {SaleState} sale
 * @param {Bids} bids
 */
export function showCatalogue(room, sale, bids) {
  const which = find('#which', HTMLSelectElement);
  const list = new LotList(find('#catalogue'), {
    pageSize: PAGE_SIZE,
    lots: (isSearching) => sale.lots.filter(({ state }) => isSearching || which.value === 'all' || state !== 'closed'),
    row: (lot) => bidderRow(lot, room, /** @type {Sale} */ (sale.terms), bids),
    whenEmpty: () => (sale.terms && !sale.hasCatalogue ? 'Loading the catalogue…' : 'No lots are to come.'),
  });
  which.addEventListener('change', () => list.turnTo(0));
  sale.watch(() => list.show());
}
