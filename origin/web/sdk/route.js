// Watches a player's node, and fails over to another when it dies.
import { UNAVAILABLE, hasStatus, request } from './request.js';
import { NO_REDIRECT, PROBE_MS, lives, readiness } from './servers.js';
import { aborted, backOff, firstOf, pause } from './waiting.js';

/** @import { Server, Servers } from './servers.js' */

const TICK_MS = 50;
/**
 * A node that is silent for this long is probed. It equals three default LL-HLS parts or twelve
 * WebRTC frames; with the probe's timeout, a dead node is detected within a second.
 */
const SILENCE_MS = 400;
/** The same while audio arrives by WebRTC, every 20 ms. */
const STEADY_SILENCE_MS = 150;
/** The same, if a probe of that node from this page has just failed. */
const SUSPECT_SILENCE_MS = 150;
/** A reachable node with nothing to send, as when the publisher is away, is probed less often. */
const SILENCE_MAX_MS = 2000;
const PROBE_MAX_MS = 4000;
/** Head start of each node over the next when all are probed. */
const STAGGER_MS = 100;
/** How long a node that failed or was full is avoided. */
const AVOID_MS = 10_000;

/** One player's current node. */
export class Route {
  /** Number of node switches. */
  moves = 0;
  /**
   * The last switch. `inOrder` is true if the old node was draining and still serving.
   * @type {{from: Server, at: number, inOrder: boolean} | null}
   */
  moved = null;
  /** True if no node answered in the last round of probes. */
  allDown = false;
  /** Set after a request without an answer, which may have been sent on to a node that the page cannot reach. */
  avoidsRedirects = false;
  /** When the node last answered an engine's request. */
  answeredAt = -Infinity;
  /**
   * Media that is not reported through `noteActivity`: `progress` changes while it arrives, and `onSilence` is called
   * when it has stopped although it `isSteady`.
   * @type {{progress: () => number | null, isSteady: () => boolean, onSilence: () => void} | null}
   */
  media = null;
  /** @type {number | null} */
  #progress = null;
  #servers;
  #server;
  #onChange;
  /** @type {number | null} */
  #timer = null;
  #lastActivity = 0;
  #silenceLimitMs = SILENCE_MS;
  #pending = 0;
  /** @type {Promise<Server | null> | null} */
  #search = null;
  #leaving = new AbortController();
  /** Ends the search, because the current node has answered. */
  #returned = new AbortController();

