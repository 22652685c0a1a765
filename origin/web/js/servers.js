// Node selection and failover. Every node of a cluster serves the same streams under the same URLs,
// so a player can switch nodes at any time.
import { firstOf, json, request, withToken } from './api.js';

/** @import { Cluster, ClusterNode } from './types.js' */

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
const DOUBT_MS = 150;
/** A reachable node with nothing to send, as when the publisher is away, is probed less often. */
const SILENCE_MAX_MS = 2000;
/** Probe timeout. It doubles while no node answers, since the viewer's link may be slow. */
export const PROBE_MS = 500;
const PROBE_MAX_MS = 4000;
/** Head start of each node over the next when all are probed. */
const STAGGER_MS = 100;
/** How long a node that failed or was full is avoided. */
const FAILED_MS = 10_000;
/** Backoff between rounds in which no node answered. */
const BACK_OFF_FIRST_MS = 250;
const BACK_OFF_MAX_MS = 5000;
/** Refresh interval of the node list. */
const REFRESH_MS = 30_000;
const SERVERS_MAX = 32;
const ELSEWHERE = [502, 503, 504];

/**
 * Exponential backoff in milliseconds, jittered so that viewers do not retry in lockstep.
 * @param {number} tries
 * @param {number} random from 0 to 1
 */
export function backOff(tries, chance = Math.random()) {
  return Math.min(BACK_OFF_FIRST_MS * 2 ** tries, BACK_OFF_MAX_MS) * (0.5 + chance / 2);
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
const SHARED = /^(ac|co|com|edu|gov|net|org)\.[a-z]{2}$/;

/**
 * Whether a link may make `page` play from `base`: only within the same domain, unless the page has
 * no public name. Otherwise a link to the real site could show a third party's video.
 * @param {string} base
 * @param {string} page
 */
export function isRelated(base, page = window.location.href) {
  const [own, other] = [page, base].map((url) => new URL(url).hostname);
  if (own === other || PRIVATE.test(own)) return true;
  const above = own.slice(own.indexOf('.') + 1);
  const domain = above.includes('.') && !SHARED.test(above) ? above : own;
  return other === domain || other.endsWith(`.${domain}`);
}

/**
 * @param {string} url
 * @param {string} name
 * @returns {Server}
 */
function nodeAt(url, name) {
  return { url, name, failedAt: -Infinity, refusedAt: -Infinity };
}

/**
 * @template T
 * @param {T[]} list
 */
function shuffled(list) {
  const keys = new Map(list.map((one) => [one, Math.random()]));
  return list.toSorted((a, b) => keys.get(a) - keys.get(b));
}

/**
 * Resolves after the delay, or as soon as `signal` aborts.
 * @param {number} milliseconds
 * @param {AbortSignal | null} [signal]
 * @returns {Promise<void>}
 */
export function pause(milliseconds, signal) {
  return new Promise((resolve) => {
    let timer = null;
    const over = () => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', over);
      resolve();
    };
    timer = setTimeout(over, milliseconds);
    signal?.addEventListener('abort', over);
    if (signal?.aborted) over();
  });
}

/** The known nodes: those in `?servers=`, or else the page's own node and its cluster. */
export class Servers {
  list;
  #given;
  #fits;

