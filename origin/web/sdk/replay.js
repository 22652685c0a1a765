// Shows a moment again over the player's video, which goes on in a corner with its audio.
import { DataFeed } from './data.js';
import { Overlay } from './overlay.js';
import { pause } from './waiting.js';

/** @import { Sports } from './sports.js' */
/** @import { ReplayOptions, RunningReplay } from './types.js' */

const DEFAULT_MS = 10_000;
/** A replay that does not start or move for this long is given up. */
const STUCK_MS = 8000;
const WATCH_MS = 100;
const CORNER = { scale: '0.28', transformOrigin: '98% 4%', zIndex: '1', boxShadow: '0 0 0 6px #fff' };

/** @param {number | Date | string} time */
function parseTime(time) {
  const parsed = typeof time === 'number' ? time : new Date(time).getTime();
  if (!Number.isFinite(parsed)) throw new TypeError(`“${time}” is not a time`);
  return parsed;
}

export class Replay {
  /** @type {RunningReplay | null} */
  running = null;
  /** @type {Overlay | null} */
  #shown = null;
  /** @type {Overlay | null} */
  #opening = null;
  #leaveCorner = () => {};
  #sports;

  /** @param {Sports} sports */
  constructor(sports) {
    this.#sports = sports;
  }

  /**
   * Resolves with whether it has begun. One that is running stays until then.
   * @param {ReplayOptions} options
   */
  async start(options = {}) {
    const sports = this.#sports;
    const { player, angles } = sports;
    const to = parseTime(options.to ?? player.mediaTime ?? player.time);
    const from = parseTime(options.from ?? to - DEFAULT_MS);
    const rate = Number(options.rate ?? 1);
    if (from >= to) throw new RangeError('a replay’s `from` must be before its `to`');
    if (!(rate >= 0.1 && rate <= 2)) throw new RangeError('a replay’s `rate` must be from 0.1 to 2');
    if (sports.isBlocked || !player.running) return false;
    const angle = options.angle ? angles.streamOf(options.angle) : angles.shown;
    this.#opening?.close();
    const overlay = new Overlay(sports, angle, 'replay');
    this.#opening = overlay;
    const feed = new DataFeed((event) => sports.emit('replay-data', event));
    const timer = setTimeout(() => overlay.close(new Error('its video has not arrived')), STUCK_MS);
    try {
      if (player.stats.audioCodec && !player.stats.codec) throw new Error('the stream has no video');
      if (player.live && from > (player.mediaTime ?? Infinity)) throw new Error('that time is still to come');
      // Only the rendition that the viewer plays is known to be running, and no other must be encoded.
      const shownHeight = angle === angles.shown ? angles.video.videoHeight : 0;
      const maxHeight = shownHeight || Infinity;
      await overlay.open({ from: () => from, to, maxHeight, onEvents: (events) => feed.add(events) });
      overlay.video.playbackRate = rate;
      await overlay.video.play();
      overlay.signal.throwIfAborted();
    } catch (error) {
      if (overlay === this.#opening) sports.notify('no-replay', overlay.signal.reason ?? error);
      overlay.close();
      return false;
    } finally {
      clearTimeout(timer);
    }
    this.#opening = null;
    this.#show(overlay, { from, to, angle, rate, video: overlay.video });
    if (angle !== sports.stream) this.#addOwnEvents(feed, { from, to, rate }, overlay.signal);
    this.#follow(overlay, feed, to);
    return true;
  }

  /**
   * Gives a replay of another angle the events of the player's own stream, such as the score. If the player has not
   * received those of that time, a hidden video loads them.
   * @param {DataFeed} feed
   * @param {Pick<RunningReplay, 'from' | 'to' | 'rate'>} replay
   * @param {AbortSignal} signal
   */
  async #addOwnEvents(feed, { from, to, rate }, signal) {
    const { player, stream } = this.#sports;
    const { history } = this.#sports.feed;
    const knownFrom = history[0]?.due ?? this.#sports.playedFrom;
    if (player.live && knownFrom <= from) {
      feed.add(history);
      return;
    }
    if (signal.aborted) return;
    const unseen = new Overlay(this.#sports, stream, 'replay');
    signal.addEventListener('abort', () => unseen.close());
    try {
      const maxHeight = player.video.videoHeight || Infinity;
      await unseen.open({
        from: () => from,
        to,
        maxHeight,
        onEvents: (events) => feed.add(events.filter(({ state, due }) => state || due >= from)),
      });
      unseen.video.playbackRate = rate;
      await unseen.video.play();
    } catch (error) {
      if (!signal.aborted) console.warn('the replay lacks its events:', error);
    }
  }

  end() {
    this.#opening?.close();
    this.#opening = null;
    if (this.running) this.#show(null, null);
  }

  /** Keeps whichever camera is live in the corner. */
  placeLive() {
    this.#leaveCorner();
    this.#leaveCorner = () => {};
    if (!this.running) return;
    const { video } = this.#sports.angles;
    const style = { ...CORNER, position: getComputedStyle(video).position.replace('static', 'relative') };
    const before = Object.fromEntries(Object.keys(style).map((key) => [key, Reflect.get(video.style, key)]));
    Object.assign(video.style, style);
    this.#leaveCorner = () => Object.assign(video.style, before);
  }

  /**
   * @param {Overlay | null} overlay
   * @param {RunningReplay | null} replay
   */
  #show(overlay, replay) {
    this.#shown?.close();
    this.#shown = overlay;
    this.running = replay;
    overlay?.reveal();
    this.placeLive();
    this.#sports.captions.show();
    this.#sports.emit('replay', { replay });
  }

  /**
   * Fires its events, until its end.
   * @param {Overlay} overlay
   * @param {DataFeed} feed
   * @param {number} to
   */
  async #follow(overlay, feed, to) {
    const { player } = this.#sports;
    const { video, signal } = overlay;
    let frameAt = -Infinity;
    let moved = { time: 0, at: 0 };
    const reach = (/** @type {number} */ time) => {
      feed.advance(Math.min(time, to));
      const hasCaughtUp = player.live && time >= (player.mediaTime ?? Infinity);
      if ((time >= to || hasCaughtUp || video.ended) && !signal.aborted) this.#show(null, null);
    };
    overlay.onFrames((captured, shownAt) => {
      frameAt = shownAt;
      reach(captured);
    });
    while (!signal.aborted) {
      const time = overlay.captureTime();
      const at = performance.now();
      if (time !== moved.time) moved = { time, at };
      // A hidden tab shows no frames.
      if (at - frameAt > 5 * WATCH_MS) reach(time);
      const patienceMs = overlay.failure ? 5 * WATCH_MS : STUCK_MS;
      if (!signal.aborted && at - moved.at >= patienceMs) {
        this.#show(null, null);
        this.#sports.notify('no-replay', overlay.failure ?? new Error('its video has stopped'));
      }
      await pause(WATCH_MS, signal);
    }
  }
}
