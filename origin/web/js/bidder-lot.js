// The lot on the bidder's page: its price, where the bidder stands, and the button.
import { formatAmount } from './amounts.js';
import { BidButton } from './bidder-button.js';
import { premiumOn } from './lot-cost.js';
import { OUTCOMES, counted, joined, leaderText } from './lot-text.js';
import { LotHeading } from './lot-view.js';
import { find, setText, showNote } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { Bids } from './bidder-bids.js' */
/** @import { SaleState } from './sale-state.js' */

/**
 * The two lines beside the price.
 * @param {Lot} lot
 * @param {ReturnType<Bids['positionIn']>} position
 */
function standingLines(lot, position) {
  if (position === 'won') return ['You won this lot', 'Hammer price'];
  if (lot.outcome) return [OUTCOMES[lot.outcome], lot.outcome === 'sold' ? leaderText(lot) : ''];
  const reserve = lot.reserve_met ? '' : 'Reserve not met';
  if (position === 'leading') return ['You are leading', reserve || counted(lot.bids, 'bid')];
  if (position === 'retracted') return ['Bid taken back', 'by the auctioneer'];
  if (lot.leader === null) return ['Starting price', lot.state === 'open' ? 'No bids yet' : ''];
  return [position === 'outbid' ? 'You are outbid' : 'Current bid', reserve || leaderText(lot)];
}

/**
 * Why the bidder cannot bid now; empty if nothing prevents it.
 * @param {Lot} lot
 * @param {Room} room
 * @param {Bids} bids
 */
function obstacle(lot, room, bids) {
  if (room.state === 'failed') return 'Not connected';
  if (bids.isPaddleTaken) return 'This paddle is another bidder’s: ask the house';
  if (!bids.mayBid) return 'Register with the house to bid';
  if (lot.state !== 'open') return lot.state === 'waiting' ? 'Not open yet' : 'Bidding has closed';
  return bids.positionIn(lot) === 'leading' && lot.reserve_met ? 'Yours is the highest bid' : '';
}

/**
 * @param {number} hammer
 * @param {Sale} terms
 * @param {number | null} fixed the premium of a sold lot
 */
function costText(hammer, terms, fixed) {
  const premium = fixed ?? premiumOn(hammer, terms);
  return premium > 0 ? `${formatAmount(hammer + premium, terms)} with the buyer’s premium` : '';
}

/**
 * Returns a function that shows another open lot in place of the sale's own.
 * @param {Room} room
 * @param {SaleState} sale
 * @param {Bids} bids
 */
export function showLot(room, sale, bids) {
  const heading = new LotHeading(room);
  const button = new BidButton(({ lot, amount }) => bids.bid(lot, amount));
  /** @type {string | null} */
  let chosen = null;
  let lastShown = '';

  sale.watch(() => {
    const { terms, featured } = sale;
    const lot = sale.lot(chosen) ?? featured;
    heading.show(lot, terms);
    if (!lot || !terms) return;
    if (`${lot.sale} ${lot.lot}` !== lastShown) showNote(find('#bid-note'), '');
    lastShown = `${lot.sale} ${lot.lot}`;

    // Without a connection, the page cannot know who leads.
    const isCurrent = room.state === 'open';
    const position = isCurrent ? bids.positionIn(lot) : null;
    const [standing, detail] = isCurrent ? standingLines(lot, position) : ['Not connected', 'Last known price'];
    find('#bidding').dataset.position = position ?? '';
    setText('#standing', standing);
    setText('#standing-detail', lot.warning && lot.state === 'open' ? joined('Fair warning', detail) : detail);
    setText('#price', lot.outcome && lot.outcome !== 'sold' ? '' : formatAmount(lot.price, terms));

    const reason = obstacle(lot, room, bids);
    const offer = reason ? null : { lot: lot.lot, amount: lot.minimum };
    button.show(reason || `Bid ${formatAmount(lot.minimum, terms)}`, offer);
    const owed = position === 'leading' || position === 'won' ? lot.price : 0;
    setText('#cost', costText(offer?.amount ?? owed, terms, position === 'won' ? lot.premium : null));

    const max = bids.maxOf(lot);
    const invitation = max === null ? 'Details and maximum bid' : `Your maximum: ${formatAmount(max, terms)}`;
    setText('#details', bids.mayBid && lot.state !== 'closed' ? invitation : 'Details');
    find('#details').dataset.lot = lot.lot;
    find('#follow').hidden = lot === featured;
  });

  /** @param {string | null} name */
  const choose = (name) => {
    chosen = name;
    sale.repaint();
    find('#bid').focus();
  };
  sale.whenReplaced(() => {
    chosen = null;
  });
  find('#follow').addEventListener('click', () => choose(null));
  return choose;
}
