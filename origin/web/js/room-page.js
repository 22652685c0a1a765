// What the example pages share: a player, its room, the connection's state, reactions and the poll.
import { Room } from '/sdk/headwater.js';
import { playerAttributes, streamOfPage } from './address.js';
import { element, find, showNote, showPill } from './ui.js';

/** @import { HeadwaterPlayer, PlayerError } from '../sdk/headwater.js' */
/** @import { Receipt, RoomMessage } from '../sdk/types.js' */

const REACTIONS = { '❤️': 'Love', '😂': 'Laughter', '😮': 'Surprise', '⚡': 'Excitement' };
/** Maximum number of rising symbols: for each reaction in a message, and on the screen. */
const RISING = { each: 5, max: 40 };

/** A name for rooms that take guests. It lasts as long as the tab. */
export function guestName() {
  const fresh = `Guest ${1000 + Math.floor(Math.random() * 9000)}`;
  try {
    sessionStorage.guest ??= fresh;
    return sessionStorage.guest;
  } catch {
    // The browser forbids storage.
    return fresh;
  }
}

/**
 * Puts a player into the page's `#screen`, whose overlays go into the player.
 * @param {Record<string, string | null>} attributes
 */
export function addPlayer(attributes) {
  const player = /** @type {HeadwaterPlayer} */ (document.createElement('headwater-player'));
  for (const [name, value] of Object.entries(attributes)) if (value !== null) player.setAttribute(name, value);
  player.append(...document.querySelectorAll('#screen > [slot]'));
  find('#screen').prepend(player);
  return player;
}

/**
 * Starts the page's player and joins its room.
 * @param {'auction' | 'watch' | 'match'} page
 */
export function joinRoom(page) {
  const stream = streamOfPage(`examples/${page}`);
  const query = new URLSearchParams(window.location.search);
  const attributes = playerAttributes(stream, query);
  // A bidder must see what is being sold now.
  const player = addPlayer({ ...attributes, ...(page === 'auction' && { dvr: '0' }) });
  const { src, token, servers } = attributes;
  const room = new Room({ src, token, servers: servers?.split(','), player, name: query.get('name') ?? guestName() });
  document.title = `${stream} · ${document.title}`;
  // For tests and for debugging in the console.
  window.headwater = { page, stream, players: [{ element: player }], room };
  showConnection(room);
  showReactions(room);
  showPoll(room);
  showProduct(room);
  return room;
}

/**
 * @param {Room} room
 * @param {string} type
 * @param {(message: RoomMessage) => void} listener
 */
export function on(room, type, listener) {
  room.addEventListener(type, (event) => listener(/** @type {CustomEvent} */ (event).detail));
}

/** @param {string | null} subject */
export const nameOf = (subject) => subject?.replace(/^guest:/, '') ?? 'Anonymous';

/**
 * @param {number} amount in minor units
 * @param {string | null} currency
 */
export function money(amount, currency) {
  if (!currency) return amount.toLocaleString();
  const format = { style: /** @type {const} */ ('currency'), currency };
  const { maximumFractionDigits: decimals = 2 } = new Intl.NumberFormat(undefined, format).resolvedOptions();
  const value = amount / 10 ** decimals;
  const digits = Number.isInteger(value) ? { maximumFractionDigits: 0, minimumFractionDigits: 0 } : {};
  return value.toLocaleString(undefined, { ...format, ...digits });
}

/**
 * Waits for a receipt, and shows a refusal in `note`. Returns whether the message was accepted.
 * @param {Promise<Receipt>} sending
 * @param {HTMLElement} note
 * @param {Partial<Record<string, string>>} wording replaces the node's, by reason
 */
export async function isAccepted(sending, note, wording = {}) {
  showNote(note, '');
  try {
    const { accepted, reason = '', detail } = await sending;
    if (!accepted) showNote(note, wording[reason] ?? `Not accepted: ${detail}.`);
    return accepted;
  } catch (error) {
    showNote(note, /** @type {PlayerError} */ (error).message);
    return false;
  }
}

