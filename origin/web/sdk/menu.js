// A button with a list of choices: beside the button at a desk, and as a sheet at the bottom of a phone's screen.
import { create, labelButton, setText } from './dom.js';
import { dropSecondTap } from './touch.js';

/** @typedef {{value: string, text: string, lang?: string}} Choice */

/** The least distance from the window's edge. */
const MARGIN_PX = 8;
/** @type {Partial<Record<string, (at: number, count: number) => number>>} */
const MOVES = {
  ArrowDown: (at, count) => (at + 1) % count,
  ArrowUp: (at) => Math.max(at, 0) - 1,
  Home: () => 0,
  End: () => -1,
};

export class Menu {
  #button = create('button', { type: 'button', 'aria-haspopup': 'menu', 'aria-expanded': 'false' });
  #title = create('p', { 'aria-hidden': 'true' });
  #list = create('div', { role: 'menu' });
  /** A modal dialog is drawn above the page, so a small player does not cut it off. */
  #dialog = create('dialog', { part: 'menu' }, this.#title, this.#list);
  element = create('span', { class: 'menu', hidden: '' }, this.#button, this.#dialog);
  /** @type {HTMLButtonElement[]} */
  #items = [];
  #icon;
  #onChoice;

  /**
   * @param {string} icon
   * @param {(value: string) => void} onChoice
   */
  constructor(icon, onChoice) {
    this.#icon = icon;
    this.#onChoice = onChoice;
    this.#button.addEventListener('click', () => this.#open());
    // A click on the backdrop counts as one on the dialog.
    this.#dialog.addEventListener('click', () => {
      this.#dialog.close();
      dropSecondTap();
    });
    this.#dialog.addEventListener('keydown', (event) => this.#onKey(event));
  }

  /**
   * Without choices, the menu is hidden.
   * @param {string} label
   * @param {Choice[]} choices
   * @param {string | null} chosen
   */
  show(label, choices, chosen) {
    this.element.hidden = choices.length === 0;
    if (this.element.hidden && this.#dialog.open) this.#dialog.close();
    if (this.element.hidden) return;
    labelButton(this.#button, label, this.#icon);
    setText(this.#title, label);
    for (const named of [this.#dialog, this.#list]) named.setAttribute('aria-label', label);
    // The items stay where possible: the viewer may have the menu open.
    const present = this.#items.map(({ value }) => value);
    if (present.join() !== choices.map(({ value }) => value).join()) {
      this.#items = choices.map((choice) => this.#newItem(choice));
      this.#list.replaceChildren(...this.#items);
    }
    choices.forEach(({ value, text }, at) => {
      setText(this.#items[at], text);
      this.#items[at].setAttribute('aria-checked', String(value === chosen));
    });
  }

  /** @param {Choice} choice */
  #newItem({ value, lang }) {
    const item = create('button', { type: 'button', role: 'menuitemradio', ...(lang && { lang }) });
    item.value = value;
    item.addEventListener('click', () => this.#onChoice(value));
    return item;
  }

  #open() {
    const dialog = this.#dialog;
    dialog.showModal();
    this.#place();
    this.#button.setAttribute('aria-expanded', 'true');
    this.#items.find((item) => item.getAttribute('aria-checked') === 'true')?.focus();
    const closed = new AbortController();
    const { signal } = closed;
    for (const type of ['scroll', 'resize']) window.addEventListener(type, () => this.#place(), { signal });
    const onClose = () => {
      closed.abort();
      this.#button.setAttribute('aria-expanded', String(dialog.open));
    };
    dialog.addEventListener('close', onClose, { signal });
  }

  /** Above the button, and within the window. */
  #place() {
    const { right, top } = this.#button.getBoundingClientRect();
    const { offsetWidth, offsetHeight, style } = this.#dialog;
    style.setProperty('--left', `${Math.max(right - offsetWidth, MARGIN_PX)}px`);
    style.setProperty('--top', `${Math.max(top - offsetHeight, MARGIN_PX)}px`);
  }

  /** @param {KeyboardEvent} event */
  #onKey(event) {
    // The player's and the page's keys rest while a menu is open.
    event.stopPropagation();
    const move = MOVES[event.key];
    if (event.key === 'Tab') this.#dialog.close();
    if (!move) return;
    event.preventDefault();
    const at = this.#items.findIndex((item) => item === event.target);
    this.#items.at(move(at, this.#items.length))?.focus();
  }
}
