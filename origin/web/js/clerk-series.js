// Begins the room's next sale, and gives the results of its earlier ones.
import { saveFile } from './download.js';
import { FormDialog } from './form-dialog.js';
import { UNNAMED } from './lot-buyer.js';
import { counted, dateText } from './lot-text.js';
import { onClickOf, patch } from './patch.js';
import { sentenceOf } from './room-requests.js';
import { cell, figureCell } from './table.js';
import { element, find, setText, showNote } from './ui.js';

/** @import { ClerkApi } from './clerk-api.js' */
/** @import { SaleState } from './sale-state.js' */
/** @import { EarlierSale } from './types.js' */

/** The forms of a sale's results: labels by the buttons' `data-form`. */
const FORMS = { xlsx: 'XLSX', comma: 'CSV', semicolon: 'With semicolons' };

/** @param {EarlierSale} earlier */
function earlierRow({ sale, title, closed_at: closedAt, lots, sold }) {
  const buttons = Object.entries(FORMS).map(([form, label]) => {
    const about = { 'data-sale': sale, 'data-form': form, 'aria-label': `Sale ${sale}: ${label}` };
    return element('button', { type: 'button', class: 'small', ...about }, label);
  });
  return element(
    'tr',
    { 'data-id': sale },
    element('th', { scope: 'row' }, String(sale)),
    cell(title ?? ''),
    cell(closedAt === null ? '' : dateText(closedAt)),
    figureCell(`${sold} of ${lots}`),
    cell(element('div', { class: 'actions' }, ...buttons)),
  );
}

/**
 * @param {ClerkApi} api
 * @param {SaleState} sale
 * @param {string} stream
 */
export function showEarlierSales(api, sale, stream) {
  const note = find('#series-note');
  /** The sale whose predecessors are shown, or are being fetched. */
  let shownFor = 1;

  sale.watch(async () => {
    const number = sale.terms?.sale ?? 1;
    find('#earlier').hidden = number === 1;
    if (number === 1) shownFor = 1;
    if (number === shownFor || find('#results').hidden) return;
    shownFor = number;
    try {
      /** @type {{sales: EarlierSale[]}} */
      const { sales } = await api.get('sale/earlier');
      patch(find('#earlier tbody'), sales.map(earlierRow));
      showNote(note, '');
    } catch (error) {
      shownFor = 0;
      showNote(note, sentenceOf(error));
    }
  });

  onClickOf(find('#earlier'), 'sale', async (number, { dataset }) => {
    showNote(note, '');
    try {
      const extension = dataset.form === 'xlsx' ? 'xlsx' : 'csv';
      const separator = extension === 'csv' ? `&separator=${dataset.form}` : '';
      const results = await api.file(`results.${extension}?sale=${number}${separator}`);
      saveFile(`${stream}-results-${number}.${extension}`, results);
    } catch (error) {
      showNote(note, sentenceOf(error));
    }
  });
}

/**
 * @param {ClerkApi} api
 * @param {SaleState} sale
 * @param {() => void} onBegun
 */
export function offerNextSale(api, sale, onBegun) {
  const button = find('#next-sale', HTMLButtonElement);
  const dialog = new FormDialog('#next-sale-dialog');
  sale.watch(() => {
    button.disabled = !sale.hasCatalogue || !sale.terms?.lots;
  });
  button.addEventListener('click', () => {
    const ends = sale.terms?.sale;
    const open = sale.open.at(0);
    const waiting = sale.waiting.length;
    showNote(find('#series-note'), open ? `Lot ${open.lot} is still open: close it first.` : '');
    if (open) return;
    const unnamed = sale.lots.filter(({ outcome, leader }) => outcome === 'sold' && leader === UNNAMED);
    const losses = [
      waiting > 0 && `${counted(waiting, 'waiting lot')} will be dropped, with any maximums.`,
      unnamed.length > 0 && `${counted(unnamed.length, 'sold lot')} will stay without a buyer’s paddle.`,
    ];
    setText('#next-sale-losses', losses.filter(Boolean).join(' '));
    dialog.open({ title: '', bidders: '' }, 'title', async () => {
      const next = { title: dialog.value('title') || undefined, keep_bidders: dialog.value('bidders') === 'keep' };
      await api.change('POST', 'sale/next', { ...next, ends, force: waiting > 0 });
      onBegun();
    });
  });
}
