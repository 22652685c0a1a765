// Imports lots, bidders or commission bids: the server checks the file first, and the clerk sees its rows or its errors.
import { KINDS } from './clerk-import-kinds.js';
import { Mapping } from './clerk-mapping.js';
import { counted } from './lot-text.js';
import { sentence, sentenceOf } from './room-requests.js';
import { element, find, setText, showNote, twoDigits } from './ui.js';

/** @import { Sale } from '../sdk/types.js' */
/** @import { ClerkApi } from './clerk-api.js' */
/** @import { PreviewColumn } from './clerk-import-kinds.js' */
/** @import { SaleState } from './sale-state.js' */
/** @import { ImportError, ImportLayout } from './types.js' */

const ROWS_SHOWN = 200;
/**
 * Content types by extension, since what browsers report depends on the installed programs. All else is sent as CSV.
 * @type {Partial<Record<string, string>>}
 */
const TYPES = {
  json: 'application/json',
  xlsx: 'application/vnd.openxmlformats-officedocument.spreadsheetml.sheet',
  ods: 'application/vnd.oasis.opendocument.spreadsheet',
};
/** @type {PreviewColumn[]} */
const ERROR_COLUMNS = [
  { heading: 'Row', textOf: ({ row }) => String(row ?? '') },
  { heading: 'Column', textOf: ({ column }) => column ?? '' },
  { heading: 'What is wrong', textOf: ({ detail }) => forClerk(detail) },
];

/**
 * The server's text without its hints for programs, for which the console has fields.
 * @param {string} text
 */
function forClerk(text) {
  const plain = text.replaceAll(/ \(\?[^)]*\)/g, '');
  return sentence(plain.replaceAll(/`(\w+)`/g, (_, name) => `“${name.replaceAll('_', ' ')}”`));
}

/** This device's offset from UTC, as `+01:00`. */
function localOffset() {
  const minutes = -new Date().getTimezoneOffset();
  const sign = minutes < 0 ? '-' : '+';
  const distance = Math.abs(minutes);
  return `${sign}${twoDigits(Math.floor(distance / 60))}:${twoDigits(distance % 60)}`;
}

/**
 * @param {string} selector
 * @param {PreviewColumn[]} columns
 * @param {object[]} items
 * @param {Sale} terms
 */
function showTable(selector, columns, items, terms) {
  const classOf = (/** @type {PreviewColumn} */ { isAmount }) => ({ class: isAmount ? 'amount' : null });
  const headings = columns.map((column) => element('th', classOf(column), column.heading));
  const rows = items.slice(0, ROWS_SHOWN).map((item) => {
    const cells = columns.map((column) => element('td', classOf(column), column.textOf(item, terms)));
    return element('tr', {}, ...cells);
  });
  const rest = items.length - rows.length;
  if (rest > 0) rows.push(element('tr', {}, element('td', { colspan: 3 }, `… and ${rest.toLocaleString()} more`)));
  find(`${selector} thead`).replaceChildren(element('tr', {}, ...headings));
  find(`${selector} tbody`).replaceChildren(...rows);
  find(selector).hidden = items.length === 0;
}

/** @param {string[]} warnings */
function showWarnings(warnings) {
  find('#warnings').replaceChildren(...warnings.map((text) => element('li', {}, forClerk(text))));
}

export class Import {
  /** @type {{name: string, body: Blob} | null} */
  #file = null;
  #requests = 0;
  #kind = find('#import-kind', HTMLSelectElement);
  #chooser = find('#file', HTMLInputElement);
  #update = find('#update', HTMLInputElement);
  #offset = find('#offset', HTMLInputElement);
  #sheet = find('#sheet', HTMLInputElement);
  #note = find('#import-note');
  #mapping = new Mapping(() => this.#send(true));
  #api;
  #sale;

