// The pass in a viewer's HTTP addresses, which each fresh token replaces.
import { present } from './renewal.js';

/** @import { Token } from './token.js' */

const PASS = /-\/~[^/"\s]+\//;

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
      const playlist = await present(token, loadFirstPlaylist, signal);
      this.#newest = PASS.exec(playlist ?? '')?.[0] ?? this.#newest;
    };
    token.addEventListener('fresh', renew, { signal });
  }
}
