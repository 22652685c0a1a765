// Polls what the node states about a stream: its owner's clock, its target latency, and the other nodes.
import { DENIED, NodeError, hasStatus, json, withQuery } from './request.js';
import { firstOf, pause } from './waiting.js';

/** @import { Route } from './route.js' */
/** @import { Servers } from './servers.js' */
/** @import { Token } from './token.js' */
/** @import { Offer, PageStatus, PlayerOptions } from './types.js' */

/** The interval doubles from the first to the second: early samples suffer from the player's start. */
const POLL_FIRST_MS = 500;
const POLL_MAX_MS = 60_000;
const POLL_REWOUND_MS = 10_000;
/** What a sample loses in accuracy per millisecond of age. */
const CLOCK_DRIFT = 100e-6;
/** Samples that differ by more than this and their round trips are from different clocks. */
const CLOCK_TOLERANCE_MS = 10;
const SLEEP_MS = 500;

export class StreamStatus {
  /**
   * The owner's clock less `performance.now()`; null until the node has answered.
   * @type {number | null}
   */
  offsetMs = null;
  /** How far this device's clock is behind the owner's. */
  deviceErrorMs = 0;
  /** How long the last answer took. */
  roundTripMs = Infinity;
  hasVideo = false;
  hasAds = false;
  wantsStandby = false;
  /**
   * Those of the audio tracks, the default first.
   * @type {string[]}
   */
  languages = [];
  /** @type {Pick<PageStatus, 'angles' | 'captions'>} */
  sports = {};
  /**
   * When the running recording began.
   * @type {number | null}
   */
  recordedFrom = null;
  /** @type {string | null} */
  slate = null;
  /**
   * What the viewer is offered from the `performance.now()` `from` on, when a preview is over.
   * @type {(Offer & {from: number}) | null}
   */
  offer = null;
  /** Whether the viewer has gone back. Then only the status tells that the stream has ended or begun again. */
  isRewound = false;
  /** Asks the node now. */
  poll = async () => {};
  /** @type {number | null} */
  #nodeTargetMs = null;
  #best = { errorMs: Infinity, at: 0 };
  #timeOrigin = Date.now() - performance.now();
  #wake = new AbortController();
  #intervalMs = POLL_FIRST_MS;
  #options;
  #token;

  /**
   * @param {PlayerOptions} options
   * @param {Token} token
   */
  constructor(options, token) {
    this.#options = options;
    this.#token = token;
    token.addEventListener('fresh', () => this.refresh());
    /** Resolves after the first poll, successful or not. */
    this.ready = Promise.resolve();
  }

  /** The target latency; null for the lowest possible. */
  get targetMs() {
    return (this.#options.targetLatency ?? this.#nodeTargetMs) || null;
  }

  /**
   * The owner's clock at a `performance.now()`; this device's until the node has answered.
   * @param {number} at
   */
  time(at = performance.now()) {
    return at + (this.offsetMs ?? Date.now() - performance.now());
  }

  /**
   * Whether the viewer must pay to go on, now or within `marginMs`.
   * @param {number} marginMs
   */
  isLocked(marginMs = 0) {
    return this.offer !== null && this.offer.from <= performance.now() + marginMs;
  }

  /** `performance.now()` may stand still while the device sleeps. */
  checkForSleep() {
    const before = this.#timeOrigin;
    const now = Date.now() - performance.now();
    this.#timeOrigin = now;
    if (Math.abs(now - before) > SLEEP_MS) this.refresh();
  }

  /** Polls soon and often, as after a change of node. */
  refresh() {
    this.#intervalMs = POLL_FIRST_MS;
    this.#wake.abort();
  }

  /**
   * Polls until `signal` aborts.
   * @param {{stream: string, route: Route, servers: Servers, report: () => string | null, onAnswer?: () => void}} player
   *   `report` gives the CMCD to send with each poll, and at the end
   * @param {AbortSignal} signal
   */
  async follow({ stream, route, servers, report, onAnswer }, signal) {
    let listedAt = 0;
    let listedBy = '';
    signal.addEventListener('abort', () => {
      const last = this.offsetMs === null ? null : report();
      if (last)
        navigator.sendBeacon(withQuery(`${route.server.url}/cmcd/${stream}`, { token: this.#token.value }), last);
    });
    this.poll = async () => {
      const { url } = route.server;
      const sentAt = performance.now();
      const nodes = url !== listedBy || sentAt - listedAt > POLL_MAX_MS / 2 ? 'best' : null;
      try {
        const query = { token: this.#token.value, nodes, CMCD: report() };
        const status = /** @type {PageStatus} */ (await json(withQuery(`${url}/play/${stream}/-/status`, query)));
        this.roundTripMs = performance.now() - sentAt;
        this.#sample(Date.parse(status.time), sentAt, performance.now());
        this.#nodeTargetMs = status.target_latency_ms ?? null;
        this.hasVideo = status.has_video;
        this.hasAds = status.has_ads;
        this.slate = status.slate ?? null;
        this.sports = status;
        this.wantsStandby = status.standby ?? false;
        this.languages = status.languages ?? [];
        this.recordedFrom = Date.parse(status.recorded_from ?? '') || null;
        if (!status.preview) this.#token.noteLifetime(query.token, status.access_left_ms);
        // A stateless webhook grants a whole preview at each request, so the earliest end counts.
        const from = Math.min(this.offer?.from ?? Infinity, performance.now() + (status.preview?.left_ms ?? 0));
        this.offer = status.preview ? { ...status.preview, from } : null;
        if (!signal.aborted) onAnswer?.();
        if (status.nodes) {
          servers.merge(status.nodes, url);
          listedAt = sentAt;
          listedBy = url;
        }
      } catch (error) {
        if (error instanceof NodeError && error.members.offer) this.offer = { ...error.members.offer, from: 0 };
        // The engine reports an unreachable node or a refusal. Nodes limit refusals per address.
        if (hasStatus(error, 404, ...DENIED)) this.#intervalMs = POLL_MAX_MS;
      }
    };
    this.ready = this.poll();
    await this.ready;
    while (!signal.aborted) {
      this.#wake = new AbortController();
      await pause(this.#intervalMs, firstOf([signal, this.#wake.signal]));
      this.#intervalMs = Math.min(this.#intervalMs * 2, this.isRewound ? POLL_REWOUND_MS : POLL_MAX_MS);
      if (!signal.aborted) await this.poll();
    }
  }

  /**
   * Keeps the most accurate sample of the clock.
   * @param {number} time
   * @param {number} sentAt
   * @param {number} at
   */
  #sample(time, sentAt, at) {
    if (!Number.isFinite(time)) return;
    const errorMs = (at - sentAt) / 2;
    const offsetMs = time - (at - errorMs);
    const knownErrorMs = this.#best.errorMs + (at - this.#best.at) * CLOCK_DRIFT;
    const hasJumped = Math.abs(offsetMs - (this.offsetMs ?? offsetMs)) > errorMs + knownErrorMs + CLOCK_TOLERANCE_MS;
    if (errorMs > knownErrorMs && !hasJumped) return;
    this.offsetMs = offsetMs;
    this.deviceErrorMs = this.time() - Date.now();
    this.#best = { errorMs, at };
  }
}
