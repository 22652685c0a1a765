// An hls.js loader with failover: requests go to the current node and are resent to the next one if
// it dies. hls.js sees a single server, since URLs and bytes are the same on every node.
import { DENIED, NodeError } from './api.js';
import { backOff, pause } from './servers.js';

/** @import { HlsConfig, Loader, LoaderCallbacks, LoaderConfiguration } from 'hls.js' */
/** @import { LoaderContext, NullableNetworkDetails } from 'hls.js' */
/** @import { Route, Server } from './servers.js' */
/** @import { Problem } from './types.js' */

/**
 * Warm-up after a failover. The new node may only now start pulling the stream from its owner, so
 * it has the current segment and no earlier ones. Those are requested from other nodes.
 */
const WARM_UP_MS = 10_000;
/** Limit of passes over all nodes for a missing resource, and the pause between passes. */
const ROUNDS_MAX = 8;
const ROUND_MS = 150;
/** Timeout of a request to a node other than the current one. */
const FALLBACK_TIMEOUT_MS = 1000;
/** Retries of a request that reachable nodes keep failing; then hls.js handles the error. */
const TRIES_MAX = 4;
/** Statuses with which a proxy reports that its upstream is down. */
const GATEWAY = [502, 504];
/** Problem types of a 503 that trigger a failover: the node is draining or full. */
const FAILOVER_PROBLEMS = ['shutting-down', 'too-many-waiting'];

/**
 * The problem document of a failed request; empty if it has none.
 * @param {NullableNetworkDetails} xhr
 * @returns {Problem}
 */
function problemOf(xhr) {
  if (!(xhr instanceof XMLHttpRequest)) return {};
  try {
    const { response } = xhr;
    return JSON.parse(typeof response === 'string' ? response : new TextDecoder().decode(response)) ?? {};
  } catch {
    return {};
  }
}

const SEQUENCE = /^#EXT-X-MEDIA-SEQUENCE:(\d+)/m;
const SKIP = /^#EXT-X-SKIP:.*SKIPPED-SEGMENTS=(\d+)/m;
/** Tags that apply to the whole media playlist. */
const HEADER = new RegExp('^#(EXTM3U|EXT-X-(VERSION|TARGETDURATION|SERVER-CONTROL|PART-INF|MEDIA-SEQUENCE'
  + '|DISCONTINUITY-SEQUENCE|INDEPENDENT-SEGMENTS))\\b');

/**
 * The sequence numbers of a media playlist's first and last complete segments.
 * @param {string} text
 */
export function span(text) {
  /** @param {RegExp} pattern */
  const number = (pattern) => Number(text.match(pattern)?.[1] ?? 0);
  const first = number(SEQUENCE);
  const skipped = number(SKIP);
  const listed = text.match(/^#EXTINF:/gm)?.length ?? 0;
  return { first, last: first + skipped + listed - 1 };
}

/**
 * Removes the segments before sequence number `from` from a media playlist. A new node may list
 * older segments than the previous one did. hls.js 1.7 then mistakes the oldest for the oldest that
 * it knew, shifts its timeline by whole segments, and may stall for a long time.
 * @param {string} text
 * @param {number} from
 */
export function since(text, from) {
  const { first, last } = span(text);
  if (from <= first || from > last) return text;
  let surplus = from - first;
  let discontinuities = 0;
  let init = null;
  const rest = [];
  for (const line of text.split('\n')) {
    const skipped = Number(line.match(SKIP)?.[1] ?? 0);
    if (surplus === 0 || HEADER.test(line)) {
      rest.push(line);
    } else if (skipped > 0) {
      if (skipped > surplus) rest.push(line.replace(`=${skipped}`, `=${skipped - surplus}`));
      surplus = Math.max(surplus - skipped, 0);
    } else if (line === '#EXT-X-DISCONTINUITY') {
      discontinuities += 1;
    } else if (line.startsWith('#EXT-X-MAP:')) {
      init = line;
    } else if (!line.startsWith('#')) {
      surplus -= 1;
      // An EXT-X-MAP applies until the next one.
      if (surplus === 0 && init) rest.push(init);
    }
  }
  return rest.join('\n').replace(SEQUENCE, `#EXT-X-MEDIA-SEQUENCE:${from}`)
    .replace(/^#EXT-X-DISCONTINUITY-SEQUENCE:(\d+)/m, (_, before) => (
      `#EXT-X-DISCONTINUITY-SEQUENCE:${Number(before) + discontinuities}`));
}

