// Search, filters and paging for a long list. All three are kept in the address.
import { h } from './dom.js';
import { count } from './format.js';
import { input } from './forms.js';
import { currentRoute, keepInAddress } from './routes.js';
import { emptyState } from './widgets.js';

export const PAGE_SIZE = 25;

export const noMatch = () => emptyState('Nothing matches', 'Change the search or the filter.');

/**
 * Stays focusable while it has no effect, so that the focus is not lost on the last page.
 * @param {string} label
 * @param {boolean} enabled
 * @param {() => void} turn
 */
export const pageButton = (label, enabled, turn) =>
  h('button', { type: 'button', class: 'small', 'aria-disabled': String(!enabled), onclick: enabled && turn }, label);

export class Pager {
  offset = Math.max(0, Number.parseInt(currentRoute().query.get('offset') ?? '') || 0);
  #changed;

  /**
   * @param {string} label of the search field
   * @param {() => unknown} changed
   */
  constructor(label, changed) {
    this.#changed = changed;
    this.searchField = this.filter('search', label, input({ type: 'search', placeholder: label }));
  }

  get search() {
    return this.searchField.value.trim();
  }

  /**
   * Makes `control` a filter, whose change leads to the first page.
   * @template {HTMLInputElement | HTMLSelectElement} T
   * @param {string} name
   * @param {string} label
   * @param {T} control
   */
  filter(name, label, control) {
    control.ariaLabel = label;
    control.value = currentRoute().query.get(name) ?? control.value;
    control.addEventListener('input', () => {
      keepInAddress(name, control.value);
      this.#turnTo(0);
    });
    return control;
  }

  /** @param {(string | undefined)[]} texts */
  matches(...texts) {
    return texts.join('\n').toLowerCase().includes(this.search.toLowerCase());
  }

  /**
   * Moves to the last page if the list has become too short for the present one, and says whether it did.
   * @param {number} total
   */
  clamp(total) {
    if (this.offset === 0 || this.offset < total) return false;
    this.offset = Math.max(0, Math.ceil(total / PAGE_SIZE) - 1) * PAGE_SIZE;
    return true;
  }

  /**
   * @template T
   * @param {T[]} items
   */
  pageOf(items) {
    this.clamp(items.length);
    return items.slice(this.offset, this.offset + PAGE_SIZE);
  }

  /** @param {number} total */
  controls(total) {
    if (total <= PAGE_SIZE && this.offset === 0) return null;
    const end = Math.min(total, this.offset + PAGE_SIZE);
    return h(
      'nav',
      { class: 'pager', 'aria-label': 'Pages' },
      h('span', { class: 'note' }, `${count(this.offset + 1)}–${count(end)} of ${count(total)}`),
      pageButton('Previous', this.offset > 0, () => this.#turnTo(Math.max(0, this.offset - PAGE_SIZE))),
      pageButton('Next', end < total, () => this.#turnTo(end)),
    );
  }

  /** @param {number} offset */
  #turnTo(offset) {
    if (offset !== this.offset) keepInAddress('offset', offset);
    this.offset = offset;
    this.#changed();
  }
}
