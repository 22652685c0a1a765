// Modal dialogs.
import { h, nodesOf } from './dom.js';
import { form } from './forms.js';
import { actions, button } from './widgets.js';

/** @import { FormOptions } from './forms.js' */
/** @import { Child } from './types.js' */

/**
 * @param {string} title
 * @param {(close: () => void) => Child} build
 */
function openDialog(title, build) {
  closeDialogs();
  const dialog = h('dialog', { class: 'card', 'aria-label': title }, h('h2', {}, title));
  dialog.append(...nodesOf(build(() => discard(dialog))));
  dialog.addEventListener('close', () => {
    if (!dialog.hidden && !dialog.open) dialog.remove();
  });
  document.body.append(dialog);
  dialog.showModal();
}

/** @param {HTMLDialogElement} dialog */
function discard(dialog) {
  dialog.close();
  dialog.remove();
}

export const closeDialogs = () => document.querySelectorAll('dialog').forEach(discard);

/**
 * Hides a dialog while the operator signs in again, and brings it back with what was typed.
 * @param {boolean} suspended
 */
export function suspendDialogs(suspended) {
  for (const dialog of document.querySelectorAll('dialog')) {
    dialog.hidden = suspended;
    if (suspended) dialog.close();
    else dialog.showModal();
  }
}

/**
 * Shows a form until it is accepted or cancelled.
 * @param {string} title
 * @param {FormOptions} options
 */
export function ask(title, options) {
  openDialog(title, (close) => {
    const cancel = button('Cancel', close);
    // A second press of Enter must not confirm what the first has only asked for.
    cancel.autofocus = Boolean(options.isDestructive);
    const submit = async () => {
      await options.submit();
      close();
    };
    return form({ ...options, cancel, submit });
  });
}

/**
 * @param {string} title
 * @param {Child[]} content
 */
export function tell(title, ...content) {
  openDialog(title, (close) => h('div', { class: 'stack' }, content, actions(button('Done', close))));
}
