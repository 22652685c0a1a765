// Node selection and failover. Every node of a cluster serves the same streams under the same URLs,
// so a player can switch nodes at any time.
import { DENIED, UNAVAILABLE, firstOf, hasStatus, json, request, withToken } from './api.js';

/** @import { ClusterNode, PageStatus } from './types.js' */

/**
 * @typedef {object} Server
 * @property {string} url base URL without a trailing slash
 * @property {string} name
 * @property {number} failedAt when a probe last failed
 * @property {number} refusedAt when it last refused or failed a request
 * @property {boolean} [inOtherRegion]
 * @property {Promise<boolean> | null} [probe] the probe in flight
 */

const TICK_MS = 100;
/**
 * A node that is silent for this long is probed. It equals two default LL-HLS parts or twelve
 * WebRTC frames; with the probe's timeout, a dead node is detected within a second.
 */
const SILENCE_MS = 400;
/** The same, if a probe of that node from this page has just failed. */
const SUSPECT_SILENCE_MS = 150;
/** A reachable node with nothing to send, as when the publisher is away, is probed less often. */
const SILENCE_MAX_MS = 2000;
/** Probe timeout. It doubles while no node answers, since the viewer's link may be slow. */
export const PROBE_MS = 500;
const PROBE_MAX_MS = 4000;
/** Head start of each node over the next when all are probed. */
const STAGGER_MS = 100;
/** How long a node that failed or was full is avoided. */
const AVOID_MS = 10_000;
/** Backoff between rounds in which no node answered. */
const BACK_OFF_FIRST_MS = 250;
const BACK_OFF_MAX_MS = 5000;
/** Refresh interval of the node list. */
const REFRESH_MS = 30_000;
const SERVERS_MAX = 32;

/**
 * Exponential backoff in milliseconds, jittered so that viewers do not retry in lockstep.
 * @param {number} tries
 * @param {number} random from 0 to 1
 */
export function backOff(tries, random = Math.random()) {
  return Math.min(BACK_OFF_FIRST_MS * 2 ** tries, BACK_OFF_MAX_MS) * (0.5 + random / 2);
}

/**
 * A base URL without a trailing slash; null if the page cannot use it.
 * @param {string} text
 * @param {string} page
 */
export function baseOf(text, page = window.location.href) {
  let url;
  try {
    url = new URL(text.trim());
  } catch {
    return null;
  }
  if (!['http:', 'https:'].includes(url.protocol) || url.username || url.search || url.hash) return null;
  // Browsers block mixed content.
  if (new URL(page).protocol === 'https:' && url.protocol === 'http:') return null;
  return `${url.origin}${url.pathname}`.replace(/\/+$/, '');
}

/** IP addresses and names that are local to one network. */
const PRIVATE = /^\[|^[\d.]+$|^[^.]+$|\.(home|lan|local|internal|localhost|home\.arpa)$/;
/** Public suffixes such as `co.uk` and `com.au`. */
const PUBLIC_SUFFIX = /^(ac|co|com|edu|gov|net|org)\.[a-z]{2}$/;

/**
 * Whether a link may make `page` play from `base`: only within the same domain, unless the page has
 * no public name. Otherwise a link to the real site could show a third party's video.
 * @param {string} base
 * @param {string} page
 */
export function isRelated(base, page = window.location.href) {
  const [own, other] = [page, base].map((url) => new URL(url).hostname);
  if (own === other || PRIVATE.test(own)) return true;
  const parent = own.slice(own.indexOf('.') + 1);
  const domain = parent.includes('.') && !PUBLIC_SUFFIX.test(parent) ? parent : own;
  return other === domain || other.endsWith(`.${domain}`);
}

/**
 * @param {string} url
 * @param {string} name
 * @returns {Server}
 */
function newServer(url, name) {
  return { url, name, failedAt: -Infinity, refusedAt: -Infinity };
}

/**
 * @template T
 * @param {T[]} list
 */
function shuffled(list) {
  return list.map((item) => ({ item, key: Math.random() }))
    .sort((a, b) => a.key - b.key).map(({ item }) => item);
}

/**
 * Resolves after the delay, or as soon as `signal` aborts.
 * @param {number} milliseconds
 * @param {AbortSignal | null} [signal]
 * @returns {Promise<void>}
 */
export function pause(milliseconds, signal) {
  return new Promise((resolve) => {
    const finish = () => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', finish);
      resolve();
    };
    const timer = setTimeout(finish, milliseconds);
    signal?.addEventListener('abort', finish);
    if (signal?.aborted) finish();
  });
}

/** The known nodes: those in `?servers=`, or else the page's own node and its cluster. */
export class Servers {
  list;
  #explicit;
  #filter;

