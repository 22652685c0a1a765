// Keeps another camera at the capture time of the player's own video.
import { rangesOf } from './buffer.js';
import { pause } from './waiting.js';

/** @import { Overlay } from './overlay.js' */
/** @import { Sports } from './sports.js' */

/** A seek aims this far ahead, and then waits for the player. */
const LEAD_MS = 120;
/** A camera is shown once it is this close. */
const IN_STEP_MS = 25;
const TOLERANCE_MS = 10;
/** Further off than this, it starts anew. */
const LOST_MS = 1000;
/** An error is made up for within this time. */
const CATCH_UP_MS = { unseen: 80, shown: 400 };
/** With less than this buffered ahead, the camera's parts come too late for the player's latency. */
const MARGIN_MS = 100;
const LATENCY_STEP_MS = 200;
/** WebRTC can wait no longer. */
const LATENCY_MAX_MS = 2800;

/**
 * False too while the offset is unknown, and so NaN.
 * @param {number} offsetMs
 * @param {number} limitMs
 */
const isWithin = (offsetMs, limitMs) => Math.abs(offsetMs) < limitMs;

export class Pacer {
  #sports;
  #overlay;
  #isStill;
  /** How far the camera's last frames were behind its playhead. */
  #lagMs = 0;
  #buffered = { end: 0, raisedAt: performance.now() };

  /**
   * @param {Sports} sports
   * @param {Overlay} overlay
   * @param {boolean} isStill whether the player is paused
   */
  constructor(sports, overlay, isStill) {
    this.#isStill = isStill;
    this.#sports = sports;
    this.#overlay = overlay;
    overlay.onFrames((captured, shownAt) => {
      const lagMs = overlay.captureTime() + (shownAt - performance.now()) - captured;
      if (!overlay.video.paused && Math.abs(lagMs) < MARGIN_MS) this.#lagMs += (lagMs - this.#lagMs) / 8;
    });
    const timer = setInterval(() => this.#makeRoom(), 50);
    overlay.signal.addEventListener('abort', () => clearInterval(timer));
  }

  startTime() {
    return this.#isStill ? (this.#sports.player.mediaTime ?? 0) + TOLERANCE_MS : this.#sports.shownAt() + LEAD_MS;
  }

  get #behindMs() {
    return this.#sports.shownAt() - this.#overlay.captureTime() + this.#lagMs;
  }

  /** Plays it unseen until it is in step. */
  async start() {
    if (this.#isStill) return;
    const { video, signal } = this.#overlay;
    await pause(-this.#behindMs - TOLERANCE_MS, signal);
    signal.throwIfAborted();
    await video.play();
    while (!isWithin(this.#behindMs, IN_STEP_MS)) {
      signal.throwIfAborted();
      if (this.#overlay.failure) throw this.#overlay.failure;
      video.playbackRate = Math.max(0.25, Math.min(1 + this.#behindMs / CATCH_UP_MS.unseen, 4));
      await pause(10, signal);
    }
    signal.throwIfAborted();
  }

  /** Resolves when the overlay is closed, or one of the two has jumped or stopped. */
  async keepInStep() {
    const { video, signal } = this.#overlay;
    while (!signal.aborted) {
      // While the first stream is interrupted, this one goes on.
      const isAlone = this.#sports.player.live && this.#sports.standsStill;
      const behindMs = isAlone || Math.abs(this.#behindMs) < TOLERANCE_MS ? 0 : this.#behindMs;
      if (!isWithin(behindMs, LOST_MS)) return;
      const rate = Math.max(0.1, Math.min(1 + behindMs / CATCH_UP_MS.shown, 2));
      if (rate !== video.playbackRate) video.playbackRate = rate;
      await pause(50, signal);
    }
  }

  /** Raises the player's latency, if the camera's parts arrive steadily but too late. */
  #makeRoom() {
    const { player, shared } = this.#sports;
    const { video } = this.#overlay;
    const now = performance.now();
    const before = this.#buffered.end;
    const end = rangesOf(video).at(-1)?.end ?? 0;
    this.#buffered.end = end;
    if (end === before || !player.live || this.#sports.standsStill || now - this.#buffered.raisedAt < LOST_MS) return;
    const aheadMs = (before - video.currentTime) * 1000 - this.#behindMs;
    const latency = player.latency ?? 0;
    const target = shared.status.targetMs ?? 0;
    // Until the playhead is placed, nothing counts as buffered ahead.
    if (aheadMs >= MARGIN_MS || latency < target - MARGIN_MS || latency + LATENCY_STEP_MS > LATENCY_MAX_MS) return;
    shared.options.targetLatency = latency + LATENCY_STEP_MS;
    this.#buffered.raisedAt = now;
  }
}
