// The lot on the bidder's page: its price, where the bidder stands, and the button.
import { formatAmount } from './amounts.js';
import { BidButton } from './bidder-button.js';
import { sumText } from './cost-text.js';
import { costAt, costOfSold } from './lot-cost.js';
import { OUTCOMES, counted, joined, leaderText, publicPrice, stepText } from './lot-text.js';
import { wholeText, withUnit } from './lot-units.js';
import { LotHeading, photosOf } from './lot-view.js';
import { find, setText, showNote } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { Bids } from './bidder-bids.js' */
/** @import { SaleState } from './sale-state.js' */

/** @typedef {ReturnType<Bids['positionIn']>} Position */

/**
 * The two lines beside the price.
 * @param {Lot} lot
 * @param {Position} position
 * @param {boolean} hasTied whether the bidder has offered exactly the price
 */
function standingLines(lot, position, hasTied) {
  if (position === 'won') return ['You won this lot', 'Hammer price'];
  if (lot.outcome) return [OUTCOMES[lot.outcome], lot.outcome === 'sold' ? leaderText(lot) : ''];
  const reserve = lot.reserve_met ? '' : 'Reserve not met';
  if (position === 'leading') return ['You are leading', reserve || counted(lot.bids, 'bid')];
  if (position === 'retracted') return ['Bid taken back', 'by the auctioneer'];
  if (position === 'replaced') return ['The room has this bid', 'Bid again to lead'];
  if (position === 'outbid' && hasTied) return ['You are outbid', 'An equal bid came first'];
  if (lot.leader === null) return ['Starting price', lot.state === 'open' ? 'No bids yet' : ''];
  return [position === 'outbid' ? 'You are outbid' : 'Current bid', reserve || leaderText(lot)];
}

/**
 * Why the bidder cannot bid now; empty if nothing prevents it.
 * @param {Lot} lot
 * @param {Room} room
 * @param {Bids} bids
 * @param {boolean} isPaused
 */
function obstacle(lot, room, bids, isPaused) {
  if (room.state === 'failed') return 'Not connected';
  if (bids.isPaddleTaken) return 'This paddle is another bidder’s: ask the house';
  if (!bids.mayBid) return 'Register with the house to bid';
  if (lot.state !== 'open') return lot.state === 'waiting' ? 'Not open yet' : 'Bidding has closed';
  if (isPaused) return 'The sale is paused';
  return bids.positionIn(lot) === 'leading' && lot.reserve_met ? 'Yours is the highest bid' : '';
}

/**
 * What the bidder pays for the bid on the button, or else for their own; null if there is neither.
 * @param {Lot} lot
 * @param {Sale} terms
 * @param {{position: Position, offered: number | undefined, isCommission: boolean}} own
 */
function costOf(lot, terms, { position, offered, isCommission }) {
  if (position === 'won') return { cost: costOfSold(lot), label: 'You pay' };
  if (offered !== undefined) return { cost: costAt(offered, lot, terms, true), label: 'With this bid you pay' };
  if (position !== 'leading') return null;
  const isInternet = lot.source === 'online' || (lot.source === 'max' && !isCommission);
  return { cost: costAt(lot.price, lot, terms, isInternet), label: 'At this price you pay' };
}

/**
 * @param {ReturnType<typeof costOf>} owed
 * @param {Lot} lot
 * @param {Sale} terms
 */
function showCost(owed, lot, terms) {
  const sum = owed ? sumText(owed.cost, lot, terms) : '';
  setText('#cost-total', owed && sum ? `${owed.label} ${formatAmount(owed.cost.total, terms)}` : '');
  setText('#cost-sum', sum);
}

/**
 * @param {Lot} lot
 * @param {Sale} terms
 * @param {{position: Position, hasTied: boolean, isConnected: boolean}} own
 */
function showBidding(lot, terms, { position, hasTied, isConnected }) {
  const [standing, detail] = isConnected
    ? standingLines(lot, position, hasTied)
    : ['Not connected', 'Last known price'];
  const warning = lot.warning && lot.state === 'open' ? 'Fair warning' : '';
  const hasPrice = !lot.outcome || lot.outcome === 'sold';
  find('#bidding').dataset.position = position ?? '';
  setText('#standing', standing);
  setText('#standing-detail', joined(warning, detail, stepText(lot, terms)));
  setText('#price', hasPrice ? formatAmount(publicPrice(lot), terms) : '');
  setText('#whole', hasPrice ? wholeText(lot, terms, publicPrice(lot)) : '');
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
    heading.show(lot, terms, sale.isPaused);
    if (!lot || !terms) return;
    if (`${lot.sale} ${lot.lot}` !== lastShown) showNote(find('#bid-note'), '');
    lastShown = `${lot.sale} ${lot.lot}`;

    // Without a connection, the page cannot know who leads.
    const isCurrent = room.state === 'open';
    button.noteConnection(isCurrent);
    const position = isCurrent ? bids.positionIn(lot) : null;
    showBidding(lot, terms, { position, hasTied: bids.hasOfferedPrice(lot), isConnected: isCurrent });

    const reason = obstacle(lot, room, bids, sale.isPaused);
    const offer = reason ? null : { lot: lot.lot, amount: lot.minimum };
    button.show(reason || withUnit(`Bid ${formatAmount(lot.minimum, terms)}`, lot), offer, sale.notice);
    const owed = costOf(lot, terms, { position, offered: offer?.amount, isCommission: bids.hasCommission(lot) });
    showCost(owed, lot, terms);

    const photos = photosOf(lot).length;
    find('#photo').dataset.lot = lot.lot;
    find('#photo').dataset.count = photos > 1 ? counted(photos, 'photo') : '';

    const max = bids.maxOf(lot);
    const own = max === null ? '' : withUnit(`Your maximum: ${formatAmount(max, terms)}`, lot);
    const invitation = own || 'Details and maximum bid';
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
