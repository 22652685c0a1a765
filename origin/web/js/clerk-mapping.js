// The headings of an imported file, each with the column that it is read as. The clerk can choose another.
import { element, find } from './ui.js';

/** @import { ImportLayout } from './types.js' */

/** In `?columns=`: leaves a heading out. */
const IGNORE = 'ignore';

/**
 * The columns whose names a clerk would not say.
 * @type {Partial<Record<string, string>>}
 */
const LABELS = {
  lot_suffix: 'Lot’s letter',
  estimate_low: 'Low estimate',
  estimate_high: 'High estimate',
  images: 'Photos',
  condition: 'Condition report',
  extend_group: 'Closing group',
  bid_limit: 'Limit',
};

/** @param {string} column */
const labelOf = (column) => LABELS[column] ?? column.charAt(0).toUpperCase() + column.slice(1).replaceAll('_', ' ');

export class Mapping {
  /**
   * The clerk's choices: columns by their headings.
   * @type {Map<string, string>}
   */
  #chosen = new Map();
  #root = find('#mapping');
  #list = find('#headings');

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#list.addEventListener('change', ({ target }) => {
      if (!(target instanceof HTMLSelectElement)) return;
      this.#choose(target.name, target.value);
      onChange();
    });
  }

  /** The value of `?columns=`; empty if the clerk has chosen nothing. */
  get query() {
    return [...this.#chosen].map(([heading, column]) => `${column}=${heading}`).join(',');
  }

  clear() {
    this.#chosen.clear();
    this.#list.replaceChildren();
    this.#root.hidden = true;
  }

  /**
   * An answer without headings leaves the last ones, so that a choice that was refused can be changed.
   * @param {ImportLayout} layout
   */
  show({ headings = [], columns = [] }) {
    const named = headings.filter(({ heading }) => heading.trim() !== '');
    if (named.length === 0) return;
    const focused = [...this.#list.querySelectorAll('select')].findIndex((select) => select.matches(':focus'));
    const fields = named.map(({ heading, column }) => {
      const options = columns.map((name) => element('option', { value: name }, labelOf(name)));
      const select = element('select', { name: heading }, element('option', { value: IGNORE }, 'Left out'), ...options);
      if (column !== null && !columns.includes(column))
        select.append(element('option', { value: column }, labelOf(column)));
      select.value = this.#chosen.get(heading) ?? column ?? IGNORE;
      const tone = select.value === IGNORE && !this.#chosen.has(heading) ? 'field unknown' : 'field';
      return element('label', { class: tone }, element('span', { title: heading }, heading), select);
    });
    this.#list.replaceChildren(...fields);
    this.#root.hidden = false;
    fields[focused]?.querySelector('select')?.focus();
  }

  /**
   * A column goes to the heading for which it was chosen last.
   * @param {string} heading
   * @param {string} column
   */
  #choose(heading, column) {
    // Photos may be spread over several headings.
    if (column !== IGNORE && column !== 'images') {
      for (const [other, taken] of this.#chosen) if (taken === column) this.#chosen.delete(other);
    }
    this.#chosen.set(heading, column);
  }
}
