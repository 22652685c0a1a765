// The pass in a viewer's HTTP addresses, which each fresh token replaces.
import { present } from './renewal.js';
import { DENIED, hasStatus } from './request.js';

/** @import { Token } from './token.js' */

const PASS = /-\/~[^/"\s]+\//;

export class Pass {
  #newest = '';
  /** The latest request for a new pass. */
  #loading = Promise.resolve();

  /**
   * `path` below the newest pass.
   * @param {string} path
   */
  apply(path) {
    return this.#newest ? path.replace(PASS, this.#newest) : path;
  }

  /**
   * Calls `request` with `path` below the newest pass. With `max_sessions`, a new pass ends the old one before it has
   * arrived here, so a request that was refused meanwhile is sent again.
   * @param {string} path
   * @param {(path: string) => Promise<Response>} request
   */
  async send(path, request) {
    const sent = this.apply(path);
    try {
      return await request(sent);
    } catch (error) {
      if (!hasStatus(error, ...DENIED) || !PASS.test(path)) throw error;
      await Promise.allSettled([this.#loading]);
      if (this.apply(path) === sent) throw error;
      return request(this.apply(path));
    }
  }

  /**
   * @param {Token} token
   * @param {() => Promise<string>} loadFirstPlaylist with the current token
   * @param {AbortSignal} signal
   */
  follow(token, loadFirstPlaylist, signal) {
    const load = async () => {
      const { value } = token;
      const playlist = await loadFirstPlaylist();
      if (value === token.value) this.#newest = PASS.exec(playlist)?.[0] ?? this.#newest;
    };
    const startLoading = () => {
      this.#loading = load();
      return this.#loading;
    };
    token.addEventListener('fresh', () => present(token, startLoading, signal), { signal });
  }
}
