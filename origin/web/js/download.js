// Saves files that a page has fetched or made.
import { sentenceOf } from './room-requests.js';
import { element, find, showNote } from './ui.js';

/** Long enough for the browser to have read the file. */
const KEEP_URL_MS = 60_000;

/**
 * @param {string} name
 * @param {Blob} body
 */
export function saveFile(name, body) {
  const href = URL.createObjectURL(body);
  element('a', { href, download: name.replaceAll('/', '-') }).click();
  setTimeout(() => URL.revokeObjectURL(href), KEEP_URL_MS);
}

/**
 * Makes a button save a file. Failures go to the page's `#save-note`.
 * @param {string} selector
 * @param {string} name
 * @param {() => Promise<Blob> | Blob} load
 */
export function offerFile(selector, name, load) {
  find(selector).addEventListener('click', async () => {
    showNote(find('#save-note'), '');
    try {
      saveFile(name, await load());
    } catch (error) {
      showNote(find('#save-note'), sentenceOf(error));
    }
  });
}
