// Runs one engine at a time on the video element, and turns what the two do into the player's state.
import { PlayerError } from './errors.js';
import { Playhead } from './playhead.js';
import { SystemPause } from './system-pause.js';
import { aborted, firstOf, pause } from './waiting.js';

/** @import { Outage } from './outage.js' */
/** @import { Route } from './route.js' */
/** @import { Engine, Measurement, MediaStats, PlayerParts } from './types.js' */

/**
 * @typedef {object} PlaybackOwner
 * @property {() => boolean} isRunning
 * @property {(captured: number, shownAt: number) => void} onFrame
 * @property {(latency: number | null) => void} onLatency null when the engine is closed
 * @property {() => void} onMeasured
 * @property {() => void} onResize
 * @property {() => void} onEnded
 * @property {() => void} onPageHide
 *
 * @typedef {object} Link to the node
 * @property {Route} route
 * @property {Outage} outage
 * @property {() => void} onCutOff nothing plays during an outage
 */

const MEASURE_MS = 500;
/** A request that waits longer may be lost, at a start or while a recording still plays from its buffer. */
const SILENCE_MS = 2500;
const AFTER_OUTAGE_MS = 3000;
const FULLSCREEN_EXIT_MS = 700;

export class Playback {
  /** @type {Engine | null} */
  engine = null;
  /** Whether the current engine has played. */
  hasPlayed = false;
  /** Whether the viewer has paused a recording or the past, which stay loaded. */
  staysPaused = false;
  /**
   * The engine's last measurement.
   * @type {MediaStats}
   */
  stats = {};
  /**
   * Aborted once the engine is to be replaced.
   * @type {AbortSignal | null}
   */
  #replaced = null;
  #cutOffAt = -Infinity;
  #playhead;
  #systemPause = new SystemPause(() => this.resume());
  #parts;
  #owner;

  /**
   * @param {PlayerParts} parts
   * @param {PlaybackOwner} owner
   */
  constructor(parts, owner) {
    this.#parts = parts;
    this.#owner = owner;
    this.#playhead = new Playhead(parts);
  }

  get mediaTime() {
    return this.#playhead.mediaTime(this.hasPlayed ? this.engine : null);
  }

