// HTTP requests that go to the node which a room uses, and follow it to another.
import { UNAVAILABLE, request } from '../sdk/request.js';
import { backOff, pause } from '../sdk/waiting.js';

/** @import { Room } from '../sdk/headwater.js' */
/** @import { NodeError } from '../sdk/request.js' */

/** Maximum time to repeat a request, the same as for a bid. A user does not expect it to take effect later. */
const GIVE_UP_AFTER_MS = 20_000;
/** Maximum wait for a response's headers. */
const TRY_TIMEOUT_MS = 10_000;
const REPEAT_MAX_MS = 500;
/** While a request is pending, the room checks its node this often. */
const CHECK_EVERY_MS = 500;

/**
 * @param {Room} room
 * @param {string} path
 * @param {RequestInit} options
 */
async function tryOnce(room, path, options) {
  const { node } = room;
  const ended = new AbortController();
  const timeout = setTimeout(() => ended.abort(), TRY_TIMEOUT_MS);
  const watch = setInterval(() => {
    if (room.node === node) room.check();
    else ended.abort();
  }, CHECK_EVERY_MS);
  try {
    const response = await request(`${node ?? ''}${path}`, { cache: 'no-cache', ...options, signal: ended.signal });
    clearTimeout(timeout);
    return await response.blob();
  } finally {
    clearTimeout(timeout);
    clearInterval(watch);
  }
}

/**
 * Returns a response's whole body. Repeats the request while no node can answer it, and throws a refusal at once.
 * @param {Room} room
 * @param {string} path
 * @param {RequestInit} options
 */
export async function fetchBody(room, path, options = {}) {
  const deadline = performance.now() + GIVE_UP_AFTER_MS;
  for (let tries = 0; ; tries += 1) {
    try {
      return await tryOnce(room, path, options);
    } catch (error) {
      // A body that breaks off has no status.
      const { status = 0 } = /** @type {Partial<NodeError>} */ (error);
      if (!UNAVAILABLE.includes(status)) throw error;
      if (performance.now() > deadline) {
        const isChange = (options.method ?? 'GET') !== 'GET';
        const doubt = isChange ? ', so this may or may not have counted' : '';
        throw new Error(`The server has not answered${doubt}.`, { cause: error });
      }
    }
    room.check();
    await pause(Math.min(backOff(tries), REPEAT_MAX_MS));
  }
}

/**
 * @param {Blob} body
 * @returns {Promise<any>}
 */
export async function parseJson(body) {
  return body.size === 0 ? null : JSON.parse(await body.text());
}

/**
 * Why something failed, as a sentence for the user.
 * @param {unknown} error
 */
export function sentenceOf(error) {
  const { members, message } = /** @type {Partial<NodeError>} */ (error);
  return sentence(members?.detail ?? message ?? String(error));
}

/** @param {string} text */
export function sentence(text) {
  const fullStop = /[.?!]$/.test(text) ? '' : '.';
  return text.charAt(0).toUpperCase() + text.slice(1) + fullStop;
}
