// Follows the capture time on screen, from which come the latency, the viewer's position and the events' timing.

/** @import { Engine, PlayerParts } from './types.js' */

/** After a static screen's last frame, events go on by the clock, this much later. */
const STILL_VIDEO_MS = 2000;

export class Playhead {
  /** WebKit without compositing has `requestVideoFrameCallback`, but never calls back. */
  getsFrameCallbacks = false;
  /**
   * The capture time in the last frame callback.
   * @type {number | null}
   */
  #frameTime = null;
  /**
   * Those of the live frames since the last measurement.
   * @type {number[]}
   */
  #latencies = [];
  #parts;

  /** @param {Pick<PlayerParts, 'video' | 'status' | 'state' | 'timeshift' | 'feed'>} parts */
  constructor(parts) {
    this.#parts = parts;
  }

  /**
   * The capture time on screen. While no frame callbacks come, the engine knows it.
   * @param {Engine | null} engine null unless it has played
   */
  mediaTime(engine) {
    const hasFrames = !document.hidden && this.#parts.video.videoWidth > 0 && this.getsFrameCallbacks;
    if (hasFrames) return this.#frameTime;
    return engine?.captureTime(null) ?? this.#frameTime;
  }

  /**
   * @param {Engine} engine
   * @param {number | null} captured the frame's capture time
   * @param {number} shownAt a `performance.now()`
   */
  noteFrame(engine, captured, shownAt) {
    this.#frameTime = captured;
    if (captured !== null && isLiveEngine(engine)) this.#latencies.push(this.#parts.status.time(shownAt) - captured);
  }

  /**
   * Makes a capture time the viewer's position, if the engine plays a recording or the past.
   * @param {Engine} engine
   * @param {number | null | undefined} captured
   */
  notePosition(engine, captured) {
    if (captured && !isLiveEngine(engine)) this.#parts.timeshift.position = captured;
  }

  /**
   * Fires the events at the engine's start, since its first frame may come before its seek has ended.
   * @param {Engine} engine
   */
  noteStart(engine) {
    // WebRTC does not seek.
    if (engine.name === 'webrtc') return;
    const start = engine.captureTime(null);
    if (start) this.#parts.feed.advance(start);
  }

  /**
   * Returns the live latency since the last call, and does what frame callbacks have left undone.
   * @param {Engine} engine
   * @param {boolean} hasPlayed
   */
  measure(engine, hasPlayed) {
    const { video, state, timeshift } = this.#parts;
    const latencies = this.#latencies;
    this.#latencies = [];
    const mediaTime = this.mediaTime(hasPlayed ? engine : null);
    const latency = timeshift.isLive ? (medianOf(latencies) ?? this.#latencyWithoutFrames(mediaTime)) : null;

    if (timeshift.isLive && hasPlayed && isLiveEngine(engine)) {
      timeshift.liveFrameAt = mediaTime && state.name !== 'paused' ? mediaTime : Infinity;
    }
    if (!video.ended && !isLiveEngine(engine)) this.notePosition(engine, engine.captureTime(null));
    if (state.name === 'playing' && latencies.length === 0 && !video.seeking) this.#advanceEvents(engine, mediaTime);
    return latency;
  }

  noteEngineClosed() {
    this.#latencies = [];
  }

  /** The screen is empty. */
  clear() {
    this.#frameTime = null;
  }

  /** @param {number | null} mediaTime */
  #latencyWithoutFrames(mediaTime) {
    const { state, status } = this.#parts;
    const hasMovedOn = state.name === 'playing' && mediaTime !== this.#frameTime;
    return mediaTime && hasMovedOn ? status.time() - mediaTime : null;
  }

  /**
   * By WebRTC, a stream with a static screen or without video has no time but the clock's.
   * @param {Engine} engine
   * @param {number | null} mediaTime
   */
  #advanceEvents(engine, mediaTime) {
    const { status, feed } = this.#parts;
    const byClock = status.time() - (status.targetMs ?? 0) - (mediaTime ? STILL_VIDEO_MS : 0);
    feed.advance(Math.max(mediaTime ?? 0, engine.name === 'webrtc' ? byClock : 0));
  }
}

/**
 * Only the engine of a recording or the past can seek.
 * @param {Engine} engine
 */
const isLiveEngine = (engine) => !engine.seek;

/** @param {number[]} values */
const medianOf = (values) => values.sort((a, b) => a - b).at(Math.floor(values.length / 2));
