// The example pages' chat, and the form with which they send text.
import { isAccepted, nameOf, on } from './room-page.js';
import { element, find } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Receipt } from '../sdk/types.js' */

const LINES_MAX = 200;
/** A reader who has scrolled up further than this is not pulled down by new lines. */
const FOLLOW_WITHIN_PX = 40;

/**
 * @param {Room} room
 * @param {HTMLFormElement} form
 * @param {(text: string) => Promise<Receipt>} send
 */
export function sendFrom(room, form, send) {
  const input = find('input', HTMLInputElement, form);
  const { placeholder } = input;
  on(room, 'state', () => {
    input.disabled = !room.client.rights.includes('chat');
    input.placeholder = input.disabled ? 'Writing needs a token' : placeholder;
  });
  form.addEventListener('submit', async (event) => {
    event.preventDefault();
    const text = input.value.trim();
    if (!text) return;
    input.value = '';
    if (!(await isAccepted(send(text), find('.note', HTMLElement, form)))) input.value ||= text;
  });
}

/** @param {Room} room */
export function showChat(room) {
  const lines = find('#chat');
  on(room, 'chat', ({ cursor, subject, text }) => {
    const isFollowing = lines.scrollHeight - lines.scrollTop - lines.clientHeight < FOLLOW_WITHIN_PX;
    const author = element(
      'b',
      { class: subject && subject === room.client.subject ? 'own' : null },
      element('bdi', {}, nameOf(subject)),
    );
    lines.append(element('p', { 'data-cursor': cursor }, author, ' ', element('bdi', {}, text)));
    if (lines.childElementCount > LINES_MAX) lines.firstElementChild?.remove();
    if (isFollowing) lines.scrollTop = lines.scrollHeight;
  });
  on(room, 'deleted', ({ message }) => lines.querySelector(`[data-cursor="${CSS.escape(message)}"]`)?.remove());
  on(room, 'reset', () => lines.replaceChildren());
  sendFrom(room, find('#chat-form', HTMLFormElement), (text) => room.chat(text));
}