  /**
   * @param {Servers} servers
   * @param {() => void} onChange
   */
  constructor(servers, onChange = () => {}) {
    this.#servers = servers;
    [this.#server] = servers.list;
    this.#onChange = onChange;
  }

  get server() {
    return this.#server;
  }

  get several() {
    return this.#servers.several;
  }

  /** The query's `redirects` for a start. */
  get redirects() {
    return this.avoidsRedirects || this.#servers.isFixed ? NO_REDIRECT : null;
  }

  /** For how long a request has been pending without a sign of the node. */
  get silenceMs() {
    return this.#pending > 0 ? performance.now() - this.#lastActivity : 0;
  }

  /** Aborted when the player leaves the current node. */
  get leaving() {
    return this.#leaving.signal;
  }

  /** The other nodes, except those that failed recently. */
  otherServers() {
    const now = performance.now();
    return this.#servers.list.filter((one) => one !== this.#server && now - one.failedAt >= AVOID_MS);
  }

  /**
   * If the current node is draining, a ready node that is not in `tried`; otherwise null.
   * @param {Set<Server>} tried
   */
  async successor(tried) {
    const others = this.otherServers();
    if (others.length === 0 || (await readiness(this.#server)) !== 'draining') return null;
    if (others.every((server) => tried.has(server))) tried.clear();
    const candidates = others
      .filter((server) => !tried.has(server))
      .map(async (server, index) => {
        await pause(index * STAGGER_MS);
        if ((await readiness(server)) !== 'ok') throw new Error('not ready');
        return server;
      });
    return Promise.any(candidates).catch(() => null);
  }

  /**
   * Switches to `server`, from which the player already receives the stream.
   * @param {Server} server
   * @param {boolean} inOrder whether the old node is still serving
   */
  moveTo(server, inOrder = true) {
    this.#use(server, inOrder);
  }

  /**
   * Records an answer from `url`. If the request was sent on, the player stays with the node that took it.
   * @param {string} url
   */
  noteAnswer(url) {
    this.answeredAt = performance.now();
    this.#server = this.#servers.sentOnTo(url) ?? this.#server;
  }

  start() {
    this.noteActivity();
    this.#timer ??= setInterval(() => this.#checkSilence(), TICK_MS);
  }

  stop() {
    if (this.#timer !== null) clearInterval(this.#timer);
    this.#timer = null;
    this.allDown = false;
    this.media = null;
  }

  /** Records that the node has sent something. */
  noteActivity() {
    this.#lastActivity = performance.now();
    this.#silenceLimitMs = SILENCE_MS;
  }

  /** Records that the node answers again, which ends a search for another. */
  noteReturn() {
    this.#returned.abort();
    this.allDown = false;
    this.noteActivity();
  }

  /** Marks a request as pending until the returned function is called. */
  trackRequest() {
    if (this.#pending === 0) this.noteActivity();
    this.#pending += 1;
    let open = true;
    return () => {
      if (open) this.#pending -= 1;
      open = false;
    };
  }

  /** Looks for a node that answers, if the current one has been silent for too long. */
  #checkSilence() {
    if (!this.several || this.#search) return;
    const progress = this.media?.progress() ?? null;
    if (progress !== null && progress !== this.#progress) {
      this.noteActivity();
      if (this.media?.isSteady()) this.#silenceLimitMs = STEADY_SILENCE_MS;
    }
    this.#progress = progress;
    if (this.#pending === 0 && !this.media) return;
    const now = performance.now();
    const isSuspect = now - this.#server.failedAt < AVOID_MS;
    const allowedSilenceMs = isSuspect ? SUSPECT_SILENCE_MS : this.#silenceLimitMs;
    if (now - this.#lastActivity < allowedSilenceMs) return;
    const server = this.#server;
    const limitMs = this.#silenceLimitMs;
    if (limitMs === STEADY_SILENCE_MS) this.media?.onSilence();
    this.findServer().then((found) => {
      // The node is up and merely slow: wait longer next time.
      if (found === server) this.#silenceLimitMs = Math.min(limitMs * 2, SILENCE_MAX_MS);
    });
  }

  /**
   * Finds a node that answers and switches to it: the current one if it is up and not `unwanted`,
   * otherwise the next. Resolves with null if the player stops meanwhile.
   * @param {Server | null} unwanted
   */
  findServer(unwanted = null) {
    if (unwanted) unwanted.refusedAt = performance.now();
    this.#search ??= this.#findWithRetry(unwanted).finally(() => {
      this.#search = null;
    });
    return this.#search;
  }

  /** @param {Server | null} unwanted */
  async #findWithRetry(unwanted) {
    this.#returned = new AbortController();
    const returned = this.#returned.signal;
    const hasReturned = aborted(returned).then(() => null);
    for (let tries = 0; this.#timer !== null; tries += 1) {
      const before = this.#server;
      const timeoutMs = Math.min(PROBE_MS * 2 ** tries, PROBE_MAX_MS);
      const found = await Promise.race([hasReturned, this.#probeAll(timeoutMs, unwanted)]);
      if (this.#timer === null) return null;
      // The player has switched nodes meanwhile, or has its own back.
      if (this.#server !== before || returned.aborted) return this.#server;
      // Media has come back, so it was the viewer's link that failed.
      const hasRecovered = !unwanted && this.media && this.media.progress() !== this.#progress;
      if (found) {
        this.#use(hasRecovered ? before : found);
        return this.#server;
      }
      this.allDown = true;
      this.#onChange();
      await pause(backOff(tries), returned);
    }
    return null;
  }

  /**
   * The first node to answer. The current one is probed before the others and again after them.
   * @param {number} timeoutMs
   * @param {Server | null} unwanted
   */
  async #probeAll(timeoutMs, unwanted) {
    const current = this.#server;
    if (current !== unwanted && (await lives(current, timeoutMs))) return current;
    const now = performance.now();
    // A node that refused is up and would answer first, so the others get a head start.
    /** @param {Server} server */
    const hasRefused = ({ refusedAt }) => now - refusedAt < AVOID_MS;
    /** @param {Server} server */
    const rank = (server) => {
      const forRefusal = hasRefused(server) ? 2 : 0;
      const forFailure = now - server.failedAt < AVOID_MS ? 1 : 0;
      return forRefusal + forFailure;
    };
    const others = this.#servers.list.filter((one) => one !== current).toSorted((a, b) => rank(a) - rank(b));
    const finished = new AbortController();
    const candidates = [...others, current].map(async (server, index) => {
      const handicapMs = hasRefused(server) ? PROBE_MS : 0;
      await pause(index * STAGGER_MS + handicapMs, finished.signal);
      if (finished.signal.aborted || !(await lives(server, timeoutMs))) throw new Error('no answer');
      return server;
    });
    return Promise.any(candidates)
      .catch(() => null)
      .finally(() => finished.abort());
  }

  /**
   * Makes `server` the current node. A change of node aborts `leaving`, and with it all that uses the old one.
   * @param {Server} server
   */
  #use(server, inOrder = false) {
    const previous = this.#server;
    this.allDown = false;
    this.noteActivity();
    if (server !== previous) {
      this.#server = server;
      this.moves += 1;
      this.moved = { from: previous, at: performance.now(), inOrder };
      const leaving = this.#leaving;
      this.#leaving = new AbortController();
      leaving.abort();
    }
    this.#onChange();
  }

  /**
   * Fetches `path` from the current node, with failover.
   * @param {string} path
   * @param {RequestInit} options
   */
  async request(path, options = {}) {
    for (let tries = 0; ; tries += 1) {
      const server = this.#server;
      const { leaving } = this;
      const done = this.trackRequest();
      try {
        const signal = firstOf([leaving, ...(options.signal ? [options.signal] : [])]);
        const response = await request(server.url + path, { ...options, signal });
        this.noteAnswer(response.url);
        this.noteActivity();
        return response;
      } catch (error) {
        if (options.signal?.aborted || !this.several || tries > this.#servers.list.length) throw error;
        if (leaving.aborted) continue;
        if (!hasStatus(error, ...UNAVAILABLE)) throw error;
        await this.findServer(hasStatus(error, 0) ? null : server);
        if (tries > 0) await pause(backOff(tries - 1), options.signal);
      } finally {
        done();
      }
    }
  }
}
