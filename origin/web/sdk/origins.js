// The origins that a publisher may use, and what they say about its stream.
import { WATCH_MS, watch } from './reachability.js';
import { DENIED, hasStatus, json, withQuery } from './request.js';
import { NO_REDIRECT } from './servers.js';
import { firstOf, nextEvent, pause } from './waiting.js';

/** @import { PublisherErrorCode } from './publisher-errors.js' */
/** @import { Server, Servers } from './servers.js' */
/** @import { Session } from './session.js' */
/** @import { Token } from './token.js' */
/** @import { PageStatus } from './types.js' */

const NODES_REFRESH_MS = 30_000;
/** After a failure. */
const NODES_RETRY_MS = 3000;
/** Timeout of the request for the stream's current publisher. */
const QUERY_TIMEOUT_MS = 3000;
/** Polling for the new publisher after a takeover: the cluster has to agree on it first. */
const TAKEOVER_POLL_MS = 250;
const TAKEOVER_POLLS = 20;
/** How long a session whose answer was lost may last. */
const ORPHAN_MS = 20_000;

export class Origins {
  /** The one in use. */
  server;
  #servers;
  #stream;
  #token;
  /**
   * The ids of this publisher's sessions.
   * @type {string[]}
   */
  #ids = [];
  /** Until this time, a session that sends nothing may be our own orphaned one. */
  #orphanUntil = 0;
  /** @type {Set<Server>} */
  #watched = new Set();

  /**
   * @param {Servers} servers in order of preference
   * @param {string} stream
   * @param {Token} token
   */
  constructor(servers, stream, token) {
    this.#servers = servers;
    this.#stream = stream;
    this.#token = token;
    [this.server] = servers.list;
  }

  get endpoint() {
    const redirects = this.#servers.isFixed || performance.now() < this.#orphanUntil ? NO_REDIRECT : null;
    return withQuery(`${this.server.url}/whip/${this.#stream}`, { token: this.#token.value, redirects });
  }

  others() {
    return this.#servers.list.filter((one) => one !== this.server);
  }

  /** Changes to the next, because the current one is down, full or draining. */
  next() {
    const all = this.#servers.list;
    this.server = all[(all.indexOf(this.server) + 1) % all.length];
  }

  /**
   * Probes each origin for as long as it is silent. Requests to it wait meanwhile, and go out when it answers.
   * @param {AbortSignal} signal
   */
  watchSilent(signal) {
    for (const server of this.#servers.list) if (!this.#watched.has(server)) this.#watch(server, signal);
  }

  /**
   * @param {Server} server
   * @param {AbortSignal} signal
   */
  async #watch(server, signal) {
    this.#watched.add(server);
    for (let isSilent = true; isSilent && !signal.aborted;) {
      const sentAt = performance.now();
      const isUp = await watch(server.url, signal);
      isSilent = !isUp && performance.now() - sentAt > WATCH_MS / 2;
    }
    this.#watched.delete(server);
  }

  /** @param {Session} session */
  noteSession({ location, endpoint }) {
    this.server = this.#servers.sentOnTo(endpoint) ?? this.server;
    if (location) this.#ids = [...this.#ids.slice(-16), location.slice(location.lastIndexOf('/') + 1)];
  }

  /** The node may have made a session for an offer whose answer was lost. */
  noteLostAnswer() {
    this.#orphanUntil = performance.now() + ORPHAN_MS;
  }

  /**
   * Keeps the list of origins current, and learns when each token expires.
   * @param {AbortSignal} signal
   */
  async follow(signal) {
    while (!signal.aborted) {
      const { url } = this.server;
      const token = this.#token.value;
      let waitMs = NODES_REFRESH_MS;
      try {
        const { nodes = [], access_left_ms: leftMs } = await this.#status({ nodes: 'best' });
        // An older node also names the relays that take no publishers.
        this.#servers.merge(
          nodes.filter((node) => node.this || node.rank || node.role !== 'relay'),
          url,
        );
        this.#token.noteLifetime(token, leftMs);
      } catch (error) {
        // The offer reports a refusal or an unreachable node.
        if (!hasStatus(error, 404, ...DENIED)) waitMs = NODES_RETRY_MS;
      }
      if (token === this.#token.value)
        await nextEvent(this.#token, ['fresh'], firstOf([signal, AbortSignal.timeout(waitMs)]));
    }
  }

  /** @param {Record<string, string>} query */
  #status(query = {}) {
    const url = withQuery(`${this.server.url}/publish/${this.#stream}/-/status`, {
      token: this.#token.value,
      ...query,
    });
    return /** @type {Promise<PageStatus>} */ (json(url, { signal: AbortSignal.timeout(QUERY_TIMEOUT_MS) }));
  }

  /**
   * Asks the node about a lost session. `reason` is empty if it gives none in time, and `final` is set if the publisher
   * must not reconnect.
   * @param {Session} session
   * @param {boolean} hasPublished a publisher that never had the stream cannot have been replaced
   * @param {AbortSignal} signal
   * @returns {Promise<{reason: string | null, final: PublisherErrorCode | null}>}
   */
  async askWhyLost(session, hasPublished, signal) {
    const firstCheck = hasPublished && this.isReplaced(signal);
    const reason = await session.fetchEndReason();
    if (reason === 'session-kicked') return { reason, final: 'kicked' };
    let replaced = await firstCheck;
    const takenOver = reason === 'session-replaced';
    for (let polls = 0; takenOver && replaced === false && polls < TAKEOVER_POLLS; polls += 1) {
      await pause(TAKEOVER_POLL_MS, signal);
      replaced = await this.isReplaced(signal);
    }
    // The status has the last word, if the node gives one.
    const isFinal = replaced ?? takenOver;
    return { reason, final: isFinal ? 'taken-over' : null };
  }

  /**
   * Whether another publisher has the stream now. Without this check, two pages would replace each
   * other forever on a node that allows takeovers. Null if the node does not say.
   * @param {AbortSignal} signal
   */
  async isReplaced(signal) {
    while (!signal.aborted) {
      const status = await this.#status().catch(() => null);
      if (!status) return null;
      const other = status.publisher;
      if (!other || this.#ids.some((own) => own.startsWith(other.id))) return false;
      if (performance.now() > this.#orphanUntil || other.sending) return true;
      if (other.sending === false) return false;
      // Only the node that has the session knows whether it is sending.
      await pause(4 * TAKEOVER_POLL_MS, signal);
    }
    return null;
  }
}
