// Imports a catalogue: the server checks the file first, and the clerk sees its lots or its errors.
import { counted, dateText, rangeText } from './lot-text.js';
import { sentence, sentenceOf } from './room-requests.js';
import { amountCell, cell, figureCell } from './table.js';
import { element, find, setText, showNote, twoDigits } from './ui.js';

/** @import { Sale } from '../sdk/types.js' */
/** @import { ClerkApi } from './clerk-api.js' */
/** @import { SaleState } from './sale-state.js' */
/** @import { ClerkLot, ImportError } from './types.js' */

const ROWS_SHOWN = 200;

/** This device's offset from UTC, as `+01:00`. */
function localOffset() {
  const minutes = -new Date().getTimezoneOffset();
  const sign = minutes < 0 ? '-' : '+';
  const distance = Math.abs(minutes);
  return `${sign}${twoDigits(Math.floor(distance / 60))}:${twoDigits(distance % 60)}`;
}

/**
 * @template T
 * @param {string} selector
 * @param {T[]} items
 * @param {(item: T) => HTMLElement[]} cellsOf
 */
function showTable(selector, items, cellsOf) {
  const rows = items.slice(0, ROWS_SHOWN).map((item) => element('tr', {}, ...cellsOf(item)));
  const rest = items.length - rows.length;
  if (rest > 0) rows.push(element('tr', {}, element('td', { colspan: 3 }, `… and ${rest.toLocaleString()} more`)));
  find(`${selector} tbody`).replaceChildren(...rows);
  find(selector).hidden = items.length === 0;
}

/** @param {ImportError} error */
const errorCells = ({ row, column, detail }) => [cell(String(row ?? '')), cell(column ?? ''), cell(sentence(detail))];

/**
 * @param {ClerkLot} lot
 * @param {Sale} terms
 */
function previewCells(lot, terms) {
  const times = [lot.opens_at && `from ${dateText(lot.opens_at)}`, lot.closes_at && `until ${dateText(lot.closes_at)}`];
  const amounts = [figureCell(rangeText(lot, terms)), amountCell(lot.start, terms), amountCell(lot.reserve, terms)];
  return [cell(lot.lot), cell(lot.title), ...amounts, cell(times.filter(Boolean).join(' '))];
}

/**
 * @param {ClerkApi} api
 * @param {SaleState} sale
 */
export function startImport(api, sale) {
  const [chooser, update, offset] = ['#file', '#update', '#offset'].map((id) => find(id, HTMLInputElement));
  const note = find('#import-note');
  /** @type {{name: string, body: Blob} | null} */
  let file = null;
  let requests = 0;
  offset.value = localOffset();

  const clear = () => {
    for (const selector of ['#errors', '#preview', '#import-actions']) find(selector).hidden = true;
    find('#warnings').replaceChildren();
  };

  /** @param {boolean} isDryRun */
  const send = async (isDryRun) => {
    if (!file) return;
    const { name, body } = file;
    requests += 1;
    const request = requests;
    const query = new URLSearchParams({ utc_offset: offset.value.trim() || '+00:00' });
    if (isDryRun) query.set('dry_run', '1');
    if (update.checked) query.set('update', '1');
    clear();
    showNote(note, `${isDryRun ? 'Checking' : 'Importing'} ${name}…`, '');
    try {
      /** @type {{lots: ClerkLot[], warnings: string[]}} */
      const { lots, warnings } = await api.change('POST', `lots?${query}`, body);
      const { terms } = sale;
      if (request !== requests) return;
      const count = counted(lots.length, 'lot');
      showNote(note, isDryRun ? `${name} has ${count} and no errors.` : `Imported ${count} from ${name}.`, 'good');
      if (!isDryRun) file = null;
      if (!isDryRun || !terms) return;
      find('#warnings').replaceChildren(...warnings.map((text) => element('li', {}, sentence(text))));
      showTable('#preview', lots, (lot) => previewCells(lot, terms));
      setText('#import-lots', `Import ${count}`);
      find('#import-actions').hidden = false;
      find('#import-lots').focus();
    } catch (error) {
      if (request !== requests) return;
      const errors = /** @type {{members?: {errors?: ImportError[]}}} */ (error).members?.errors ?? [];
      const summary = `${name} has ${counted(errors.length, 'error')}, so nothing is imported. Correct it and choose it again.`;
      showNote(note, errors.length > 0 ? summary : sentenceOf(error));
      showTable('#errors', errors, errorCells);
    }
  };

  chooser.addEventListener('change', async () => {
    const chosen = chooser.files?.[0];
    if (!chosen) return;
    // A copy of the bytes: what is imported is what was checked, and the server finds the encoding.
    const type = /\.json$/i.test(chosen.name) ? 'application/json' : 'text/csv';
    file = { name: chosen.name, body: new Blob([await chosen.arrayBuffer()], { type }) };
    // The same file can then be chosen again.
    chooser.value = '';
    send(true);
  });
  for (const option of [update, offset]) option.addEventListener('change', () => send(true));
  find('#import-lots').addEventListener('click', () => send(false));
  sale.watch(() => {
    const wasDisabled = chooser.disabled;
    chooser.disabled = !sale.terms;
    if (chooser.disabled) showNote(note, 'Save the terms first: the amounts in the file are in their currency.', '');
    else if (wasDisabled) showNote(note, '');
  });
}
