// What a player knows before it plays: a recording's length and languages, and a thumbnail.
import { PlayerError } from './errors.js';
import { Preload } from './preload.js';
import { withQuery } from './request.js';
import { serversFor } from './servers.js';
import { sourceOf } from './source.js';

/** @import { PlayerParts } from './types.js' */

export class Preloader {
  /** @type {Preload | null} */
  #preload = null;
  #parts;
  #onListed;

  /**
   * @param {Pick<PlayerParts, 'options' | 'token' | 'timeshift' | 'state'>} parts
   * @param {() => void} onListed the timeshift now has the recording's length and languages
   */
  constructor(parts, onListed) {
    this.#parts = parts;
    this.#onListed = onListed;
  }

  /** Lists the recording, if the player has one. Calls share one request and its outcome until `drop`. */
  async load() {
    const { options, token, timeshift, state } = this.#parts;
    if (!timeshift.selection) return;
    this.#preload ??= new Preload(timeshift.selection, serversFor(sourceOf(options).base, options.servers), token);
    const preload = this.#preload;
    const archive = await preload.archive;
    if (preload !== this.#preload) return;

    const { failure } = preload;
    if (failure instanceof PlayerError && state.name === 'idle' && !state.error) {
      failure.fatal = true;
      state.fail('idle', failure);
    }
    if (!archive || archive === timeshift.preloaded) return;
    timeshift.preloaded = archive;
    if (state.name === 'idle') state.recover('idle');
    this.#onListed();
  }

  drop() {
    this.#preload?.close();
    this.#preload = null;
  }

  async thumbnail() {
    const { options, token, timeshift } = this.#parts;
    if (timeshift.isRecorded) {
      await this.load();
      return this.#preload?.image() ?? null;
    }
    try {
      const { base, stream } = sourceOf(options);
      return withQuery(`${base}/api/v1/streams/${stream}/-/thumbnail.jpg`, { token: await token.once() });
    } catch {
      // The player reports a bad address or a failing token function when it starts.
      return null;
    }
  }
}
