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

/**
 * @param {ClerkApi} api
 * @param {SaleState} sale
 */
export function startTerms(api, sale) {
  const form = find('#terms');
  const note = find('#terms-note');
  const [title, currency, extension] = ['title', 'currency', 'extend_by'].map((name) =>
    find(`[name="${name}"]`, HTMLInputElement, form),
  );
  const increments = new Bands('#increments', ['Increment from', 'Step']);
  const premium = new Bands('#premium', ['Premium from', 'Percent']);
  let shown = '';

  /** @param {Sale} terms */
  const fill = (terms) => {
    // Typing is not overwritten merely because the sale has moved on.
    const own = JSON.stringify([terms.title, terms.currency, terms.extend_by, terms.increments, terms.premium]);
    if (own === shown) return;
    shown = own;
    title.value = terms.title ?? '';
    currency.value = terms.currency;
    extension.value = terms.extend_by ? String(terms.extend_by / 1000) : '';
    increments.show(terms.increments.map(({ from, step }) => [fieldAmount(from, terms), fieldAmount(step, terms)]));
    premium.show(terms.premium.map(({ from, percent }) => [fieldAmount(from, terms), String(percent)]));
  };

  /** @param {{decimals: number}} unit */
  const readTables = (unit) => {
    const steps = increments
      .read()
      .map(([from, step]) => ({ from: requireAmount(from, unit), step: requireAmount(step, unit) }));
    const bands = premium
      .read()
      .map(([from, percent]) => ({ from: requireAmount(from, unit), percent: requirePercent(percent) }));
    return {
      increments: steps.length > 0 ? steps.sort((a, b) => a.from - b.from) : undefined,
      premium: bands.sort((a, b) => a.from - b.from),
    };
  };

  const save = async () => {
    const basics = {
      title: title.value.trim() || undefined,
      currency: currency.value.toUpperCase(),
      extend_by: extension.value ? `${Math.round(extension.valueAsNumber * 1000)}ms` : undefined,
    };
    let unit = sale.terms;
    if (unit?.currency !== basics.currency) {
      // Only the server knows a currency's decimals, so a new currency is saved first.
      // Reading the tables beforehand throws on a typing error, while nothing has changed yet.
      readTables({ decimals: 3 });
      unit = /** @type {Sale} */ (await api.change('PUT', 'sale', basics));
    }
    return api.change('PUT', 'sale', { ...basics, ...readTables(unit) });
  };

  /** While a save is under way or has failed, the form keeps what was typed. */
  let isUnsaved = false;
  form.addEventListener('submit', async (event) => {
    event.preventDefault();
    showNote(note, '');
    isUnsaved = true;
    try {
      await save();
      isUnsaved = false;
      sale.repaint();
      showNote(note, 'The terms are saved.', 'good');
    } catch (error) {
      showNote(note, sentenceOf(error));
    }
  });
  sale.watch(() => {
    if (sale.terms && !isUnsaved) fill(sale.terms);
  });
}
