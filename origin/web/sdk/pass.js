// The pass in a viewer's HTTP addresses, which each fresh token replaces.
import { UNAVAILABLE, hasStatus, messageOf } from './request.js';
import { backOff, pause } from './waiting.js';

/** @import { Token } from './token.js' */

const PASS = /-\/~[^/"\s]+\//;
const PASS_TRIES = 6;

export class Pass {
  #newest = '';

  /**
   * `path` below the newest pass.
   * @param {string} path
   */
  apply(path) {
    return this.#newest ? path.replace(PASS, this.#newest) : path;
  }

  /**
   * @param {Token} token
   * @param {() => Promise<string>} loadFirstPlaylist with the current token
   * @param {AbortSignal} signal
   */
  follow(token, loadFirstPlaylist, signal) {
    const renew = async () => {
      const { value } = token;
      for (let tries = 0; tries < PASS_TRIES && value === token.value && !signal.aborted; tries += 1) {
        try {
          [this.#newest] = PASS.exec(await loadFirstPlaylist()) ?? [this.#newest];
          return;
        } catch (error) {
          if (!signal.aborted) console.warn('the fresh token got no pass:', messageOf(error));
          if (!hasStatus(error, 404, 429, ...UNAVAILABLE)) return;
          await pause(backOff(tries), signal);
        }
      }
    };
    token.addEventListener('fresh', renew, { signal });
  }
}