  /**
   * Runs an engine until it ends or `signal` aborts, and returns its error or null. The caller then closes it.
   * @param {Engine} engine
   * @param {Link} link
   * @param {AbortSignal} signal
   */
  async runEngine(engine, link, signal) {
    const finished = new AbortController();
    const until = firstOf([signal, finished.signal]);
    this.engine = engine;
    this.#replaced = signal;
    try {
      await Promise.race([engine.play(until), this.#keepMeasuring(engine, link, until), aborted(until)]);
      return null;
    } catch (error) {
      return error;
    } finally {
      finished.abort();
    }
  }

  closeEngine() {
    this.engine?.close();
    this.engine = null;
    this.hasPlayed = false;
    this.stats = {};
    this.#playhead.noteEngineClosed();
    this.#parts.notices.noteEngineClosed();
    this.#owner.onLatency(null);
  }

  /** Removes the held frame, and the events' state. */
  clearScreen() {
    this.#parts.hold.drop();
    this.#parts.feed.clear();
    this.#playhead.clear();
  }

  /** Pauses a recording or the past. */
  pause() {
    this.staysPaused = true;
    this.#systemPause.clear();
    this.#parts.video.pause();
    this.#parts.state.set('paused');
  }

  /** Plays the element; muted if the browser blocks autoplay with audio. Phones that save power block that too. */
  async resume() {
    const { video, state } = this.#parts;
    try {
      await video.play();
    } catch (error) {
      // `play()` also rejects when the video is paused or its source changes meanwhile.
      const isBlocked = error instanceof DOMException && error.name === 'NotAllowedError';
      if (!isBlocked || !this.#owner.isRunning()) return;
      if (video.muted) {
        state.fail('paused', new PlayerError('autoplay-blocked'));
        return;
      }
      video.muted = true;
      await this.resume();
    }
  }

  /**
   * Follows the element's frames and events until `signal` aborts.
   * @param {AbortSignal} signal
   */
  watchElement(signal) {
    const { video } = this.#parts;
    /** @type {VideoFrameRequestCallback} */
    const onFrame = (_, frame) => {
      if (signal.aborted) return;
      video.requestVideoFrameCallback(onFrame);
      this.#onFrame(frame);
    };
    const onPlay = () => {
      this.staysPaused = false;
      this.#systemPause.clear();
    };
    this.#systemPause.watch(signal);
    video.requestVideoFrameCallback?.(onFrame);
    video.addEventListener('resize', () => this.#owner.onResize(), { signal });
    video.addEventListener('waiting', () => this.#onWaiting(), { signal });
    video.addEventListener('pause', () => this.#onPause(), { signal });
    video.addEventListener('play', onPlay, { signal });
    video.addEventListener('ended', () => this.#owner.onEnded(), { signal });
    video.addEventListener('webkitendfullscreen', () => this.#afterBareFullscreen(signal), { signal });
    window.addEventListener('pagehide', () => this.#owner.onPageHide(), { signal });
  }

  /**
   * An iPhone pauses a video that leaves its full screen, and ignores `play()` until the animation is over.
   * @param {AbortSignal} signal
   */
  async #afterBareFullscreen(signal) {
    this.resume();
    await pause(FULLSCREEN_EXIT_MS, signal);
    if (!signal.aborted && this.#systemPause.isOn) this.resume();
  }

  /** @param {VideoFrameCallbackMetadata} frame */
  #onFrame(frame) {
    const { video, feed, hold } = this.#parts;
    const { engine } = this;
    this.#playhead.getsFrameCallbacks = true;
    const captured = engine?.captureTime(frame);
    if (!engine || captured === undefined) return;

    this.#playhead.noteFrame(engine, captured, frame.expectedDisplayTime);
    // After a seek, the engine that is being replaced still shows the old position.
    if (!this.#replaced?.aborted) this.#playhead.notePosition(engine, captured);
    if (captured && !video.seeking) {
      feed.advance(captured);
      this.#owner.onFrame(captured, frame.expectedDisplayTime);
    }
    // The first frame's callback may fire just before the element shows it.
    if (video.readyState >= video.HAVE_CURRENT_DATA) hold.drop();
    if (!video.paused) this.#onPlaying();
  }

  #onPlaying() {
    const { status, reports, state } = this.#parts;
    if (!this.hasPlayed) {
      // After an outage the stream may have another recording, or other languages.
      status.refresh();
      if (this.engine) this.#playhead.noteStart(this.engine);
    }
    this.hasPlayed = true;
    reports.tally.notePlaying();
    state.recover('playing');
  }

  #onWaiting() {
    const { video, state, reports, notices } = this.#parts;
    if (state.name !== 'playing' || video.seeking || video.srcObject) return;
    reports.tally.noteStandstill('stalls');
    notices.noteStall();
  }

  /** Media keys pause the video, and so may another app, or leaving picture-in-picture or full screen. */
  #onPause() {
    const { video, timeshift, state } = this.#parts;
    if (!video.paused || video.ended) return;
    if (!this.staysPaused) this.#systemPause.notePause();
    if (!this.hasPlayed) return;
    this.staysPaused = !timeshift.isLive;
    state.set('paused');
  }

  /**
   * @param {Engine} engine
   * @param {Link} link
   * @param {AbortSignal} signal
   */
  async #keepMeasuring(engine, link, signal) {
    await pause(MEASURE_MS, signal);
    while (!signal.aborted) {
      await this.#measure(engine, link);
      await pause(MEASURE_MS, signal);
    }
  }

  /**
   * Throws if the engine must end.
   * @param {Engine} engine
   * @param {Link} link
   */
  async #measure(engine, link) {
    const { status, state, timeshift, paywall, notices } = this.#parts;
    const now = performance.now();
    status.checkForSleep();
    if (!timeshift.isRecorded) paywall.throwIfPreviewIsOver();
    const latency = this.#playhead.measure(engine, this.hasPlayed);
    const measurement = await engine.measure(latency);
    // The stream counts as interrupted only if its node still answers.
    if (measurement.state === 'away' && !['away', 'paused'].includes(state.name)) await link.outage.check();
    const isStuck = timeshift.isLive
      ? state.name === 'connecting' && link.route.silenceMs > SILENCE_MS
      : measurement.state === 'buffering' || link.route.silenceMs > SILENCE_MS;
    if (isStuck) link.outage.suspect();
    if (engine !== this.engine) return;

    this.#takeMeasurement(engine, measurement, link);
    if (latency !== null) this.#owner.onLatency(latency);
    if (timeshift.isLive) notices.check(now, this.#frameAge(latency), this.stats.keyframesOnly);
    this.#owner.onMeasured();
  }

  /**
   * @param {Engine} engine
   * @param {Measurement} measurement
   * @param {Link} link
   */
  #takeMeasurement(engine, { stats, state: measured }, { outage, onCutOff }) {
    const { video, hold, state } = this.#parts;
    // WebRTC reports 'playing' until it has been silent for seconds.
    const isCutOff = outage.isOn && engine.name === 'webrtc' && stats.received === this.stats.received;
    this.stats = stats;
    if (measured === 'playing' && !isCutOff) {
      if (video.paused) return;
      if (video.videoWidth === 0 || !this.#playhead.getsFrameCallbacks) hold.drop();
      this.#onPlaying();
    } else if (state.name !== 'paused') {
      // Just after an outage, the silence is still not the publisher's.
      const isOutdated = measured === 'away' && performance.now() - this.#cutOffAt < AFTER_OUTAGE_MS;
      if (outage.isOn) {
        this.#cutOffAt = performance.now();
        onCutOff();
      } else if (measured && !isOutdated) {
        state.set(measured);
      }
    }
  }

  /**
   * How long ago the frame on screen was captured; null if unknown, and with the browser's own HLS.
   * @param {number | null} latency
   */
  #frameAge(latency) {
    const { state, status } = this.#parts;
    if (this.engine?.name === 'native') return null;
    if (latency !== null) return latency;
    // A video that buffers shows no new frame to measure, but the one on screen grows older.
    const { mediaTime } = this;
    return state.name === 'buffering' && mediaTime ? status.time() - mediaTime : null;
  }
}
