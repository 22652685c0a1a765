// Keeps a stream published: one WHIP session after another, at any origin, until it is refused for good.
import { PublisherError, explainPublishing } from './publisher-errors.js';
import { DENIED, UNAVAILABLE, awaitsOwnSlot, hasStatus, retryDelay } from './request.js';
import { PROBE_MS, lives } from './servers.js';
import { Uplink } from './uplink.js';
import { backOff, firstOf, nextEvent, pause } from './waiting.js';

/** @import { Capture } from './capture.js' */
/** @import { Origins } from './origins.js' */
/** @import { Encoding } from './publisher-types.js' */
/** @import { Token } from './token.js' */

/**
 * @typedef {object} ReconnectionOwner
 * @property {Origins} origins
 * @property {Token} token
 * @property {Capture} capture
 * @property {Encoding} encoding
 * @property {number} stoppedAt the end of the last run, whose session the node may still have
 * @property {() => Promise<void>} awaitToken
 * @property {() => void} onLive
 * @property {(error: PublisherError | null) => void} onLost
 */

/** Statuses after which the node may have created a session whose answer was lost. */
const UNANSWERED = [0, 502, 504];
/** The cluster releases a lost origin's stream within a second, and viewers wait for it. */
const HANDOVER = { withinMs: 3000, retryMs: 100 };
/** Sessions that end sooner, as in a browser without a usable network, are repeated ever more slowly. */
const BRIEF_MS = 3000;
/** Longer waits would outlast `[ingest] reconnect_window`, and end the stream. */
const RETRY_MAX_MS = 3000;

export class Reconnection {
  /** @type {Uplink | null} */
  uplink = null;
  /** Sessions that were lost. */
  count = 0;
  #owner;
  /** Failed offers since the last session. */
  #failures = 0;
  #briefSessions = 0;
  #hasPublished = false;
  #lostAt;
  /** The last node gave no reason, so another publisher may have the stream. */
  #isUnexplained = false;
  #mayAskAgain = false;
  #outdated = new AbortController();
  /** Aborted whenever the stream is live again. */
  #return = new AbortController();

  /** @param {ReconnectionOwner} owner */
  constructor(owner) {
    this.#owner = owner;
    this.#lostAt = owner.stoppedAt;
  }

  /** Sends the capture's present tracks, in a new session if need be. */
  async followCapture() {
    const { uplink } = this;
    if (!uplink) return;
    const hasFollowed = await uplink.follow(this.#owner.capture);
    if (!hasFollowed && uplink === this.uplink) this.#outdated.abort();
  }

  /**
   * Runs until `signal` aborts, or throws why it must not go on.
   * @param {AbortSignal} signal
   */
  async run(signal) {
    const { origins } = this.#owner;
    signal.addEventListener('abort', () => this.#close());
    while (!signal.aborted) {
      const mayBeReplaced = this.#hasPublished && (this.#failures > 0 || this.#isUnexplained);
      if (mayBeReplaced && (await origins.isReplaced(signal))) throw new PublisherError('taken-over');
      if (signal.aborted) return;
      const usedToken = this.#owner.token.value;
      try {
        await this.#runSession(signal);
      } catch (error) {
        this.#close();
        if (error instanceof PublisherError) throw error;
        if (!signal.aborted) await this.#afterFailure(error, usedToken, signal);
      }
      this.#close();
    }
  }

  #onLive() {
    this.#return.abort();
    this.#return = new AbortController();
    this.#owner.onLive();
  }

  /** @param {AbortSignal} signal */
  #watchOrigins(signal) {
    this.#owner.origins.watchSilent(firstOf([signal, this.#return.signal]));
  }