  /**
   * @param {string} text comma-separated base URLs to use instead of the cluster's
   * @param {(node: ClusterNode) => boolean} filter which of the cluster's nodes may be used
   */
  constructor(text = new URLSearchParams(window.location.search).get('servers') ?? '', filter = () => true) {
    this.#filter = filter;
    const candidates = [...new Set(text.split(',').map((one) => baseOf(one)).filter((base) => base !== null))];
    const bases = candidates.filter((base) => isRelated(base));
    if (bases.length < candidates.length) {
      const rejected = candidates.filter((one) => !bases.includes(one));
      console.warn('ignoring servers outside this site’s domain:', rejected);
    }
    // If any were rejected, the cluster's own nodes are added.
    this.#explicit = bases.length > 0 && bases.length === candidates.length;
    if (!this.#explicit && !bases.includes(window.location.origin)) bases.push(window.location.origin);
    this.list = bases.slice(0, SERVERS_MAX).map((url) => newServer(url, new URL(url).host));
  }

  get several() {
    return this.list.length > 1;
  }

  /**
   * Polls the page's own node for the cluster's nodes and their names, until access is denied.
   * @param {string} path of the page's status
   */
  async follow(path) {
    for (;;) {
      try {
        this.#merge(/** @type {PageStatus} */ (await json(withToken(path, { nodes: '1' }))));
      } catch (error) {
        if (hasStatus(error, ...DENIED)) return;
        // The node is down: keep the list.
      }
      await pause(REFRESH_MS);
    }
  }

  /**
   * Adds new nodes in random order, so that a failed node's viewers spread over the others. Nodes
   * in the region of the page's node come first.
   * @param {PageStatus} status
   */
  #merge({ nodes = [] }) {
    const region = nodes.find((node) => node.this)?.region;
    for (const node of shuffled(nodes).filter((one) => one.this || this.#filter(one))) {
      const bases = (node.http ?? []).map((one) => baseOf(one)).filter((base) => base !== null);
      if (node.this) bases.unshift(window.location.origin);
      const known = this.list.find(({ url }) => bases.includes(url));
      if (known) {
        known.name = node.name;
      } else if (!this.#explicit && bases.length > 0 && node.state === 'up' && this.list.length < SERVERS_MAX) {
        this.list.push({ ...newServer(bases[0], node.name), inOtherRegion: node.region !== region });
      }
    }
    // Region outranks the time of discovery. The sort is stable, so the page's node stays first.
    this.list.sort((a, b) => Number(a.inOtherRegion ?? false) - Number(b.inOtherRegion ?? false));
  }
}

/**
 * Whether the node answers `/healthz` in time. Concurrent callers share one probe.
 * @param {Server} server
 * @param {number} timeoutMs
 */
export function lives(server, timeoutMs) {
  server.probe ??= probe(server, timeoutMs).finally(() => { server.probe = null; });
  return server.probe;
}

/**
 * @param {Server} server
 * @param {number} timeoutMs
 */
async function probe(server, timeoutMs) {
  try {
    await fetch(`${server.url}/healthz`, {
      mode: 'no-cors', cache: 'no-store', credentials: 'omit', signal: AbortSignal.timeout(timeoutMs),
    });
    server.failedAt = -Infinity;
    return true;
  } catch {
    server.failedAt = performance.now();
    return false;
  }
}

/**
 * The node's `/readyz` status, such as `ok` or `draining`; null if it does not answer.
 * @param {Server} server
 * @returns {Promise<string | null>}
 */
async function readiness(server) {
  try {
    const signal = AbortSignal.timeout(PROBE_MS);
    const response = await fetch(`${server.url}/readyz`, { cache: 'no-store', credentials: 'omit', signal });
    return (await response.json()).status;
  } catch {
    return null;
  }
}

/** One player's current node. Watches it, and fails over when it dies. */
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
  /**
   * If set, polled for activity that is not reported through `noteActivity`.
   * @type {(() => boolean) | null}
   */
  isReceiving = null;
  #servers;
  #server;
  #canonicalBase;
  #onChange;
  /** @type {number | null} */
  #timer = null;
  #lastActivity = 0;
  #silenceLimitMs = SILENCE_MS;
  #pending = 0;
  /** @type {Promise<Server | null> | null} */
  #search = null;
  #leaving = new AbortController();

