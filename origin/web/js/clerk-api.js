// The clerk's requests, below `/api/v1/rooms/STREAM/-/`.
import { randomId } from '../sdk/source.js';
import { fetchBody, parseJson } from './room-requests.js';

/** @import { Room } from '../sdk/headwater.js' */

/**
 * The path of a lot, or of something below it.
 * @param {string} name
 * @param {(string | number)[]} below
 */
export const lotPath = (name, ...below) => ['lots', encodeURIComponent(name), ...below].join('/');

export class ClerkApi {
  #room;
  #base;
  /** @type {Record<string, string>} */
  #headers;

  /**
   * @param {Room} room
   * @param {string} stream
   * @param {string | null} token
   */
  constructor(room, stream, token) {
    this.#room = room;
    this.#base = `/api/v1/rooms/${stream}/-/`;
    this.#headers = token ? { authorization: `Bearer ${token}` } : {};
  }

  /** @param {string} path */
  file(path) {
    return fetchBody(this.#room, this.#base + path, { headers: this.#headers, cache: 'no-store' });
  }

  /** @param {string} path */
  async get(path) {
    return parseJson(await this.file(path));
  }

  /**
   * Acts once, however often it is repeated and at whichever node.
   * @param {'POST' | 'PUT' | 'PATCH' | 'DELETE'} method
   * @param {string} path
   * @param {object} [content] a `Blob` with its type, or a value to send as JSON
   */
  async change(method, path, content) {
    const isJson = content !== undefined && !(content instanceof Blob);
    const body = isJson ? new Blob([JSON.stringify(content)], { type: 'application/json' }) : content;
    const headers = { ...this.#headers, 'idempotency-key': randomId() };
    return parseJson(await fetchBody(this.#room, this.#base + path, { method, headers, body }));
  }
}
