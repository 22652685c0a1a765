// Plays a break's ads over the stream, which goes on beneath them, muted, and so keeps its latency.
import { cover } from './hold.js';
import { DENIED, hasStatus, json, withQuery } from './request.js';
import { backOff, firstOf, pause } from './waiting.js';

/** @import { Player } from './player.js' */
/** @import { SpareVideos } from './spare-videos.js' */
/** @import { Ad, AdBreak } from './types.js' */

/**
 * @typedef {object} Slot an ad, and the capture times between which it plays
 * @property {string} id
 * @property {Ad} ad
 * @property {number} from
 * @property {number} to
 *
 * @typedef {object} Showing
 * @property {Slot} slot
 * @property {HTMLVideoElement} video
 * @property {[string, number][]} unreported
 * @property {boolean} [wasRefused] the browser has made it play muted; the viewer has not
 */

/** One for the ad on screen, and one for the next. */
export const AD_VIDEOS = 2;
const AD_TICK_MS = 50;
const PRELOAD_MS = 10_000;
/** A viewer who joins later than this into an ad does not see its start. */
const LATE_MS = 1000;
/** Longer than the node waits. */
const BREAKS_TIMEOUT_MS = 40_000;
/** VAST's error codes. */
const NOT_LOADED = 401;
const NOT_PLAYED = 405;
/** VAST's events, by the share of the ad that has played. Its end may be cut by a few frames. */
const MILESTONES = { impression: 0, start: 0, firstQuartile: 0.25, midpoint: 0.5, thirdQuartile: 0.75, complete: 0.9 };

/** @param {AdBreak} one */
function slotsOf({ id, start, end, ads }) {
  let to = Date.parse(start);
  return ads.map((ad, at) => {
    const from = to;
    to = Math.min(from + ad.duration_ms, Date.parse(end));
    return { id: `${id}/${at}`, ad, from, to };
  });
}

export class Interstitials {
  /**
   * The ad on screen.
   * @type {Showing | null}
   */
  current = null;
  #player;
  #elements;
  #emit;
  /** @type {Slot[]} */
  #slots = [];
  /**
   * The elements of coming ads; null once an ad is over or has failed.
   * @type {Map<string, HTMLVideoElement | null>}
   */
  #videos = new Map();

  /**
   * @param {Player} player
   * @param {SpareVideos} elements
   * @param {(detail: {event: string, id: string, ad: Ad}) => void} emit
   */
  constructor(player, elements, emit) {
    this.#elements = elements;
    this.#player = player;
    this.#emit = emit;
  }

  get addresses() {
    return this.#slots.map(({ ad }) => ad.mp4 ?? ad.hls);
  }

