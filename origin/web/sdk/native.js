// Plays with the browser's own HLS. It takes a single URL, so a failover needs a new start.
import { PlayerError } from './errors.js';
import { Licences } from './licences.js';
import { withQuery } from './request.js';
import { NO_REDIRECT } from './servers.js';
import { nextEvent } from './waiting.js';

/** @import { Engine, EngineContext, Measurement } from './types.js' */

/** Native players may wait for ever for a node that is gone. */
const STUCK_MS = 12_000;

/** @implements {Engine} */
export class NativeEngine {
  /** @readonly */
  name = 'native';
  #context;
  #flowedAt = performance.now();

  /** @param {HTMLVideoElement} video */
  static isSupported(video) {
    return video.canPlayType('application/vnd.apple.mpegurl') !== '';
  }

  /** @param {EngineContext} context */
  constructor(context) {
    this.#context = context;
  }

  /** @param {AbortSignal} signal */
  async play(signal) {
    const { video, route, stream } = this.#context;
    const token = this.#context.token.value;
    const path = `/hls/${stream}/index.m3u8`;
    // The element would not say why it fails.
    const { search } = new URL(withQuery(route.server.url, { token, redirects: route.redirects }));
    await route.request(path + search, { signal });
    video.src = withQuery(route.server.url + path, { token, redirects: NO_REDIRECT });
    this.#context.resume();
    const event = await new Promise((resolve, reject) => {
      new Licences(this.#context, reject).follow(signal);
      nextEvent(video, ['ended', 'error'], signal).then(resolve, reject);
    });
    if (event === 'ended') throw new PlayerError('stream-ended');
    if (event === 'error') throw new Error(video.error?.message || 'the browser’s HLS player has failed');
  }

  close() {
    this.#context.video.removeAttribute('src');
    this.#context.video.load();
  }

  /** @param {VideoFrameCallbackMetadata | null} frame */
  captureTime(frame) {
    const { video } = this.#context;
    if (!video.src) return undefined;
    const start = video.getStartDate?.().getTime() ?? NaN;
    return Number.isFinite(start) ? start + (frame?.mediaTime ?? video.currentTime) * 1000 : null;
  }

  /** @returns {Promise<Measurement>} */
  async measure() {
    const { video } = this.#context;
    const { totalVideoFrames: frames, droppedVideoFrames: dropped } = video.getVideoPlaybackQuality();
    const isFlowing = video.readyState >= video.HAVE_FUTURE_DATA;
    if (isFlowing || video.paused) this.#flowedAt = performance.now();
    if (performance.now() - this.#flowedAt > STUCK_MS) throw new Error('the browser’s HLS player has stalled');
    const waiting = video.played.length > 0 ? 'buffering' : null;
    return { stats: { frames, dropped }, state: isFlowing ? 'playing' : waiting };
  }

  async qualities() {
    return [];
  }

  chooseQuality() {
    // The browser chooses.
  }
}
