// The nodes that a client knows. Every node of a cluster serves the same streams under the same paths.
import { answers, send, watchOf } from './reachability.js';
import { aborted } from './waiting.js';

/** @import { PageStatus } from './types.js' */

/**
 * @typedef {object} Server
 * @property {string} url base URL without a trailing slash
 * @property {string} name
 * @property {number} failedAt when a probe last failed
 * @property {number} refusedAt when it last refused or failed a request
 * @property {Promise<boolean> | null} [probe] the probe in flight
 */

/** Probe timeout. It doubles while no node answers, since the viewer's link may be slow. */
export const PROBE_MS = 500;
/** Enough for a new TLS connection over a long link. The video plays on meanwhile. */
const READINESS_MS = 2000;
const SERVERS_MAX = 32;
/** As `redirects` in a query: the request has been sent on as often as it may, so the node keeps it. */
export const NO_REDIRECT = '2';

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

/** The nodes that a client would use, in order of preference. */
export class Servers {
  list;
  /** Whether the page has named them, so that no other is used. */
  isFixed;
  #home;
  /**
   * Also those that have left the list, by base URL.
   * @type {Map<string, Server>}
   */
  #known = new Map();

  /**
   * @param {string} home base URL of the node that names the others
   * @param {string[]} given base URLs to use instead of that node and its cluster
   */
  constructor(home, given = []) {
    this.#home = home;
    this.isFixed = given.length > 0;
    const bases = this.isFixed ? [...new Set(given)] : [home];
    this.list = bases.slice(0, SERVERS_MAX).map((url) => this.#at(url));
  }

  get several() {
    return this.list.length > 1;
  }

  /** @param {string} url */
  #at(url) {
    const server = this.#known.get(url) ?? { url, name: new URL(url).host, failedAt: -Infinity, refusedAt: -Infinity };
    this.#known.set(url, server);
    return server;
  }

  /**
   * The node that has answered at `url`, if another node has sent the request there.
   * @param {string} url
   */
  sentOnTo(url) {
    const [, base] = /^(.*?)\/(?:hls|wh[ie]p)\/.*[?&]redirects=/.exec(url) ?? [];
    return base ? this.#at(base) : undefined;
  }

  /**
   * Replaces the list by the nodes that a node has named. The home node stays, as the last resort.
   * @param {NonNullable<PageStatus['nodes']>} nodes
   * @param {string} from base URL of the node that names them
   */
  merge(nodes, from = this.#home) {
    const region = nodes.find((node) => node.this)?.region;
    // An older node ranks none. Then its region comes first, at random, so that a failed node's viewers spread.
    const ranked = nodes
      .map((node) => ({ node, rank: node.this ? -1 : (node.rank ?? (node.region === region ? 0 : 1) + Math.random()) }))
      .sort((a, b) => a.rank - b.rank);
    const listed = [];
    for (const { node } of ranked) {
      const bases = (node.http ?? []).map((one) => baseOf(one)).filter((base) => base !== null);
      if (node.this) bases.unshift(from);
      const url = bases.find((base) => this.#known.has(base)) ?? (node.state === 'up' && bases[0]);
      if (!url) continue;
      const server = this.#at(url);
      server.name = node.name;
      listed.push(server);
    }
    if (!this.isFixed) this.list = [...new Set([...listed.slice(0, SERVERS_MAX - 1), this.#at(this.#home)])];
  }
}

/**
 * The nodes of a client whose address names `home`.
 * @param {string} home
 * @param {string[]} [given] the option `servers`; those that the page cannot use are left out
 */
export function serversFor(home, given) {
  const bases = (given ?? []).map((text) => baseOf(text)).filter((base) => base !== null);
  return new Servers(home, bases);
}

/**
 * Whether the node answers `/healthz` in time. Concurrent callers share one probe.
 * @param {Server} server
 * @param {number} timeoutMs
 */
export function lives(server, timeoutMs) {
  server.probe ??= probe(server, timeoutMs).finally(() => {
    server.probe = null;
  });
  return server.probe;
}

/**
 * @param {Server} server
 * @param {number} timeoutMs
 */
async function probe(server, timeoutMs) {
  const signal = AbortSignal.timeout(timeoutMs);
  const answer = watchOf(`${server.url}/`) ?? answers(server.url, signal);
  const isUp = (await Promise.race([answer, aborted(signal)])) === true;
  server.failedAt = isUp ? -Infinity : performance.now();
  return isUp;
}

/**
 * The node's `/readyz` status, such as `ok` or `draining`; null if it does not answer.
 * @param {Server} server
 * @returns {Promise<string | null>}
 */
export async function readiness(server) {
  try {
    const signal = AbortSignal.timeout(READINESS_MS);
    const response = await send(`${server.url}/readyz`, { cache: 'no-store', credentials: 'omit', signal });
    return (await response.json()).status;
  } catch {
    return null;
  }
}