/** @param {Room} room */
function showConnection(room) {
  const pill = find('#connection');
  on(room, 'error', ({ reason, message }) => {
    if (room.state === 'failed') showNote(find('#chat-form .note'), `Cannot join the room: ${reason || message}.`);
  });
  on(room, 'state', () => {
    const { subject } = room.client;
    if (room.state === 'open') showPill(pill, subject ? nameOf(subject) : 'Watching', 'good');
    else if (room.state === 'failed') showPill(pill, 'Not connected', 'bad');
    else showPill(pill, 'Reconnecting', 'busy');
  });
}

/** @param {Room} room */
function showReactions(room) {
  const bar = find('#reactions');
  const rising = find('#rising');
  for (const [name, label] of Object.entries(REACTIONS)) {
    const button = element('button', { type: 'button', 'aria-label': label }, name);
    button.addEventListener('click', () => room.react(name));
    bar.append(button);
  }
  on(room, 'state', () => {
    bar.hidden = !room.client.rights.some((right) => right === 'chat' || right === 'bid');
  });
  on(room, 'reactions', ({ counts }) => {
    // Clients may send any name, so only the known ones are shown.
    for (const name of Object.keys(REACTIONS)) {
      const wanted = Math.min(counts[name] ?? 0, RISING.each);
      for (let added = 0; added < wanted && rising.childElementCount < RISING.max; added += 1) {
        const symbol = element('span', {}, name);
        symbol.style.right = `${3 + Math.random() * 14}%`;
        symbol.addEventListener('animationend', () => symbol.remove());
        rising.append(symbol);
      }
    }
  });
}

/**
 * Shows the newest poll.
 * @param {Room} room
 */
function showPoll(room) {
  const card = find('#poll');
  const choices = find('#choices');
  const note = find('#poll-note');
  let shown = { poll: '', opened_at: 0 };
  /**
   * @param {string} poll
   * @param {string} text
   * @param {number} index
   */
  const choice = (poll, text, index) => {
    const button = element(
      'button',
      { type: 'button', 'aria-pressed': 'false' },
      element('span', {}, text),
      element('b'),
    );
    button.addEventListener('click', async () => {
      const wording = { 'already-voted': 'You have already voted.', closed: 'The poll is closed.' };
      if (await isAccepted(room.vote(poll, index), note, wording)) button.ariaPressed = 'true';
    });
    return button;
  };
  on(room, 'poll', ({ poll, opened_at: openedAt, question, choices: texts, votes, state }) => {
    if (openedAt < shown.opened_at) return;
    if (poll !== shown.poll || openedAt !== shown.opened_at) {
      choices.replaceChildren(.../** @type {string[]} */ (texts).map((text, index) => choice(poll, text, index)));
      showNote(note, '');
    }
    shown = { poll, opened_at: openedAt };
    card.hidden = false;
    find('#question').textContent = question;
    const total = /** @type {number[]} */ (votes).reduce((sum, count) => sum + count, 0);
    choices.querySelectorAll('button').forEach((button, index) => {
      const share = `${Math.round((100 * votes[index]) / (total || 1))}%`;
      button.style.setProperty('--share', share);
      button.disabled = state !== 'open';
      find('b', HTMLElement, button).textContent = share;
    });
    const noun = total === 1 ? 'vote' : 'votes';
    find('#votes').textContent = `${total} ${noun}${state === 'open' ? '' : ' · closed'}`;
  });
}

/** @param {Room} room */
function showProduct(room) {
  const card = find('#product');
  on(room, 'product', ({ product }) => {
    card.hidden = !product;
    if (!product) return;
    const { title, price, currency, url, image } = product;
    const priceText = price === null ? '' : money(price, currency);
    card.replaceChildren(element('div', {}, element('h2', {}, title), element('p', {}, priceText)));
    if (image) card.prepend(element('img', { src: image, alt: '' }));
    if (url) {
      card.append(element('a', { href: url, target: '_blank', rel: 'noopener', 'aria-label': `Buy ${title}` }, 'Buy'));
    }
  });
}
