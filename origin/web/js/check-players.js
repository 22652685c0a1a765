// The players that the check tries, behind one interface: the library's, and the browser's own HLS.
import { Player } from '/sdk/headwater.js';
import { withQuery } from '../sdk/request.js';

/** @import { PlayerOptions } from '../sdk/types.js' */
/** @import { Failure, ServerResult, Subject, TrialPlayer } from './check-types.js' */

/** The player retries after these errors, but would not play within a trial. */
const LASTING = [
  'not-live',
  'stream-ended',
  'payment-required',
  'autoplay-blocked',
  'unsupported',
  'media-unreachable',
];

/** @implements {TrialPlayer} */
export class LibraryPlayer {
  /** @type {Failure | null} */
  failure = null;
  /** @type {string[]} */
  notices = [];
  #player;

  /**
   * Starts at once.
   * @param {HTMLVideoElement} video
   * @param {Subject} subject
   * @param {PlayerOptions['protocol']} protocol
   */
  constructor(video, { src, token, servers, targetLatency }, protocol) {
    this.#player = new Player(video, { src, token, servers, targetLatency, protocol, dvr: 0 });
    this.#player.addEventListener('error', ({ detail }) => {
      const { code, reason, fatal } = detail;
      if (fatal || LASTING.includes(code)) this.failure = { code, reason };
      else if (!this.notices.includes(code)) this.notices.push(code);
    });
    this.#player.play();
  }

  get isPlaying() {
    return this.#player.state === 'playing';
  }

  get stats() {
    return this.#player.stats;
  }

  get delay() {
    const { error, state } = this.#player;
    if (error) return { code: error.code, reason: error.reason };
    if (state === 'away') return { code: 'not-live', reason: 'the publisher sends nothing' };
    return { code: 'no-start', reason: `the player is still ${state}` };
  }

  stop() {
    this.#player.stop();
  }
}

/**
 * The library uses the browser's own HLS only as its last resort, so this drives the element itself.
 * @implements {TrialPlayer}
 */
export class NativePlayer {
  /** @type {Failure | null} */
  failure = null;
  /** @type {string[]} */
  notices = [];
  #stalls = 0;
  #stopped = new AbortController();
  #video;
  #server;

  /**
   * Starts at once.
   * @param {HTMLVideoElement} video
   * @param {Subject} subject
   * @param {ServerResult} server
   */
  constructor(video, { stream, token }, server) {
    this.#video = video;
    this.#server = server;
    const { signal } = this.#stopped;
    const onError = () => {
      this.failure = { code: 'playback-failed', reason: `media error ${video.error?.code}: ${video.error?.message}` };
    };
    const onWaiting = () => {
      if (video.played.length > 0 && !video.seeking) this.#stalls += 1;
    };
    video.addEventListener('error', onError, { signal });
    video.addEventListener('waiting', onWaiting, { signal });
    video.src = withQuery(`${server.url}/hls/${stream}/index.m3u8`, { token });
    video.play().catch((error) => {
      if (error.name === 'NotAllowedError') this.failure = { code: 'autoplay-blocked', reason: error.message };
    });
  }

  get isPlaying() {
    const video = this.#video;
    return !video.paused && video.readyState >= video.HAVE_FUTURE_DATA;
  }

  /** @returns {TrialPlayer['stats']} */
  get stats() {
    const video = this.#video;
    const quality = video.getVideoPlaybackQuality?.();
    const startedAt = video.getStartDate?.().getTime() ?? NaN;
    const now = Date.now() + (this.#server.clockOffsetMs ?? NaN);
    const latencyMs = now - startedAt - video.currentTime * 1000;
    return {
      protocol: 'native',
      width: video.videoWidth || null,
      height: video.videoHeight || null,
      frames: quality?.totalVideoFrames,
      dropped: quality?.droppedVideoFrames,
      stalls: this.#stalls,
      latencyMs: Number.isFinite(latencyMs) ? latencyMs : null,
    };
  }

  get delay() {
    const { readyState, networkState } = this.#video;
    return { code: 'no-start', reason: `readyState ${readyState}, networkState ${networkState}` };
  }

  stop() {
    this.#stopped.abort();
    this.#video.removeAttribute('src');
    this.#video.load();
  }
}
