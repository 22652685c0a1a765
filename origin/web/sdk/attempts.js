// Decides what follows a failed attempt to play: another protocol, another node, a wait, or the end.
import { PlayerError, REFUSALS, explain } from './errors.js';
import { HttpEngine } from './http.js';
import { NativeEngine } from './native.js';
import { DENIED, UNAVAILABLE, awaitsOwnSlot, hasStatus, messageOf, retryDelay } from './request.js';
import { PROBE_MS, lives } from './servers.js';
import { backOff } from './waiting.js';
import { WebRtcEngine } from './webrtc.js';

/** @import { Route } from './route.js' */
/** @import { Server } from './servers.js' */
/** @import { PlayerOptions } from './types.js' */

/** Failures of a protocol that another may not have. */
const PROTOCOL_FAILURES = ['unsupported', 'media-unreachable', 'overloaded', 'bad-address'];
const FINAL_FAILURES = ['bad-address', 'kicked', 'no-licence', ...REFUSALS];
/** Nothing else can play a recording. */
const FINAL_FOR_RECORDINGS = [...FINAL_FAILURES, 'no-recording', 'unsupported'];
/** Poll interval while a stream is not live. */
const NOT_LIVE_RETRY_MS = 1000;
/** Waits for a full node before another protocol is tried: a crowd that joins at once fills it for only seconds. */
const OVERLOAD_WAITS = 2;

/**
 * @typedef {object} Attempt
 * @property {unknown} error null if the engine merely needs a new start
 * @property {Server} server
 * @property {boolean} hasPlayed
 *
 * @typedef {{error: PlayerError | null, delayMs: number}} Decision
 */

export class Attempts {
  /** Whether the stream was not live at the last attempt. */
  isWaiting = false;
  #route;
  #engines;
  #index = 0;
  #failures = 0;
  #overloadWaits = 0;
  #hasEverPlayed = false;
  /**
   * Why the preferred protocol failed.
   * @type {PlayerError | null}
   */
  #firstError = null;

  /**
   * @param {PlayerOptions['protocol']} protocol
   * @param {HTMLVideoElement} video
   * @param {Route} route
   */
  constructor(protocol, video, route) {
    const wanted = [
      ...(protocol === 'http' ? [] : [WebRtcEngine]),
      ...(protocol === 'webrtc' ? [] : [HttpEngine, NativeEngine]),
    ];
    this.#engines = wanted.filter((one) => one.isSupported(video));
    this.#route = route;
  }

  /** The class of the engine to try. */
  get engine() {
    return this.#engines.at(this.#index);
  }

  get hasFallback() {
    return this.#index + 1 < this.#engines.length;
  }

