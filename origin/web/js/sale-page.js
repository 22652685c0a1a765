// What the three pages of a sale share: the room, its connection, and what a listener may fetch.
import { Room } from '/sdk/headwater.js';
import { nextEvent, pause } from '../sdk/waiting.js';
import { playerAttributes } from './address.js';
import { bidderText } from './lot-text.js';
import { addPlayer, guestName, on } from './room-page.js';
import { fetchBody, parseJson } from './room-requests.js';
import { find, setText, showNote, showPill } from './ui.js';

/** @import { Lot } from '../sdk/types.js' */
/** @import { LotSource } from './sale-state.js' */

/** The messages that these pages show at once, without waiting for the video to reach their time. */
const IMMEDIATE = [
  'sale',
  'lot',
  'bid',
  'retraction',
  'standing',
  'book',
  'paddle-taken',
  'notice',
  'purchase',
  'synced',
];
const VIDEO_DELAY_MAX_MS = 1000;
const PAINT_MS = 50;
const LOTS_PER_REQUEST = 500;

/**
 * Joins the room of the page `/rooms/STREAM/-/PAGE`, and starts its player.
 * @param {'clerk' | 'sale' | 'board'} page
 */
export function joinSale(page) {
  const { pathname, search } = window.location;
  const stream = decodeURI(pathname.slice('/rooms/'.length, pathname.lastIndexOf('/-/')));
  const query = new URLSearchParams(search);
  // The clerk sits within earshot of the microphone.
  if (page === 'clerk' && !query.has('muted')) query.set('muted', '1');
  const attributes = playerAttributes(stream, query);
  const player = page === 'board' ? undefined : addPlayer({ ...attributes, src: null, dvr: '0' });
  const { src, token, servers } = attributes;
  const name = query.get('name') ?? (page === 'sale' && !token ? guestName() : null);
  const connection = { src, token, name, servers: servers?.split(',') };
  const room = new Room({ ...connection, player, immediate: IMMEDIATE, lots: 'current' });
  // For tests and for debugging in the console.
  window.headwater = { page, stream, players: player ? [{ element: player }] : [], room };
  showConnection(room, page === 'sale');
  showTitle(room);
  if (player) afterFirstPaint(room).then(() => player.setAttribute('src', src));

  /**
   * Fetches a path below the room's own, as its listener.
   * @param {string} path
   * @param {Record<string, string>} parameters
   */
  const fetchAsListener = (path, parameters = {}) => {
    const all = new URLSearchParams({ ...parameters, ...(token && { token }), ...(name && { name }) });
    return fetchBody(room, `/rooms/${stream}/-/${path}?${all}`);
  };
  return { room, stream, token, fetchAsListener };
}

/**
 * The lots as every listener may see them.
 * @param {ReturnType<typeof joinSale>['fetchAsListener']} fetchAsListener
 * @returns {LotSource}
 */
export function publicLots(fetchAsListener) {
  return {
    one: async (name) => parseJson(await fetchAsListener(`lots/${encodeURIComponent(name)}`)),
    async all() {
      /** @type {Lot[]} */
      const lots = [];
      /** @type {string | null} */
      let after = null;
      do {
        const body = await fetchAsListener('lots', { limit: String(LOTS_PER_REQUEST), ...(after && { after }) });
        /** @type {{lots: Lot[], next: string | null}} */
        const page = await parseJson(body);
        lots.push(...page.lots);
        after = page.next;
      } while (after);
      return lots;
    },
  };
}

/**
 * @param {Room} room
 * @param {boolean} showsPaddle
 */
function showConnection(room, showsPaddle) {
  const pill = find('#connection');
  const problem = find('#problem');
  on(room, 'error', ({ message }) => showNote(problem, message));
  on(room, 'state', () => {
    document.body.dataset.connection = room.state;
    if (room.state === 'open') {
      showNote(problem, '');
      const paddle = showsPaddle ? bidderText(room.client.subject) : '';
      showPill(pill, paddle || 'Connected', 'good');
    } else if (room.state === 'failed') {
      showPill(pill, 'Not connected', 'bad');
    } else {
      showPill(pill, 'Reconnecting', 'busy');
    }
  });
}

/**
 * Starting a player takes a phone a while, and the bid button comes first.
 * @param {Room} room
 */
async function afterFirstPaint(room) {
  await nextEvent(room, ['synced'], AbortSignal.timeout(VIDEO_DELAY_MAX_MS));
  await pause(PAINT_MS);
}

/** @param {Room} room */
function showTitle(room) {
  const pageTitle = document.title;
  on(room, 'sale', ({ title }) => {
    setText('#sale-title', title || pageTitle);
    document.title = title ? `${title} · ${pageTitle}` : pageTitle;
  });
}
