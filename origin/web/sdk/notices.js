// Tells the page, once in a run, of problems that do not interrupt playback: a slow connection and a wrong clock.
import { PlayerError } from './errors.js';
import { Lateness } from './lateness.js';

/** @import { PlaybackState } from './playback-state.js' */
/** @import { StreamStatus } from './status.js' */
/** @import { Emit } from './types.js' */

/** Devices with a larger error of their clock get a notice. */
const WRONG_CLOCK_MS = 300_000;

export class Notices {
  #lateness = new Lateness();
  /** @type {Set<PlayerError['code']>} */
  #given = new Set();
  #status;
  #state;
  #emit;

  /**
   * @param {StreamStatus} status
   * @param {PlaybackState} state
   * @param {Emit} emit
   */
  constructor(status, state, emit) {
    this.#status = status;
    this.#state = state;
    this.#emit = emit;
  }

  noteStall() {
    this.#lateness.noteStall(performance.now());
  }

  noteEngineClosed() {
    this.#lateness.restart();
  }

  /** Lets the next run give each notice again. */
  reset() {
    this.#given.clear();
  }

  /**
   * Gives the notices that a measurement of a live stream calls for.
   * @param {number} at
   * @param {number | null} ageMs how long ago the frame on screen was captured; null if unknown
   * @param {boolean} [keyframesOnly]
   */
  check(at, ageMs, keyframesOnly) {
    const { offsetMs, targetMs, deviceErrorMs } = this.#status;
    const isAgeKnown = ageMs !== null && offsetMs !== null;
    this.#lateness.noteFrame(at, this.#state.name, isAgeKnown ? ageMs - (targetMs ?? 0) : null);
    if (this.#lateness.isSlow(at) || keyframesOnly) this.#give('slow-connection');
    if (this.#state.name === 'playing' && Math.abs(deviceErrorMs) > WRONG_CLOCK_MS) this.#give('wrong-clock');
  }

  /** @param {PlayerError['code']} code */
  #give(code) {
    if (this.#given.has(code)) return;
    this.#given.add(code);
    this.#emit('error', new PlayerError(code));
  }
}