  /**
   * @param {string} text comma-separated base URLs to use instead of the cluster's
   * @param {(node: ClusterNode) => boolean} filter which of the cluster's nodes may be used
   */
  constructor(text = new URLSearchParams(window.location.search).get('servers') ?? '', fits = () => true) {
    this.#fits = fits;
    const asked = [...new Set(text.split(',').map((one) => baseOf(one)).filter(Boolean))];
    const bases = asked.filter((base) => isRelated(base));
    if (bases.length < asked.length) console.warn('not of this site’s domain:', asked.filter((one) => !bases.includes(one)));
    // If any were rejected, the cluster's own nodes are added.
    this.#given = bases.length > 0 && bases.length === asked.length;
    if (!this.#given && !bases.includes(window.location.origin)) bases.push(window.location.origin);
    this.list = bases.slice(0, SERVERS_MAX).map((url) => nodeAt(url, new URL(url).host));
  }

  get several() {
    return this.list.length > 1;
  }

  /** Polls the page's own node for the cluster's nodes and their names. */
  async follow() {
    for (;;) {
      try {
        this.#take(await json('/api/v1/cluster'));
      } catch {
        // The route is restricted to operators, or the node is down: keep the list.
      }
      await pause(REFRESH_MS);
    }
  }

  /**
   * Adds new nodes in random order, so that a failed node's viewers spread over the others. Nodes
   * in the region of the page's node come first.
   * @param {Cluster} cluster
   */
  #take({ this: own, nodes }) {
    const region = nodes?.find((node) => node.id === own)?.region;
    for (const node of shuffled(nodes ?? []).filter((one) => one.id === own || this.#fits(one))) {
      const bases = (node.http ?? []).map((one) => baseOf(one)).filter(Boolean);
      if (node.id === own) bases.unshift(window.location.origin);
      const known = this.list.find(({ url }) => bases.includes(url));
      if (known) {
        known.name = node.name;
      } else if (!this.#given && bases.length > 0 && node.state === 'up' && this.list.length < SERVERS_MAX) {
        this.list.push({ ...nodeAt(bases[0], node.name), isFar: node.region !== region });
      }
    }
    // Region outranks the time of discovery. The sort is stable, so the page's node stays first.
    this.list.sort((a, b) => Number(a.isFar ?? false) - Number(b.isFar ?? false));
  }
}

/**
 * Whether the node answers `/healthz` in time. Concurrent callers share one probe.
 * @param {Server} server
 * @param {number} timeoutMs
 */
export function lives(server, limitMs) {
  server.probe ??= probe(server, limitMs).finally(() => { server.probe = null; });
  return server.probe;
}

/**
 * @param {Server} server
 * @param {number} timeoutMs
 */
async function probe(server, limitMs) {
  try {
    await fetch(`${server.url}/healthz`, {
      mode: 'no-cors', cache: 'no-store', credentials: 'omit', signal: AbortSignal.timeout(limitMs),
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
async function standing(server) {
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
  stranded = false;
  /**
   * If set, polled for activity that is not reported through `noteActivity`.
   * @type {(() => boolean) | null}
   */
  evidence = null;
  #servers;
  #server;
  #home;
  #onChange;
  /** @type {number | null} */
  #timer = null;
  #heardAt = 0;
  #patience = SILENCE_MS;
  #pending = 0;
  /** @type {Promise<Server | null> | null} */
  #looking = null;
  #leaving = new AbortController();

  /**
   * @param {Servers} servers
   * @param {() => void} onChange
   */
  constructor(servers, onChange = () => {}) {
    this.#servers = servers;
    [this.#server] = servers.list;
    this.#home = this.#server.url;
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
  lasting(path) {
    return withToken(`${this.#home}${path}`);
  }

  /**
   * Maps a canonical URL to `server`.
   * @param {string} url
   * @param {Server} server
   */
  at(url, server) {
    return swap(url, this.#home, server.url);
  }

  /**
   * Maps a URL on `server` to its canonical form.
   * @param {string} url
   * @param {Server} server
   */
  from(url, server) {
    return swap(url, server.url, this.#home);
  }

  /** The other nodes, except those that failed recently. */
  others() {
    const now = performance.now();
    return this.#servers.list.filter((one) => one !== this.#server && now - one.failedAt >= FAILED_MS);
  }

  /**
   * If the current node is draining, a ready node that is not in `tried`; otherwise null.
   * @param {Set<Server>} tried
   */
  async successor(tried) {
    const others = this.others();
    if (others.length === 0 || await standing(this.#server) !== 'draining') return null;
    if (others.every((server) => tried.has(server))) tried.clear();
    const asked = others.filter((server) => !tried.has(server)).map(async (server, place) => {
      await pause(place * STAGGER_MS);
      if (await standing(server) !== 'ok') throw new Error('not ready');
      return server;
    });
    return Promise.any(asked).catch(() => null);
  }

  /**
   * Switches to `server`, from which the player already receives the stream.
   * @param {Server} server
   */
  go(server) {
    this.#settle(server, true);
  }

  start() {
    this.heard();
    this.#timer ??= setInterval(() => this.#tick(), TICK_MS);
  }

  stop() {
    clearInterval(this.#timer);
    this.#timer = null;
    this.stranded = false;
    this.evidence = null;
  }

  /** Records that the node has sent something. */
  heard() {
    this.#heardAt = performance.now();
    this.#patience = SILENCE_MS;
  }

  /** Marks a request as pending until the returned function is called. */
  awaiting() {
    if (this.#pending === 0) this.heard();
    this.#pending += 1;
    let open = true;
    return () => {
      if (open) this.#pending -= 1;
      open = false;
    };
  }

  #tick() {
    if (!this.several || this.#looking) return;
    if (this.evidence?.()) this.heard();
    if (this.#pending === 0 && !this.evidence) return;
    const now = performance.now();
    const doubted = now - this.#server.failedAt < FAILED_MS;
    if (now - this.#heardAt < (doubted ? DOUBT_MS : this.#patience)) return;
    const [server, patience] = [this.#server, this.#patience];
    this.look().then((found) => {
      // The node is up and merely slow: wait longer next time.
      if (found === server) this.#patience = Math.min(patience * 2, SILENCE_MAX_MS);
    });
  }

  /**
   * Finds a node that answers and switches to it: the current one if it is up and not `unwanted`,
   * otherwise the next. Resolves with null if the player stops meanwhile.
   * @param {Server | null} unwanted
   */
  look(unwanted = null) {
    if (unwanted) unwanted.refusedAt = performance.now();
    this.#looking ??= this.#find(unwanted).finally(() => { this.#looking = null; });
    return this.#looking;
  }

  /** @param {Server | null} unwanted */
  async #find(unwanted) {
    for (let tries = 0; this.#timer !== null; tries += 1) {
      const before = this.#server;
      const found = await this.#ask(Math.min(PROBE_MS * 2 ** tries, PROBE_MAX_MS), unwanted);
      if (this.#timer === null) return null;
      // The player has switched nodes meanwhile.
      if (this.#server !== before) return this.#server;
      if (found) {
        this.#settle(found);
        return found;
      }
      this.stranded = true;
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
  async #ask(limitMs, unwanted) {
    const current = this.#server;
    if (current !== unwanted && await lives(current, limitMs)) return current;
    const now = performance.now();
    /** @param {Server} server */
    const recent = ({ failedAt }) => Number(now - failedAt < FAILED_MS);
    // A node that refused is up and would answer first, so the others get a head start.
    /** @param {Server} server */
    const full = ({ refusedAt }) => Number(now - refusedAt < FAILED_MS);
    /** @param {Server} one */
    const rank = (one) => 2 * full(one) + recent(one);
    const all = this.#servers.list.filter((one) => one !== current).toSorted((a, b) => rank(a) - rank(b));
    const over = new AbortController();
    const asked = [...all, current].map(async (server, place) => {
      await pause(place * STAGGER_MS + full(server) * PROBE_MS, over.signal);
      if (over.signal.aborted || !await lives(server, limitMs)) throw new Error('silent');
      return server;
    });
    return Promise.any(asked).catch(() => null).finally(() => over.abort());
  }

  /** @param {Server} server */
  #settle(server, inOrder = false) {
    const left = this.#server;
    this.stranded = false;
    this.heard();
    if (server !== left) {
      this.#server = server;
      this.moves += 1;
      this.moved = { from: left, at: performance.now(), inOrder };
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
      const done = this.awaiting();
      try {
        const signal = firstOf([leaving, ...(options.signal ? [options.signal] : [])]);
        const response = await request(this.url(path), { ...options, signal });
        this.heard();
        return response;
      } catch (error) {
        if (options.signal?.aborted || !this.several || tries > this.#servers.list.length) throw error;
        if (leaving.aborted) continue;
        if (error.status !== 0 && !ELSEWHERE.includes(error.status)) throw error;
        await this.look(error.status === 0 ? null : server);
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
function swap(url, from, to) {
  return from !== to && url.startsWith(`${from}/`) ? to + url.slice(from.length) : url;
}