  #close() {
    this.uplink?.session.end();
    this.uplink = null;
  }

  /** @param {AbortSignal} signal */
  async #runSession(signal) {
    const { origins, capture, encoding, token } = this.#owner;
    const uplink = new Uplink(encoding, (isOut) => {
      if (isOut) {
        this.#owner.onLost(null);
        this.#watchOrigins(signal);
      } else {
        this.#onLive();
      }
    });
    this.uplink = uplink;
    this.#outdated = new AbortController();
    // Listen before the offer: the connection may come up while the answer is being applied.
    uplink.pc.addEventListener('connectionstatechange', () => {
      if (uplink.pc.connectionState === 'connected' && this.uplink === uplink) this.#onLive();
    });
    await uplink.open(capture, origins.endpoint);
    if (signal.aborted) return;
    origins.noteSession(uplink.session);
    uplink.session.followToken(token);
    const openedAt = performance.now();
    const next = await uplink.watch(origins.server, () => origins.others(), firstOf([signal, this.#outdated.signal]));
    if (signal.aborted) return;
    const { reached, lacksRelay } = uplink.session;
    const isUnreached = !reached && !this.#outdated.signal.aborted;
    this.#hasPublished ||= reached;
    this.#failures = 0;
    this.#lostAt = performance.now();
    this.#mayAskAgain = true;
    const unreachedCode = lacksRelay ? 'turn-failed' : 'media-unreachable';
    this.#owner.onLost(isUnreached ? new PublisherError(unreachedCode) : null);
    if (next) {
      origins.server = next;
      this.#isUnexplained = true;
    } else {
      await this.#findOutWhy(uplink, isUnreached, signal);
    }
    this.count += 1;
    this.#briefSessions = this.#lostAt - openedAt < BRIEF_MS ? this.#briefSessions + 1 : 0;
    if (this.#briefSessions < 2) return;
    this.#close();
    await pause(backOff(this.#briefSessions - 1), signal);
  }

  /**
   * @param {Uplink} uplink
   * @param {boolean} isUnreached
   * @param {AbortSignal} signal
   */
  async #findOutWhy({ session }, isUnreached, signal) {
    const { origins } = this.#owner;
    let end = await origins.askWhyLost(session, this.#hasPublished, signal);
    // Probe first: an offer to a dead host would wait for its full timeout.
    const isUp = !end.final && !isUnreached && (await lives(origins.server, PROBE_MS * 2));
    if (isUp && !end.reason) end = await origins.askWhyLost(session, this.#hasPublished, signal);
    if (end.final) throw new PublisherError(end.final);
    if (!isUp) origins.next();
    this.#isUnexplained = !isUp && !end.reason;
  }

  /**
   * Waits until the next offer is due, or throws if there must be none.
   * @param {unknown} error
   * @param {string | null} usedToken
   * @param {AbortSignal} signal
   */
  async #afterFailure(error, usedToken, signal) {
    const { origins, token } = this.#owner;
    const failures = this.#failures;
    const isDenied = hasStatus(error, ...DENIED) && !(this.#hasPublished && awaitsOwnSlot(error, failures));
    if (isDenied && token.value !== usedToken) return;
    // A device that has slept has missed the renewal.
    if (isDenied && this.#mayAskAgain && token.hasFunction) {
      this.#mayAskAgain = false;
      token.discard();
      await this.#owner.awaitToken();
      return;
    }
    const isBusy = hasStatus(error, 409);
    const { slug } = Object(error);
    if (performance.now() - this.#lostAt < HANDOVER.withinMs && (isBusy || slug === 'no-quorum')) {
      this.#isUnexplained = true;
      await pause(HANDOVER.retryMs, signal);
      return;
    }
    if (slug === 'no-location') throw new PublisherError('bad-address', 'the server there is no Headwater node');
    // A 409 on a retry is temporary: the node may still have our previous session.
    const isFirstOffer = this.count === 0 && failures === 0;
    if (isDenied || hasStatus(error, 400, 415, 422) || (isBusy && isFirstOffer)) throw error;
    this.#failures += 1;
    this.#owner.onLost(isBusy && this.#hasPublished ? null : explainPublishing(error));
    if (hasStatus(error, ...UNANSWERED)) origins.noteLostAnswer();
    const { server } = origins;
    // After one lost answer, retry on the same node: it knows best about its own sessions.
    const retryHere = hasStatus(error, 0) && failures === 0 && (await lives(server, PROBE_MS * 2));
    if (hasStatus(error, ...UNAVAILABLE) && !retryHere) origins.next();
    if (hasStatus(error, 0) && !retryHere) this.#watchOrigins(signal);
    // One node's `Retry-After` does not apply to the next.
    const delayMs = retryDelay(failures, origins.server === server ? error : null);
    const waitMs = hasStatus(error, 429) ? delayMs : Math.min(delayMs, RETRY_MAX_MS);
    await nextEvent(window, ['online'], firstOf([signal, AbortSignal.timeout(Math.round(waitMs))]));
  }
}
