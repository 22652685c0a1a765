// The console's keyboard, and the buttons that stand for its keys.
import { onPress } from './press.js';
import { find } from './ui.js';

/** @import { Desk, Seen } from './clerk-desk.js' */

/**
 * A key's character; by its position for digits that need Shift and for alphabets other than Latin.
 * @param {KeyboardEvent} event
 */
export function keyOf({ key, code }) {
  if (key === '#' || key === '?') return key;
  if (/^Digit\d$/.test(code)) return code.slice(-1);
  const isForeign = /^Key[A-Z]$/.test(code) && /^\P{ASCII}$/u.test(key);
  return (isForeign ? code.slice(-1) : key).toLowerCase();
}

/**
 * Whether the key belongs to the browser, a form or another tab of the console.
 * @param {KeyboardEvent} event
 */
function isForOthers(event) {
  if (event.ctrlKey || event.metaKey || event.altKey || !find('#use-keys', HTMLInputElement).checked) return true;
  return find('#rostrum').hidden || document.querySelector('dialog[open]') !== null;
}

/**
 * @param {Desk} desk
 * @param {Record<string, (seen: Seen) => void>} commands by key
 */
export function startKeys(desk, commands) {
  const field = find('#paddle', HTMLInputElement);

  for (const button of find('#desk').querySelectorAll('button')) {
    const command = commands[button.dataset.key ?? ''];
    button.ariaKeyShortcuts = button.dataset.key?.toUpperCase() ?? null;
    onPress(
      button,
      (event) => desk.look(event),
      (seen) => {
        if (seen) command(seen);
      },
    );
  }

  field.addEventListener('keydown', (event) => {
    if (event.key !== 'Enter' && event.key !== 'Escape') return;
    const seen = desk.look(event);
    if (event.key === 'Escape') desk.paddle = '';
    else if (seen?.paddle) commands.enter(seen);
    find('#desk').focus();
  });

  // In the capture phase, so that the player never takes a key for its own.
  document.addEventListener(
    'keydown',
    (event) => {
      if (event.target === field || isForOthers(event)) return;
      const key = keyOf(event);
      const seen = desk.look(event);
      if (!seen || (key === 'enter' && !seen.paddle)) return;
      if (/^\d$/.test(key)) {
        desk.paddle += event.repeat ? '' : key;
      } else if (key === 'backspace') {
        desk.paddle = desk.paddle.slice(0, -1);
      } else if (key === 'escape') {
        desk.paddle = '';
      } else if (key === '#') {
        field.focus();
      } else if (Object.hasOwn(commands, key)) {
        if (!event.repeat) commands[key](seen);
      } else {
        return;
      }
      event.preventDefault();
      event.stopPropagation();
    },
    { capture: true },
  );
}
