// A dialog with a form, which stays open until what it sends has succeeded.
import { sentenceOf } from './room-requests.js';
import { find, showNote } from './ui.js';

export class FormDialog {
  /** @type {() => Promise<unknown>} */
  #submit = () => Promise.resolve();
  #isBusy = false;
  #dialog;
  #note;

  /** @param {string} selector */
  constructor(selector) {
    this.#dialog = find(selector, HTMLDialogElement);
    this.#note = find('[role="alert"]', HTMLElement, this.#dialog);
    this.#dialog.addEventListener('submit', (event) => {
      event.preventDefault();
      this.attempt(this.#submit);
    });
    // The key that opened the dialog may still be down.
    this.#dialog.addEventListener('keydown', (event) => {
      if (event.repeat && event.key.length === 1) event.preventDefault();
    });
  }

  get isOpen() {
    return this.#dialog.open;
  }

  /** @param {string} name */
  field(name) {
    return /** @type {HTMLInputElement} */ (find(`[name="${name}"]`, HTMLElement, this.#dialog));
  }

  /** @param {string} name */
  value(name) {
    return this.field(name).value.trim();
  }

  /**
   * @param {Record<string, string>} values
   * @param {string} focused a field's name
   * @param {() => Promise<unknown>} submit
   */
  open(values, focused, submit) {
    this.#submit = submit;
    for (const [name, value] of Object.entries(values)) this.field(name).value = value;
    showNote(this.#note, '');
    this.#dialog.showModal();
    this.field(focused).focus();
    if (this.field(focused) instanceof HTMLInputElement) this.field(focused).select();
  }

  /**
   * Runs `action`, and shows its error in the dialog.
   * @param {() => Promise<unknown>} action
   */
  async attempt(action, { closes = true } = {}) {
    if (this.#isBusy) return;
    const opening = this.#submit;
    this.#isBusy = true;
    showNote(this.#note, '');
    try {
      await action();
      if (closes && this.#submit === opening) this.#dialog.close();
    } catch (error) {
      // If the dialog was dismissed meanwhile, it opens again to show the failure.
      if (!this.isOpen) this.#dialog.showModal();
      showNote(this.#note, sentenceOf(error));
    }
    this.#isBusy = false;
  }
}