  /**
   * Decides what follows an attempt to play live.
   * @param {Attempt} attempt
   * @returns {Promise<Decision>}
   */
  async after({ error: cause, server, hasPlayed }) {
    const wasWaiting = this.isWaiting;
    this.isWaiting = false;
    this.#hasEverPlayed ||= hasPlayed;
    this.#route.avoidsRedirects = !hasPlayed && hasStatus(cause, 0);
    this.#failures = hasPlayed ? 0 : this.#failures + 1;
    if (hasPlayed) {
      this.#overloadWaits = 0;
      if (this.#firstError?.code === 'overloaded') this.#index = 0;
    }
    // The first retry is immediate; later ones back off, to spare full or draining nodes.
    const again = { error: null, delayMs: this.#failures > 1 ? backOff(this.#failures - 2) : 0 };
    const hasMoved = this.#route.server !== server;
    if (!cause || hasMoved) return again;
    const error = explain(cause);
    if (error.code === 'not-live' || error.code === 'stream-ended') {
      this.isWaiting = true;
      this.#failures = 0;
      return { error, delayMs: wasWaiting ? NOT_LIVE_RETRY_MS * (1 + Math.random()) : 0 };
    }
    // A new start gets a new pass and new renditions. If it fails too, its error names the lasting cause.
    if (hasPlayed && error.code !== 'kicked' && error.code !== 'unsupported') return again;
    const later = { error, delayMs: retryDelay(this.#failures - 1, cause) };
    if (hasStatus(cause, ...DENIED) && this.#hasEverPlayed && awaitsOwnSlot(cause, this.#failures))
      return { ...later, error: null };
    if (await this.#moveToOtherNode(cause, error, server)) return again;
    if (error.code === 'overloaded' && this.#overloadWaits < OVERLOAD_WAITS) {
      this.#overloadWaits += 1;
      return later;
    }
    if (await this.#isProtocolFailure(error, server)) return this.#nextProtocol(error, later);
    error.fatal = FINAL_FAILURES.includes(error.code);
    return later;
  }

  /**
   * The same for an attempt to play an archive, which leaves the choice of the live protocol alone.
   * @param {Pick<Attempt, 'error' | 'hasPlayed'>} attempt
   * @returns {Decision}
   */
  afterArchive({ error: cause, hasPlayed }) {
    this.#failures = hasPlayed ? 0 : this.#failures + 1;
    // A new start gets a new pass. If it fails too, its error names the lasting cause.
    if (hasPlayed) return { error: null, delayMs: hasStatus(cause, ...DENIED) ? 0 : backOff(1) };
    const delayMs = retryDelay(this.#failures - 1, cause);
    if (this.#hasEverPlayed && awaitsOwnSlot(cause, this.#failures)) return { error: null, delayMs };
    const error = hasStatus(cause, 404, 500) ? new PlayerError('no-recording', messageOf(cause)) : explain(cause);
    error.fatal = FINAL_FOR_RECORDINGS.includes(error.code);
    return { error, delayMs };
  }

  /** Notes an attempt that the viewer has ended, by seeking or by choosing a language. */
  afterChoice() {
    this.#failures = 0;
    this.#hasEverPlayed = true;
    this.isWaiting = false;
  }

  /** Notes that the node can be reached again. What failed meanwhile is no reason to wait. */
  afterOutage() {
    this.#failures = 0;
  }

  /**
   * Moves to another node if that may help, and returns whether it has. After all nodes, the next protocol comes first.
   * @param {unknown} cause
   * @param {PlayerError} error
   * @param {Server} server
   */
  async #moveToOtherNode(cause, error, server) {
    const route = this.#route;
    const isNodeFailure = hasStatus(cause, ...UNAVAILABLE) || (error.code === 'media-unreachable' && !this.hasFallback);
    const hasTriedAllNodes = this.#failures > route.otherServers().length + 1;
    if (!route.several || !isNodeFailure || (this.hasFallback && hasTriedAllNodes)) return false;
    // A node that has answered with an error is up, so a probe alone would choose it again.
    const unwanted = hasStatus(cause, 0) ? null : server;
    const found = await route.findServer(unwanted);
    return found !== server;
  }

  /**
   * @param {PlayerError} error
   * @param {Server} server
   */
  async #isProtocolFailure({ code }, server) {
    if (code === 'overloaded' && this.engine !== WebRtcEngine) return false;
    if (PROTOCOL_FAILURES.includes(code)) return true;
    // A CDN without the WHEP path fails the CORS preflight, which looks like a network error.
    return (
      code === 'unreachable' &&
      this.engine === WebRtcEngine &&
      this.hasFallback &&
      !this.#hasEverPlayed &&
      lives(server, 4 * PROBE_MS)
    );
  }

  /**
   * @param {PlayerError} error
   * @param {Decision} later
   * @returns {Decision}
   */
  #nextProtocol(error, later) {
    if (this.#index === 0) this.#firstError = error;
    if (this.hasFallback) {
      this.#index += 1;
      return { error: null, delayMs: 0 };
    }
    this.#index = 0;
    const reported = error.code === 'bad-address' ? error : (this.#firstError ?? error);
    reported.fatal = reported.code === 'bad-address' && !this.#hasEverPlayed;
    return { ...later, error: reported };
  }
}
