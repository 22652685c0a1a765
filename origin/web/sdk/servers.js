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
 * @property {boolean} [inOtherRegion]
 * @property {Promise<boolean> | null} [probe] the probe in flight
 */

/** Probe timeout. It doubles while no node answers, since the viewer's link may be slow. */
export const PROBE_MS = 500;
/** Enough for a new TLS connection over a long link. The video plays on meanwhile. */
const READINESS_MS = 2000;
const SERVERS_MAX = 32;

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
  return list
    .map((item) => ({ item, key: Math.random() }))
    .sort((a, b) => a.key - b.key)
    .map(({ item }) => item);
}

/** The known nodes, in order of preference. */
export class Servers {
  list;
  #home;
  #isFixed;

  /**
   * @param {string} home base URL of the node that names the others
   * @param {string[]} given base URLs to use instead of that node and its cluster
   */
  constructor(home, given = []) {
    this.#home = home;
    this.#isFixed = given.length > 0;
    const bases = this.#isFixed ? [...new Set(given)] : [home];
    this.list = bases.slice(0, SERVERS_MAX).map((url) => newServer(url, new URL(url).host));
  }

  get several() {
    return this.list.length > 1;
  }

  /**
   * Adds new nodes in random order, so that a failed node's viewers spread over the others. Nodes
   * in the region of the node that lists them come first.
   * @param {NonNullable<PageStatus['nodes']>} nodes
   * @param {string} from base URL of the node that lists them
   */
  merge(nodes, from = this.#home) {
    const region = nodes.find((node) => node.this)?.region;
    for (const node of shuffled(nodes)) {
      const bases = (node.http ?? []).map((one) => baseOf(one)).filter((base) => base !== null);
      if (node.this) bases.unshift(from);
      const known = this.list.find(({ url }) => bases.includes(url));
      if (known) {
        known.name = node.name;
      } else if (!this.#isFixed && bases.length > 0 && node.state === 'up' && this.list.length < SERVERS_MAX) {
        this.list.push({ ...newServer(bases[0], node.name), inOtherRegion: node.region !== region });
      }
    }
    // Region outranks the time of discovery. The sort is stable, so the home node stays first.
    const distanceOf = (/** @type {Server} */ server) => (server.inOtherRegion ? 1 : 0);
    this.list.sort((a, b) => distanceOf(a) - distanceOf(b));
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