  /**
   * @param {ClerkApi} api
   * @param {SaleState} sale
   */
  constructor(api, sale) {
    this.#api = api;
    this.#sale = sale;
    this.#offset.value = localOffset();
    this.#chooser.addEventListener('change', () => this.#takeFile());
    for (const option of [this.#update, this.#offset]) option.addEventListener('change', () => this.#send(true));
    for (const option of [this.#kind, this.#sheet]) option.addEventListener('change', () => this.#startOver());
    find('#import-rows').addEventListener('click', () => this.#send(false));
    sale.watch(() => {
      const wasDisabled = this.#chooser.disabled;
      this.#chooser.disabled = !sale.terms;
      if (!sale.terms) showNote(this.#note, 'Save the terms first: the amounts in the file are in their currency.', '');
      else if (wasDisabled) showNote(this.#note, '');
      this.#showOptions();
    });
    this.#showOptions();
  }

  /**
   * Makes ready for a file of this kind.
   * @param {string} kind
   */
  offer(kind) {
    this.#kind.value = kind;
    this.#file = null;
    this.#startOver();
    this.#chooser.focus();
  }

  #showOptions() {
    const isLots = this.#kind.value === 'lots';
    const type = this.#file?.body.type;
    setText('#import-help', KINDS[this.#kind.value].help);
    this.#update.closest('label')?.toggleAttribute('hidden', !isLots);
    this.#offset.closest('label')?.toggleAttribute('hidden', !this.#needsOffset);
    this.#sheet.closest('label')?.toggleAttribute('hidden', type !== TYPES.xlsx && type !== TYPES.ods);
  }

  /** A fixed offset would overrule the sale's time zone, which knows summer time. */
  get #needsOffset() {
    return this.#kind.value === 'lots' && !this.#sale.terms?.time_zone;
  }

  async #takeFile() {
    const chosen = this.#chooser.files?.[0];
    if (!chosen) return;
    const extension = chosen.name.toLowerCase().split('.').at(-1) ?? '';
    const type = Object.hasOwn(TYPES, extension) ? TYPES[extension] : 'text/csv';
    const isCorrection = chosen.name === this.#file?.name;
    // A copy of the bytes: what is imported is what was checked, and the server finds the encoding.
    this.#file = { name: chosen.name, body: new Blob([await chosen.arrayBuffer()], { type }) };
    // The same file can then be chosen again.
    this.#chooser.value = '';
    if (isCorrection) {
      this.#send(true);
      return;
    }
    this.#sheet.value = '';
    this.#startOver();
  }

  #startOver() {
    this.#requests += 1;
    this.#mapping.clear();
    this.#clear();
    showNote(this.#note, '');
    this.#showOptions();
    this.#send(true);
  }

  #clear() {
    for (const selector of ['#errors', '#preview', '#import-actions']) find(selector).hidden = true;
    showWarnings([]);
  }

  /** @param {boolean} isDryRun */
  #query(isDryRun) {
    const query = new URLSearchParams();
    if (isDryRun) query.set('dry_run', '1');
    if (this.#needsOffset) query.set('utc_offset', this.#offset.value.trim() || '+00:00');
    if (this.#kind.value === 'lots' && this.#update.checked) query.set('update', '1');
    if (this.#sheet.value.trim()) query.set('sheet', this.#sheet.value.trim());
    if (this.#mapping.query) query.set('columns', this.#mapping.query);
    return query;
  }

  /** @param {boolean} isDryRun */
  async #send(isDryRun) {
    const { terms } = this.#sale;
    if (!this.#file || !terms) return;
    const { name, body } = this.#file;
    const kind = this.#kind.value;
    this.#requests += 1;
    const request = this.#requests;
    this.#clear();
    showNote(this.#note, `${isDryRun ? 'Checking' : 'Importing'} ${name}…`, '');
    try {
      const answer = await this.#api.change('POST', `${kind}?${this.#query(isDryRun)}`, body);
      if (request !== this.#requests) return;
      const count = counted(answer[kind].length, KINDS[kind].noun);
      if (isDryRun) {
        showTable('#preview', KINDS[kind].columns, answer[kind], terms);
        this.#showChecked(name, count, answer);
      } else {
        this.#file = null;
        this.#startOver();
        showNote(this.#note, `Imported ${count} from ${name}.`, 'good');
      }
    } catch (error) {
      if (request === this.#requests) this.#showRefusal(name, error, terms);
    }
  }

  /**
   * @param {string} name
   * @param {string} count
   * @param {ImportLayout & {warnings: string[]}} answer
   */
  #showChecked(name, count, answer) {
    const { warnings } = answer;
    const caveat = warnings.length > 0 ? `, but ${counted(warnings.length, 'warning')}` : '';
    showNote(this.#note, `${name} has ${count} and no errors${caveat}. Nothing is imported yet.`, 'good');
    showWarnings(warnings);
    this.#mapping.show(answer);
    setText('#import-rows', `Import ${count}`);
    find('#import-actions').hidden = false;
    // Arrow keys change a closed select at each press, so one that is in use keeps the focus.
    if (!document.activeElement?.matches('#import select')) find('#import-rows').focus();
  }

  /**
   * @param {string} name
   * @param {unknown} error
   * @param {Sale} terms
   */
  #showRefusal(name, error, terms) {
    const { members = {} } = /** @type {{members?: ImportLayout & {errors?: ImportError[]}}} */ (error);
    const errors = members.errors ?? [];
    const remedy = members.headings?.length ? 'Choose its columns below, or correct it' : 'Correct it';
    const summary = `${name} has ${counted(errors.length, 'error')}, so nothing is imported. ${remedy} and choose it again.`;
    showNote(this.#note, errors.length > 0 ? summary : sentenceOf(error));
    showTable('#errors', ERROR_COLUMNS, errors, terms);
    this.#mapping.show(members);
  }
}
