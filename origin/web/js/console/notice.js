// The result of an action, in a corner of the window.
import { find } from '../ui.js';
import { h, render } from './dom.js';
import { button, note } from './widgets.js';

const SHOWN_MS = 5000;
let timer = 0;

const dismiss = () => render(find('#notice'));

/**
 * @param {string} text
 * @param {string[]} warnings with any, the notice stays until it is dismissed
 */
export function notify(text, warnings = []) {
  clearTimeout(timer);
  const stays = warnings.length > 0;
  render(
    find('#notice'),
    h('strong', {}, text),
    warnings.map((warning) => note(warning, 'warn')),
    stays && button('Dismiss', dismiss, 'small'),
  );
  if (!stays) timer = setTimeout(dismiss, SHOWN_MS);
}
