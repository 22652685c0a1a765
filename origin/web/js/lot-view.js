// The parts of a lot that all pages of a sale draw alike: its photo, its heading, and its row in a list.
import { estimateText, joined, statePill } from './lot-text.js';
import { quantityText } from './lot-units.js';
import { patch } from './patch.js';
import { element, find, setText, showPill } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { Lot, Sale } from '../sdk/types.js' */

const COUNTDOWN_EVERY_MS = 250;

/**
 * A path without a host is loaded from the room's node, as the page's own may be gone.
 * @param {string} address a URL or a path
 * @param {Room} room
 */
export const addressOf = (address, room) => (/^\/[^/]/.test(address) ? `${room.node}${address}` : address);

/**
 * Only these become links.
 * @param {string} address
 */
export const isWebAddress = (address) => /^https?:\/\//i.test(address);

/**
 * An older node names only `image`.
 * @param {Lot} lot
 */
export const photosOf = ({ images, image }) => images ?? (image ? [image] : []);

/**
 * The contents of a `.photo`: the lot's first.
 * @param {Lot} lot
 * @param {Room} room
 */
export function photoOf({ image }, room) {
  if (!image) return [];
  const src = addressOf(image, room);
  // A new element for each photo: a reused one shows the previous lot until it has loaded.
  return [element('img', { loading: 'lazy', alt: '', src, 'data-id': image })];
}

/**
 * A lot as a button in a list.
 * @param {Lot} lot
 * @param {Room} room
 * @param {string} detail
 * @param {Node[]} marks
 */
export function lotRow(lot, room, detail, ...marks) {
  const photo = element('span', { class: 'photo' }, ...photoOf(lot, room));
  const title = element('span', { class: 'name' }, element('b', {}, lot.lot), ' ', element('bdi', {}, lot.title));
  const text = element('span', { class: 'text' }, title, element('small', {}, detail, ...marks));
  return element('li', { 'data-id': lot.lot }, element('button', { type: 'button', 'data-lot': lot.lot }, photo, text));
}

/**
 * @param {string} text
 * @param {string} tone
 */
export const mark = (text, tone = '') => element('span', { class: `mark ${tone}` }, text);

/** The photo, number, state, title and estimate of the page's `#lot`. */
export class LotHeading {
  /** @type {Lot | undefined} */
  #lot;
  #isPaused = false;
  #room;

  /** @param {Room} room */
  constructor(room) {
    this.#room = room;
    setInterval(() => this.#showState(), COUNTDOWN_EVERY_MS);
  }

  /**
   * @param {Lot | undefined} lot
   * @param {Sale | null} terms
   * @param {boolean} isPaused
   */
  show(lot, terms, isPaused) {
    this.#lot = lot;
    this.#isPaused = isPaused;
    find('#lot').hidden = !lot || !terms;
    find('#no-lot').hidden = !find('#lot').hidden;
    if (!lot || !terms) return;
    find('#lot').dataset.state = lot.state === 'open' && lot.warning ? 'warning' : (lot.outcome ?? lot.state);
    patch(find('#photo'), photoOf(lot, this.#room));
    setText('#lot-number', `Lot ${lot.lot}`);
    setText('#title', lot.title);
    // A number of units stands beside the price.
    const quantity = lot.unit ? '' : quantityText(lot);
    setText('#estimate', joined(estimateText(lot, terms), quantity));
    this.#showState();
  }

  #showState() {
    if (!this.#lot) return;
    const now = this.#room.time;
    showPill(find('#lot-state'), ...statePill(this.#lot, now, this.#isPaused));
    const { state, countdown, closes_at: closesAt } = this.#lot;
    const isCounting = state === 'open' && !this.#isPaused;
    const share = isCounting && countdown && closesAt ? Math.max(closesAt - now, 0) / countdown : 0;
    find('#bidding').style.setProperty('--time-left', String(Math.min(share, 1)));
  }
}