/**
 * Wraps hls.js's default loader so that it follows `route`.
 * @param {HlsConfig['loader']} Base
 * @param {Route} route
 * @param {(error: NodeError) => void} onDenied called when the current node responds with 401 or 403
 */
export function following(Base, route, onDenied) {
  /**
   * The segment range that hls.js knows of each rendition, by playlist path.
   * @type {Map<string, {first: number, last: number}>}
   */
  const known = new Map();

  /**
   * Trims a playlist so that it continues the one that hls.js knows. To align its timeline, hls.js
   * needs a complete segment that it has seen before.
   * @param {string} url
   * @param {string} text
   * @param {boolean} strict return null if there is no such segment
   */
  const align = (url, text, strict) => {
    if (/^#EXT-X-STREAM-INF:/m.test(text)) return text;
    const [name] = url.split('?');
    const { first, last } = span(text);
    const before = known.get(name) ?? { first, last: first };
    if (strict && (last < first || first > before.last)) return null;
    known.set(name, { first: Math.max(first, before.first), last });
    return since(text, before.first);
  };

  /** @param {Partial<HlsConfig>} config the default loader reads only `xhrSetup` */
  const newLoader = (config) => new Base(/** @type {HlsConfig} */ (config));

  return class FailoverLoader {
    /** @type {LoaderContext | null} */
    context = null;
    stats = newLoader({}).stats;
    /** @type {LoaderConfiguration | null} */
    #config = null;
    /** @type {LoaderCallbacks<LoaderContext> | null} */
    #callbacks = null;
    /** @type {Loader<LoaderContext> | null} */
    #inner = null;
    #tries = 0;
    #rounds = 0;
    /**
     * Nodes that lacked the resource in this pass.
     * @type {Set<Server>}
     */
    #lacking = new Set();
    #finished = new AbortController();
    /** @type {(() => void) | null} */
    #done = null;

    /**
     * @param {LoaderContext} context
     * @param {LoaderConfiguration} config
     * @param {LoaderCallbacks<LoaderContext>} callbacks
     */
    load(context, config, callbacks) {
      this.context = context;
      this.#config = config;
      this.#callbacks = callbacks;
      this.#done = route.trackRequest();
      this.#send(route.server);
    }

    /** @param {Server} server */
    #send(server) {
      const { context, stats } = this;
      if (!context || !this.#config) return;
      Object.assign(stats, { aborted: false, loaded: 0, total: 0 });
      Object.assign(stats.loading, { start: 0, first: 0, end: 0 });
      const onActivity = () => { if (server === route.server) route.noteActivity(); };
      const inner = newLoader({ xhrSetup: (xhr) => xhr.addEventListener('progress', onActivity) });
      inner.stats = stats;
      this.#inner = inner;
      if (server === route.server) this.#resendOnFailover(inner);
      else this.#limitFallback(inner, server);
      inner.load({ ...context, url: route.toServerUrl(context.url, server) }, { ...this.#config }, {
        onSuccess: (response, _, __, details) => {
          onActivity();
          const data = typeof response.data === 'string'
            ? align(context.url, response.data, this.#warmingUp) : response.data;
          if (data === null) {
            this.#tryNextServer(server);
            return;
          }
          const url = response.url ? route.toCanonicalUrl(response.url, server) : context.url;
          this.#finish()?.onSuccess({ ...response, data, url }, stats, context, details);
        },
        onProgress: (_, __, data, details) => {
          this.#callbacks?.onProgress?.(stats, context, data, details);
        },
        onError: (error, _, details) => this.#onError(error, details, server),
        onTimeout: (_, __, details) => {
          // The node passes probes but leaves requests unanswered: retry on another one.
          if (route.several) route.findServer(route.server);
          this.#finish()?.onTimeout(stats, context, details);
        },
      });
    }

    /**
     * Resends the request if the player fails over before the response arrives.
     * @param {Loader<LoaderContext>} inner
     */
    #resendOnFailover(inner) {
      route.leaving.addEventListener('abort', () => {
        if (this.#inner !== inner) return;
        inner.destroy();
        this.#lacking.clear();
        this.#send(route.server);
      }, { once: true, signal: this.#finished.signal });
    }

    /**
     * @param {Loader<LoaderContext>} inner
     * @param {Server} server
     */
    #limitFallback(inner, server) {
      const timer = setTimeout(() => {
        if (this.#inner !== inner) return;
        inner.destroy();
        this.#tryNextServer(server);
      }, FALLBACK_TIMEOUT_MS);
      this.#finished.signal.addEventListener('abort', () => clearTimeout(timer), { once: true });
    }

    /** Whether the failover is so recent that the node may lack segments that others have. */
    get #warmingUp() {
      return route.moved !== null && this.#rounds < ROUNDS_MAX
        && performance.now() - route.moved.at < WARM_UP_MS;
    }

    /**
     * Tries the next node for what `server` lacks; after the last one, the current node again.
     * @param {Server} server
     */
    async #tryNextServer(server) {
      this.#inner = null;
      this.#lacking.add(server);
      const other = route.otherServers().find((one) => !this.#lacking.has(one));
      if (!other) {
        this.#rounds += 1;
        this.#lacking.clear();
        await pause(ROUND_MS, this.#finished.signal);
      }
      if (!this.#finished.signal.aborted) this.#send(other ?? route.server);
    }

    /**
     * @param {{code: number, text: string}} error
     * @param {NullableNetworkDetails} details
     * @param {Server} server
     */
    async #onError(error, details, server) {
      const problem = problemOf(details);
      const slug = problem.type ?? '';
      const unreachable = error.code === 0 || GATEWAY.includes(error.code)
        || (error.code === 503 && FAILOVER_PROBLEMS.includes(slug));
      if (server !== route.server || (error.code === 404 && this.#warmingUp)) {
        this.#tryNextServer(server);
        return;
      }
      if (!unreachable) route.noteActivity();
      if (DENIED.includes(error.code)) onDenied(new NodeError(error.code, slug, 'Access denied.', null, problem));
      if (!route.several || !unreachable || this.#tries >= TRIES_MAX) {
        const callbacks = this.#finish();
        if (this.context) callbacks?.onError(error, this.context, details, this.stats);
        return;
      }
      this.#inner = null;
      this.#tries += 1;
      // Two network errors on one node may be transient; a third forces a failover.
      await route.findServer(error.code !== 0 || this.#tries > 2 ? server : null);
      if (this.#tries > 1) await pause(backOff(this.#tries - 2), this.#finished.signal);
      if (!this.#finished.signal.aborted) this.#send(route.server);
    }

    /** Ends the request and returns the callbacks to notify. */
    #finish() {
      this.#done?.();
      this.#done = null;
      this.#finished.abort();
      return this.#callbacks;
    }

    abort() {
      const callbacks = this.#finish();
      const { context, stats } = this;
      this.#inner?.destroy();
      this.#inner = null;
      stats.aborted = true;
      if (context) callbacks?.onAbort?.(stats, context, null);
    }

    destroy() {
      this.#finish();
      this.#callbacks = null;
      this.context = null;
      this.#inner?.destroy();
      this.#inner = null;
    }

    getCacheAge() {
      return this.#inner?.getCacheAge?.() ?? null;
    }

    /** @param {string} name */
    getResponseHeader(name) {
      return this.#inner?.getResponseHeader?.(name) ?? null;
    }
  };
}
