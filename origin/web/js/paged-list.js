// A list with a search field, of which one page is in the document.
import { patch } from './patch.js';
import { element, find } from './ui.js';

/**
 * Lower case, without accents.
 * @param {string} text
 */
const folded = (text) => text.normalize('NFD').replace(/\p{M}/gu, '').toLowerCase();

/**
 * @template Item
 * @typedef {object} ListOptions
 * @property {number} pageSize
 * @property {string} noun what an item is called
 * @property {(isSearching: boolean) => Item[]} items
 * @property {(item: Item) => HTMLElement} row
 * @property {() => string} whenEmpty
 * @property {(item: Item) => string} numberOf
 * @property {(item: Item) => string} textOf what a search looks at, beside the number
 */

/** @template {object} Item */
export class PagedList {
  #page = 0;
  /** @type {WeakMap<Item, string>} */
  #texts = new WeakMap();
  #count = element('span', { class: 'note' });
  #back = element('button', { type: 'button', class: 'small' }, 'Previous');
  #forward = element('button', { type: 'button', class: 'small' }, 'Next');
  #root;
  #search;
  #options;

  /**
   * @param {HTMLElement} root has an element with `data-rows`, and may have a search field
   * @param {ListOptions<Item>} options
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
    const { pageSize, noun, row, whenEmpty } = this.#options;
    const query = folded(this.#search?.value.trim() ?? '');
    const items = query ? this.#matches(query) : this.#options.items(false);
    const lastPage = Math.max(Math.ceil(items.length / pageSize) - 1, 0);
    this.#page = Math.min(Math.max(this.#page, 0), lastPage);
    const first = this.#page * pageSize;
    const shown = items.slice(first, first + pageSize);
    patch(find('[data-rows]', HTMLElement, this.#root), shown.map(row));

    const range = lastPage > 0 ? `${first + 1}–${first + shown.length} of ${items.length}` : '';
    const empty = query ? `No ${noun} matches.` : whenEmpty();
    this.#count.textContent = items.length > 0 ? range : empty;
    this.#back.hidden = lastPage === 0;
    this.#forward.hidden = lastPage === 0;
    this.#back.ariaDisabled = String(this.#page === 0);
    this.#forward.ariaDisabled = String(this.#page === lastPage);
  }

  /**
   * The item with that number, then those that have all the words.
   * @param {string} query
   */
  #matches(query) {
    const words = query.split(/\s+/);
    const items = this.#options.items(true);
    const named = items.filter((item) => this.#options.numberOf(item).toLowerCase() === query);
    const others = items.filter(
      (item) => !named.includes(item) && words.every((word) => this.#textOf(item).includes(word)),
    );
    return [...named, ...others];
  }

  /** @param {Item} item */
  #textOf(item) {
    let text = this.#texts.get(item);
    text ??= folded(`${this.#options.numberOf(item)} ${this.#options.textOf(item)}`);
    this.#texts.set(item, text);
    return text;
  }
}
