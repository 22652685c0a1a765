// "My bids": the lots that a bidder has won, those still in play, and the receipts.
import { formatAmount } from './amounts.js';
import { PAGE_SIZE, bidderRow } from './bidder-catalogue.js';
import { billOf } from './cost-text.js';
import { offerFile, saveFile } from './download.js';
import { costOfSold, sumOf } from './lot-cost.js';
import { LotList } from './lot-list.js';
import { dateText } from './lot-text.js';
import { onClickOf, patch } from './patch.js';
import { element, find, setText, showNote, showStats } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Receipt, Sale } from '../sdk/types.js' */
/** @import { Bids } from './bidder-bids.js' */
/** @import { SaleState } from './sale-state.js' */

/** The download has all receipts, also those of the room's earlier sales. */
const RECEIPTS_SHOWN = 50;

/** @param {unknown} value */
const jsonFile = (value) => new Blob([`${JSON.stringify(value, null, 2)}\n`], { type: 'application/json' });

/**
 * @param {Lot[]} won
 * @param {Sale} terms
 */
function showTotals(won, terms) {
  find('#totals').hidden = won.length === 0;
  showStats(find('#totals'), billOf(sumOf(won.map(costOfSold)), terms));
}

/**
 * @param {Receipt} receipt
 * @param {Sale} terms
 */
function receiptRow(receipt, terms) {
  const { amount, time, hash, seq } = receipt;
  const lot = receipt.lot ?? receipt.private?.lot;
  // Only the receipts about a maximum have private members.
  const kind = receipt.private ? 'maximum of ' : '';
  const deed = amount ? `${kind}${formatAmount(amount, terms)}` : 'maximum cancelled';
  const what = element('span', {}, `Lot ${lot}: ${deed}`);
  what.append(element('small', {}, `No. ${seq} · ${dateText(time)}`));
  const attributes = { type: 'button', class: 'small', 'data-receipt': hash, 'aria-label': `Save receipt ${seq}` };
  return element('li', { 'data-id': hash }, what, element('button', attributes, 'Save'));
}

/**
 * @param {Room} room
 * @param {SaleState} sale
 * @param {Bids} bids
 * @param {string} stream
 */
export function showAccount(room, sale, bids, stream) {
  const receipts = () => bids.receipts?.all ?? [];
  // Receipts from before the room was deleted would not verify against its log.
  const ofThisLog = () => receipts().filter(({ time }) => time >= (sale.terms?.began_at ?? 0));
  /** @param {(string | null)[]} positions */
  const lotsIn = (...positions) => sale.lots.filter((lot) => positions.includes(bids.positionIn(lot)));
  /** @param {Lot} lot */
  const row = (lot) => bidderRow(lot, room, /** @type {Sale} */ (sale.terms), bids);
  const interests = new LotList(find('#interests'), {
    pageSize: PAGE_SIZE,
    lots: () => lotsIn('leading', 'outbid', 'replaced', 'retracted', 'waiting'),
    row,
    whenEmpty: () => 'None on the lots to come.',
  });

  sale.watch(() => {
    const { terms } = sale;
    const outbid = lotsIn('outbid', 'replaced').length;
    find('#outbid-count').hidden = outbid === 0;
    setText('#outbid-count', `${outbid} outbid`);
    if (!terms || find('#account').hidden) return;
    const won = lotsIn('won');
    patch(find('#won'), won.map(row));
    showTotals(won, terms);
    interests.show();
    const ofThisSale = ofThisLog().filter(({ seq = 0 }) => seq > terms.first_seq);
    const newest = ofThisSale.slice(-RECEIPTS_SHOWN).reverse();
    patch(
      find('#receipts'),
      newest.map((receipt) => receiptRow(receipt, terms)),
    );
    find('#save-receipts', HTMLButtonElement).disabled = ofThisLog().length === 0;
    find('#remove-receipts').hidden = receipts().length === 0;
    find('#save-log', HTMLButtonElement).disabled = !bids.mayBid;
    if (bids.receipts?.areStored === false) {
      showNote(find('#save-note'), 'This browser does not keep receipts: download them before you leave.', 'warn');
    }
  });

  offerFile('#save-receipts', `${stream}-receipts.json`, () => jsonFile(ofThisLog()));
  find('#remove-receipts').addEventListener('click', () => {
    if (window.confirm('Receipts cannot be fetched again. Remove them?')) bids.receipts?.clear();
    sale.repaint();
  });
  onClickOf(find('#receipts'), 'receipt', (hash) => {
    const receipt = receipts().find((candidate) => candidate.hash === hash);
    if (receipt) saveFile(`${stream}-receipt-${receipt.seq}.json`, jsonFile(receipt));
  });
}