  /**
   * @param {Servers} servers
   * @param {() => void} onChange
   */
  constructor(servers, onChange = () => {}) {
    this.#servers = servers;
    [this.#server] = servers.list;
    this.#canonicalBase = this.#server.url;
    this.#onChange = onChange;
  }

  get server() {
    return this.#server;
  }

  get several() {
    return this.#servers.several;
  }

  /** Aborted when the player leaves the current node. */
  get leaving() {
    return this.#leaving.signal;
  }

  /**
   * The URL of `path` on a node, with the page's token.
   * @param {string} path
   * @param {Record<string, string>} [query]
   * @param {Server} server
   */
  url(path, query, server = this.#server) {
    return withToken(`${server.url}${path}`, query);
  }

  /**
   * The URL of `path` that stays the same across failovers.
   * @param {string} path
   */
  canonicalUrl(path) {
    return withToken(`${this.#canonicalBase}${path}`);
  }

  /**
   * Maps a canonical URL to `server`.
   * @param {string} url
   * @param {Server} server
   */
  toServerUrl(url, server) {
    return rebase(url, this.#canonicalBase, server.url);
  }

  /**
   * Maps a URL on `server` to its canonical form.
   * @param {string} url
   * @param {Server} server
   */
  toCanonicalUrl(url, server) {
    return rebase(url, server.url, this.#canonicalBase);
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
    if (others.length === 0 || await readiness(this.#server) !== 'draining') return null;
    if (others.every((server) => tried.has(server))) tried.clear();
    const candidates = others.filter((server) => !tried.has(server)).map(async (server, index) => {
      await pause(index * STAGGER_MS);
      if (await readiness(server) !== 'ok') throw new Error('not ready');
      return server;
    });
    return Promise.any(candidates).catch(() => null);
  }

  /**
   * Switches to `server`, from which the player already receives the stream.
   * @param {Server} server
   */
  moveTo(server) {
    this.#use(server, true);
  }

  start() {
    this.noteActivity();
    this.#timer ??= setInterval(() => this.#tick(), TICK_MS);
  }

  stop() {
    if (this.#timer !== null) clearInterval(this.#timer);
    this.#timer = null;
    this.allDown = false;
    this.isReceiving = null;
  }

  /** Records that the node has sent something. */
  noteActivity() {
    this.#lastActivity = performance.now();
    this.#silenceLimitMs = SILENCE_MS;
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

  #tick() {
    if (!this.several || this.#search) return;
    if (this.isReceiving?.()) this.noteActivity();
    if (this.#pending === 0 && !this.isReceiving) return;
    const now = performance.now();
    const suspect = now - this.#server.failedAt < AVOID_MS;
    if (now - this.#lastActivity < (suspect ? SUSPECT_SILENCE_MS : this.#silenceLimitMs)) return;
    const [server, limitMs] = [this.#server, this.#silenceLimitMs];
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
    this.#search ??= this.#findWithRetry(unwanted).finally(() => { this.#search = null; });
    return this.#search;
  }

  /** @param {Server | null} unwanted */
  async #findWithRetry(unwanted) {
    for (let tries = 0; this.#timer !== null; tries += 1) {
      const before = this.#server;
      const found = await this.#probeAll(Math.min(PROBE_MS * 2 ** tries, PROBE_MAX_MS), unwanted);
      if (this.#timer === null) return null;
      // The player has switched nodes meanwhile.
      if (this.#server !== before) return this.#server;
      if (found) {
        this.#use(found);
        return found;
      }
      this.allDown = true;
      this.#onChange();
      await pause(backOff(tries));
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
    if (current !== unwanted && await lives(current, timeoutMs)) return current;
    const now = performance.now();
    /** @param {Server} server */
    const recent = ({ failedAt }) => Number(now - failedAt < AVOID_MS);
    // A node that refused is up and would answer first, so the others get a head start.
    /** @param {Server} server */
    const full = ({ refusedAt }) => Number(now - refusedAt < AVOID_MS);
    /** @param {Server} one */
    const rank = (one) => 2 * full(one) + recent(one);
    const all = this.#servers.list.filter((one) => one !== current).toSorted((a, b) => rank(a) - rank(b));
    const finished = new AbortController();
    const candidates = [...all, current].map(async (server, index) => {
      await pause(index * STAGGER_MS + full(server) * PROBE_MS, finished.signal);
      if (finished.signal.aborted || !await lives(server, timeoutMs)) throw new Error('no answer');
      return server;
    });
    return Promise.any(candidates).catch(() => null).finally(() => finished.abort());
  }

  /** @param {Server} server */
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
   * @param {RequestInit & {anonymous?: boolean}} options `anonymous` omits the page's token
   */
  async request(path, { anonymous = false, ...options } = {}) {
    for (let tries = 0; ; tries += 1) {
      const server = this.#server;
      const { leaving } = this;
      const done = this.trackRequest();
      try {
        const signal = firstOf([leaving, ...(options.signal ? [options.signal] : [])]);
        const response = await request(anonymous ? server.url + path : this.url(path), { ...options, signal });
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

/**
 * @param {string} url
 * @param {string} from
 * @param {string} to
 */
function rebase(url, from, to) {
  return from !== to && url.startsWith(`${from}/`) ? to + url.slice(from.length) : url;
}
