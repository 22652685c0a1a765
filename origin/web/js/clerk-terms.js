// The form for a sale's terms.
import { fieldAmount, requireAmount } from './amounts.js';
import { sentenceOf } from './room-requests.js';
import { element, find, showNote } from './ui.js';

/** @import { Sale } from '../sdk/types.js' */
/** @import { ClerkApi } from './clerk-api.js' */
/** @import { SaleState } from './sale-state.js' */

/** A table of bands: rows of two fields, from an amount and a value. Empty rows do not count. */
class Bands {
  #rows;
  #labels;

  /**
   * @param {string} selector
   * @param {[string, string]} labels
   */
  constructor(selector, labels) {
    this.#rows = find(`${selector} .bands`);
    this.#labels = labels;
    find(`${selector} > button`).addEventListener('click', () => {
      const [from] = this.#add(['', '']);
      from.focus();
    });
    this.show([]);
  }

  /** @param {string[][]} rows */
  show(rows) {
    this.#rows.replaceChildren();
    for (const row of rows.length > 0 ? rows : [['0', '']]) this.#add(row);
  }

  read() {
    const rows = [...this.#rows.children].map((row) =>
      [...row.querySelectorAll('input')].map(({ value }) => value.trim()),
    );
    return rows.filter(([, value]) => value !== '');
  }

  /** @param {string[]} values */
  #add(values) {
    const number = this.#rows.childElementCount + 1;
    const fields = values.map((value, index) =>
      element('input', { value, inputmode: 'decimal', 'aria-label': `${this.#labels[index]}, band ${number}` }),
    );
    this.#rows.append(element('div', {}, ...fields));
    return fields;
  }
}

/** @param {string} text */
function requirePercent(text) {
  const plain = text.replace(/\s*%$/, '').replace(',', '.');
  if (!/^\d+(\.\d+)?$/.test(plain)) throw new Error(`“${text}” is not a percentage: write it like 22.5.`);
  return Number(plain);
}

/** The terms that are one field each, and are left out while that is empty. */
const TEXTS = /** @type {const} */ (['title', 'conditions', 'logo', 'time_zone']);
const PERCENTS = /** @type {const} */ (['premium_tax', 'online_fee', 'start_percent']);
/** In the choice of a table of increments: the bands in the form. */
const OWN_TABLE = 'own';

class TermsForm {
  #table = find('#table', HTMLSelectElement);
  #increments = new Bands('#increments', ['Increment from', 'Step']);
  #premium = new Bands('#premium', ['Premium from', 'Percent']);
  #shown = '';

  constructor() {
    const zones = Intl.supportedValuesOf('timeZone').map((value) => element('option', { value }));
    find('#time-zones').append(...zones);
    // Only the server knows a ready table's bands.
    this.#table.addEventListener('change', () => {
      if (this.#table.value !== OWN_TABLE) this.#increments.show([]);
    });
    find('#increments .bands').addEventListener('input', () => {
      this.#table.value = OWN_TABLE;
    });
  }

  /** @param {Sale} terms */
  fill(terms) {
    const single = [...TEXTS, ...PERCENTS, /** @type {const} */ ('currency')];
    // Typing is not overwritten merely because the sale has moved on.
    const own = JSON.stringify([single.map((name) => terms[name]), terms.extend_by, terms.increments, terms.premium]);
    if (own === this.#shown) return;
    this.#shown = own;
    for (const name of single) this.#field(name).value = String(terms[name] ?? '');
    this.#field('extend_by').value = terms.extend_by ? String(terms.extend_by / 1000) : '';
    this.#table.value = terms.table ?? OWN_TABLE;
    this.#increments.show(
      terms.increments.map(({ from, step }) => [fieldAmount(from, terms), fieldAmount(step, terms)]),
    );
    this.#premium.show(terms.premium.map(({ from, percent }) => [fieldAmount(from, terms), String(percent)]));
  }

  /** The terms that have no amounts. */
  readBasics() {
    const texts = TEXTS.map((name) => [name, this.#value(name) || undefined]);
    const filled = PERCENTS.filter((name) => this.#value(name) !== '');
    const percents = filled.map((name) => [name, requirePercent(this.#value(name))]);
    const extension = this.#field('extend_by');
    return {
      ...Object.fromEntries([...texts, ...percents]),
      currency: this.#value('currency').toUpperCase(),
      extend_by: extension.value ? `${Math.round(extension.valueAsNumber * 1000)}ms` : undefined,
    };
  }

  /** @param {{decimals: number}} unit */
  readTables(unit) {
    const bands = this.#premium
      .read()
      .map(([from, percent]) => ({ from: requireAmount(from, unit), percent: requirePercent(percent) }));
    return { increments: this.#readIncrements(unit), premium: bands.sort((a, b) => a.from - b.from) };
  }

  /**
   * Undefined for the usual table.
   * @param {{decimals: number}} unit
   */
  #readIncrements(unit) {
    if (this.#table.value === 'usual') return undefined;
    if (this.#table.value !== OWN_TABLE) return this.#table.value;
    const steps = this.#increments
      .read()
      .map(([from, step]) => ({ from: requireAmount(from, unit), step: requireAmount(step, unit) }));
    return steps.length > 0 ? steps.sort((a, b) => a.from - b.from) : undefined;
  }

  /** @param {string} name */
  #field(name) {
    return find(`#terms [name="${name}"]`, HTMLInputElement);
  }

  /** @param {string} name */
  #value(name) {
    return this.#field(name).value.trim();
  }
}

/**
 * @param {ClerkApi} api
 * @param {SaleState} sale
 */
export function startTerms(api, sale) {
  const form = new TermsForm();
  const note = find('#terms-note');

  /** @returns {Promise<Sale>} */
  const save = async () => {
    const basics = form.readBasics();
    const before = sale.terms;
    if (before && before.currency === basics.currency) {
      return api.change('PUT', 'sale', { ...basics, ...form.readTables(before) });
    }
    // Only the server knows a currency's decimals, so a new currency is saved first, with the tables as they were.
    // Reading the form's tables beforehand throws on a typing error, while nothing has changed yet.
    form.readTables({ decimals: 3 });
    const unit = await api.change('PUT', 'sale', {
      ...basics,
      increments: before?.increments,
      premium: before?.premium,
    });
    return api.change('PUT', 'sale', { ...basics, ...form.readTables(unit) });
  };

  /** While a save is under way or has failed, the form keeps what was typed. */
  let isUnsaved = false;
  /**
   * The answer to a save, until the feed has caught up with it.
   * @type {Sale | null}
   */
  let saved = null;
  find('#terms').addEventListener('submit', async (event) => {
    event.preventDefault();
    showNote(note, '');
    isUnsaved = true;
    try {
      saved = await save();
      // At once: filled later by the feed, the form would lose what has been typed since.
      form.fill(saved);
      isUnsaved = false;
      sale.repaint();
      showNote(note, 'The terms are saved.', 'good');
    } catch (error) {
      showNote(note, sentenceOf(error));
    }
  });
  sale.watch(() => {
    const { terms } = sale;
    if (!terms || isUnsaved) return;
    if (terms.sale === saved?.sale && terms.catalogue < saved.catalogue) return;
    saved = null;
    form.fill(terms);
  });
}
