// The results of a sale: its totals, each closed lot, and the files.
import { withQuery } from '../sdk/request.js';
import { formatAmount } from './amounts.js';
import { perUnitText } from './lot-units.js';
import { offerFile } from './download.js';
import { costOfSold, sumOf } from './lot-cost.js';
import { LotList } from './lot-list.js';
import { UNNAMED } from './lot-buyer.js';
import { OUTCOMES, SOURCES, bidderText, joined } from './lot-text.js';
import { mark } from './lot-view.js';
import { amountCell, cell, lotTableRow } from './table.js';
import { element, find, setText, showStats } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { ClerkApi } from './clerk-api.js' */
/** @import { Book } from './clerk-book.js' */

const PAGE_SIZE = 50;
const CHANNELS = { internet: 'Internet', floor: 'Floor', phone: 'Telephone', commission: 'Commission' };

/**
 * How the winning bid reached the house. An older node does not say who left a maximum.
 * @param {Lot} lot
 * @param {Book} book
 */
function channelText(lot, book) {
  const channel = book.secretsOf(lot)?.channel;
  if (channel) return CHANNELS[channel];
  return lot.source ? SOURCES[lot.source] : '';
}

/**
 * @param {Book} book
 * @param {Sale} terms
 */
function showFigures(book, terms) {
  const offered = book.sale.lots.filter(({ outcome }) => outcome === 'sold' || outcome === 'unsold');
  const sold = offered.filter(({ outcome }) => outcome === 'sold');
  const sum = sumOf(sold.map(costOfSold));
  /** @param {string} channel */
  const count = (channel) => String(sold.filter((lot) => channelText(lot, book) === channel).length);
  showStats(find('#figures'), [
    ['Lots sold', `${sold.length} of ${offered.length}`],
    ['To the internet', count(CHANNELS.internet)],
    ['To commission bids', count(CHANNELS.commission)],
    ['Hammer total', formatAmount(sum.hammer, terms)],
    ['Buyer’s premium', formatAmount(sum.premium, terms)],
    ['Online fees', formatAmount(sum.fee, terms)],
    ['Tax', formatAmount(sum.tax, terms)],
    ['Total', formatAmount(sum.total, terms)],
  ]);
}

/**
 * Plays a clip whose link is clicked, with the clerk's token.
 * @param {Room} room
 * @param {string | null} token
 */
function playClips(room, token) {
  const dialog = find('#clip-dialog', HTMLDialogElement);
  const video = find('#clip', HTMLVideoElement);
  find('#outcomes').addEventListener('click', (event) => {
    const link = event.target;
    if (!(link instanceof HTMLAnchorElement) || !link.dataset.clip) return;
    event.preventDefault();
    setText('#clip-title', `Lot ${link.dataset.clip}`);
    video.src = withQuery(`${room.node ?? window.location.origin}${link.pathname}${link.search}`, { token });
    dialog.showModal();
  });
  dialog.addEventListener('close', () => video.pause());
}

/**
 * @param {Room} room
 * @param {ClerkApi} api
 * @param {Book} book
 * @param {{stream: string, token: string | null}} page
 */
export function showResults(room, api, book, { stream, token }) {
  const { sale } = book;
  /** @param {Lot} lot */
  const buyerText = (lot) => joined(bidderText(lot.leader), book.nameOfLeader(lot));

  /** @param {Lot} lot */
  const clipLink = (lot) => {
    const clip = book.secretsOf(lot)?.clip;
    // Without the clerk's token, since this link is passed on.
    return clip
      ? element('a', { href: clip, 'data-clip': lot.lot, 'aria-label': `Clip of lot ${lot.lot}` }, 'Clip')
      : '';
  };

  /**
   * @param {Lot} lot
   * @param {Sale} terms
   */
  const underbidText = (lot, terms) => {
    const { underbidder, underbid } = book.secretsOf(lot) ?? {};
    if (!underbid) return '';
    return joined(bidderText(underbidder ?? null) || 'Floor', formatAmount(underbid, terms));
  };

  /** @param {Lot} lot */
  const row = (lot) => {
    const terms = /** @type {Sale} */ (sale.terms);
    const isSold = lot.outcome === 'sold';
    const naming = { type: 'button', class: 'link warn', 'data-lot': lot.lot, 'data-field': 'buyer' };
    const cost = isSold ? costOfSold(lot) : null;
    const hammerCell = amountCell(cost?.hammer, terms);
    if (isSold && lot.unit) {
      hammerCell.append(element('small', {}, `${formatAmount(lot.price, terms)} ${perUnitText(lot)}`));
    }
    return lotTableRow(
      lot,
      cell(mark(OUTCOMES[lot.outcome ?? 'unsold'], isSold ? 'good' : '')),
      cell(lot.leader === UNNAMED ? element('button', naming, 'Name the buyer') : buyerText(lot)),
      cell(isSold ? channelText(lot, book) : ''),
      hammerCell,
      amountCell(cost?.premium, terms),
      amountCell(cost && cost.fee + cost.tax, terms),
      amountCell(cost?.total, terms),
      cell(underbidText(lot, terms)),
      cell(clipLink(lot)),
    );
  };

  const list = new LotList(find('#outcomes'), {
    pageSize: PAGE_SIZE,
    lots: () => sale.lots.filter(({ state }) => state === 'closed'),
    row,
    textOf: buyerText,
    whenEmpty: () => 'No lot has closed yet.',
  });
  sale.watch(() => {
    find('#figures').hidden = !sale.terms;
    if (sale.terms && !find('#results').hidden) showFigures(book, sale.terms);
    list.show();
  });
  playClips(room, token);
  offerFile('#save-workbook', `${stream}-results.xlsx`, () => api.file('results.xlsx'));
  offerFile('#save-results', `${stream}-results.csv`, () => api.file('results.csv'));
  offerFile('#save-semicolons', `${stream}-results.csv`, () => api.file('results.csv?separator=semicolon'));
  offerFile('#save-log', `${stream}-private-log.ndjson`, () => api.file('log?private=1'));
}
