// A list of lots with a search field, of which one page is in the document.
import { patch } from './patch.js';
import { element, find } from './ui.js';

/** @import { Lot } from '../sdk/types.js' */

/**
 * Lower case, without accents.
 * @param {string} text
 */
const folded = (text) => text.normalize('NFD').replace(/\p{M}/gu, '').toLowerCase();

/**
 * @typedef {object} ListOptions
 * @property {number} pageSize
 * @property {(isSearching: boolean) => Lot[]} lots
 * @property {(lot: Lot) => HTMLElement} row
 * @property {() => string} whenEmpty
 * @property {(lot: Lot) => string} [textOf] what a search looks at, beside the lot's number
 */

export class LotList {
  #page = 0;
  /** @type {WeakMap<Lot, string>} */
  #texts = new WeakMap();
  #count = element('span', { class: 'note' });
  #back = element('button', { type: 'button', class: 'small' }, 'Previous');
  #forward = element('button', { type: 'button', class: 'small' }, 'Next');
  #root;
  #search;
  #options;

  /**
   * @param {HTMLElement} root has an element with `data-rows`, and may have a search field
   * @param {ListOptions} options
   */
  constructor(root, options) {
    this.#root = root;
    this.#options = options;
    this.#search = root.querySelector('input');
    root.append(element('div', { class: 'pager' }, this.#count, this.#back, this.#forward));
    this.#search?.addEventListener('input', () => this.turnTo(0));
    this.#back.addEventListener('click', () => this.turnTo(this.#page - 1));
    this.#forward.addEventListener('click', () => this.turnTo(this.#page + 1));
  }

  /** @param {number} page */
  turnTo(page) {
    this.#page = page;
    this.show();
    if (this.#root.getBoundingClientRect().top < 0) this.#root.scrollIntoView();
  }

  show() {
    if (this.#root.closest('[hidden]')) return;
    const { pageSize, row, whenEmpty } = this.#options;
    const query = folded(this.#search?.value.trim() ?? '');
    const lots = query ? this.#matches(query) : this.#options.lots(false);
    const lastPage = Math.max(Math.ceil(lots.length / pageSize) - 1, 0);
    this.#page = Math.min(Math.max(this.#page, 0), lastPage);
    const first = this.#page * pageSize;
    const shown = lots.slice(first, first + pageSize);
    patch(find('[data-rows]', HTMLElement, this.#root), shown.map(row));

    const range = lastPage > 0 ? `${first + 1}–${first + shown.length} of ${lots.length}` : '';
    const empty = query ? 'No lot matches.' : whenEmpty();
    this.#count.textContent = lots.length > 0 ? range : empty;
    this.#back.hidden = this.#forward.hidden = lastPage === 0;
    this.#back.ariaDisabled = String(this.#page === 0);
    this.#forward.ariaDisabled = String(this.#page === lastPage);
  }

  /**
   * The lot with that number, then those that have all the words.
   * @param {string} query
   */
  #matches(query) {
    const words = query.split(/\s+/);
    const lots = this.#options.lots(true);
    const named = lots.filter(({ lot }) => lot.toLowerCase() === query);
    const others = lots.filter(
      (lot) => !named.includes(lot) && words.every((word) => this.#textOf(lot).includes(word)),
    );
    return [...named, ...others];
  }

  /** @param {Lot} lot */
  #textOf(lot) {
    let text = this.#texts.get(lot);
    text ??= folded(`${lot.lot} ${lot.title} ${this.#options.textOf?.(lot) ?? lot.description ?? ''}`);
    this.#texts.set(lot, text);
    return text;
  }
}
