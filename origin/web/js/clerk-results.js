// The results of a sale: its totals, each closed lot, and the files.
import { withQuery } from '../sdk/request.js';
import { formatAmount } from './amounts.js';
import { offerFile } from './download.js';
import { LotList } from './lot-list.js';
import { OUTCOMES, SOURCES, UNNAMED, bidderText, joined } from './lot-text.js';
import { mark } from './lot-view.js';
import { amountCell, cell, lotTableRow } from './table.js';
import { element, find, setText, showStats } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Sale } from '../sdk/types.js' */
/** @import { ClerkApi } from './clerk-api.js' */
/** @import { Book } from './clerk-book.js' */

const PAGE_SIZE = 50;

/**
 * @param {Book} book
 * @param {Sale} terms
 */
function showFigures(book, terms) {
  const offered = book.sale.lots.filter(({ outcome }) => outcome === 'sold' || outcome === 'unsold');
  const sold = offered.filter(({ outcome }) => outcome === 'sold');
  const hammer = sold.reduce((sum, { price }) => sum + price, 0);
  const premium = sold.reduce((sum, lot) => sum + (lot.premium ?? 0), 0);
  showStats(find('#figures'), [
    ['Lots sold', `${sold.length} of ${offered.length}`],
    ['To internet bids', String(sold.filter(({ source }) => source === 'online').length)],
    ['To maximums', String(sold.filter(({ source }) => source === 'max').length)],
    ['Hammer total', formatAmount(hammer, terms)],
    ['Buyer’s premium', formatAmount(premium, terms)],
    ['Total', formatAmount(hammer + premium, terms)],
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

  /** @param {Lot} lot */
  const row = (lot) => {
    const terms = /** @type {Sale} */ (sale.terms);
    const isSold = lot.outcome === 'sold';
    const naming = { type: 'button', class: 'link warn', 'data-lot': lot.lot, 'data-field': 'buyer' };
    return lotTableRow(
      lot,
      cell(mark(OUTCOMES[lot.outcome ?? 'unsold'], isSold ? 'good' : '')),
      cell(lot.leader === UNNAMED ? element('button', naming, 'Name the buyer') : buyerText(lot)),
      cell(isSold && lot.source ? SOURCES[lot.source] : ''),
      amountCell(isSold ? lot.price : null, terms),
      amountCell(lot.premium, terms),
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
  offerFile('#save-results', `${stream}-results.csv`, () => api.file('results.csv'));
  offerFile('#save-semicolons', `${stream}-results.csv`, () => api.file('results.csv?separator=semicolon'));
  offerFile('#save-log', `${stream}-private-log.ndjson`, () => api.file('log?private=1'));
}