  /**
   * Follows the stream's breaks until `signal` aborts.
   * @param {string} stream
   * @param {AbortSignal} signal
   */
  async follow(stream, signal) {
    const timer = setInterval(() => this.#tick(), AD_TICK_MS);
    signal.addEventListener('abort', () => {
      clearInterval(timer);
      this.#slots = [];
      this.#tick();
    });
    let after = '';
    let failures = 0;
    while (!signal.aborted) {
      const { route, token } = this.#player;
      if (!route) return;
      try {
        const url = withQuery(`${route.server.url}/play/${stream}/-/breaks`, { token, after });
        const until = firstOf([signal, route.leaving, AbortSignal.timeout(BREAKS_TIMEOUT_MS)]);
        const { version, breaks } = /** @type {{version: string, breaks: AdBreak[]}} */ (
          await json(url, { signal: until })
        );
        this.#slots = breaks.flatMap(slotsOf);
        // A node that shuts down answers at once.
        if (version === after) await pause(backOff(1), signal);
        after = version;
        failures = 0;
      } catch (error) {
        // The engine reports an unreachable node or a refusal. Nodes limit refusals per address.
        failures += 1;
        await pause(hasStatus(error, ...DENIED) ? BREAKS_TIMEOUT_MS : backOff(failures), signal);
      }
    }
  }

  #tick() {
    const { mediaTime, state, time, latency } = this.#player;
    // The browser's own HLS may not tell capture times.
    const now = state === 'locked' ? Infinity : (mediaTime ?? time - (latency ?? 0));
    const near = this.#slots.filter(({ from, to }) => from - PRELOAD_MS < now && now < to);
    for (const id of this.#videos.keys()) if (!near.some((slot) => slot.id === id)) this.#release(id, true);
    for (const slot of near) if (!this.#videos.has(slot.id)) this.#load(slot);
    const due = near.find(({ from }) => from <= now);
    const video = due && this.#videos.get(due.id);
    if (video && !this.current && state === 'playing' && video.readyState >= video.HAVE_FUTURE_DATA)
      this.#show(due, video, now - due.from);
    this.#reportProgress();
  }

  /** @param {Slot} slot */
  #load(slot) {
    const { id, ad } = slot;
    if ([...this.#videos.values()].filter(Boolean).length >= AD_VIDEOS) return;
    const video = this.#elements.take();
    Object.assign(video, { preload: 'auto', playsInline: true, muted: true, ariaLabel: 'Advertisement' });
    video.onended = () => this.#release(id);
    video.onerror = () => {
      this.report('error', slot, video.readyState ? NOT_PLAYED : NOT_LOADED);
      this.#release(id);
    };
    video.src = ad.mp4 ?? ad.hls ?? '';
    this.#videos.set(id, video);
  }

  /**
   * @param {Slot} slot
   * @param {HTMLVideoElement} video
   * @param {number} lateMs
   */
  #show(slot, video, lateMs) {
    const stream = this.#player.video;
    const skipped = lateMs > LATE_MS ? lateMs / slot.ad.duration_ms : 0;
    if (skipped) video.currentTime = lateMs / 1000;
    this.current = {
      slot,
      video,
      unreported: Object.entries(MILESTONES).filter(([event, share]) => share >= skipped || event === 'impression'),
    };
    Object.assign(video, { muted: stream.muted, volume: stream.volume });
    stream.muted = true;
    cover(stream, video);
    this.#play(this.current);
    this.report('begin');
  }

  /**
   * An ad that the browser does not let play with audio plays without.
   * @param {Showing} showing
   */
  #play(showing) {
    const { slot, video } = showing;
    video.play().catch(() => {
      if (this.current !== showing) return;
      if (video.muted) {
        this.report('error');
        this.#release(slot.id);
        return;
      }
      showing.wasRefused = true;
      video.muted = true;
      this.#play(showing);
    });
  }

  #reportProgress() {
    if (!this.current || this.current.video.played.length === 0) return;
    const { slot, video, unreported } = this.current;
    while (unreported.length > 0) {
      const [event, share] = unreported[0];
      const isReached = share <= video.currentTime / video.duration;
      if (!isReached) return;
      unreported.shift();
      this.report(event, slot);
    }
  }

  /**
   * Tells the page and the ad's trackers.
   * @param {string} event
   */
  report(event, slot = this.current?.slot, errorCode = NOT_PLAYED) {
    if (!slot) return;
    this.#emit({ event, id: slot.id, ad: slot.ad });
    /** @type {Record<string, string | number>} */
    const macros = {
      CACHEBUSTING: Math.floor(1e7 + Math.random() * 9e7),
      TIMESTAMP: encodeURIComponent(new Date().toISOString()),
      ERRORCODE: errorCode,
    };
    for (const [, url] of slot.ad.trackers.filter(([name]) => name === event)) {
      const address = url.replace(/(?:\[|%5B)(\w+)(?:]|%5D)/g, (whole, name) => String(macros[name] ?? whole));
      // Ad blockers refuse these.
      fetch(address, { mode: 'no-cors', credentials: 'include', keepalive: true }).catch(() => {});
    }
  }

  /**
   * @param {string} id
   * @param {boolean} isPast whether its time is over, so that it need not be kept from starting again
   */
  #release(id, isPast = false) {
    const video = this.#videos.get(id);
    if (isPast) this.#videos.delete(id);
    if (!video) return;
    if (!isPast) this.#videos.set(id, null);
    if (this.current?.video === video) {
      this.#reportProgress();
      const { slot, wasRefused } = this.current;
      this.current = null;
      Object.assign(this.#player.video, { muted: video.muted && !wasRefused, volume: video.volume });
      this.report('end', slot);
    }
    this.#elements.giveBack(video);
  }
}
