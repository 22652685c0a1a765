// A question that the clerk answers with one key.
import { keyOf } from './clerk-keys.js';
import { pulse } from './clerk-queue.js';
import { element, find, setText } from './ui.js';

/** The keys with which a dialog is used. */
const DIALOG_KEYS = ['enter', ' ', 'tab', 'shift', 'escape'];

/**
 * Resolves to the key of the chosen answer. Enter chooses the first; Escape gives `escape`.
 * @param {string} title
 * @param {string} text
 * @param {Record<string, string>} answers labels by their keys, of which `escape` may be one
 * @returns {Promise<string>}
 */
export function askClerk(title, text, answers) {
  const dialog = find('#question', HTMLDialogElement);
  setText('#question-title', title);
  setText('#question-text', text);
  return new Promise((resolve) => {
    const asking = new AbortController();
    const { signal } = asking;
    /** @param {string} key */
    const answer = (key) => {
      asking.abort();
      dialog.close();
      resolve(key);
    };
    const buttons = Object.entries(answers).map(([key, label]) => {
      const keyName = key === 'escape' ? 'Esc' : key.toUpperCase();
      const button = element('button', { type: 'button' }, element('kbd', {}, keyName), label);
      button.addEventListener('click', () => answer(key));
      return button;
    });
    find('#answers').replaceChildren(...buttons);

    /** @param {KeyboardEvent} event */
    const takeKey = (event) => {
      const key = keyOf(event);
      if (event.ctrlKey || event.metaKey || event.altKey || (DIALOG_KEYS.includes(key) && !event.repeat)) return;
      event.preventDefault();
      // The key that led to the question may still be down.
      if (event.repeat) return;
      if (Object.hasOwn(answers, key)) answer(key);
      else pulse(dialog);
    };
    dialog.addEventListener('keydown', takeKey, { signal });
    // The `close` of the question before may arrive after this one has opened.
    dialog.addEventListener('close', () => dialog.open || answer('escape'), { signal });
    dialog.showModal();
    buttons[0].focus();
  });
}
