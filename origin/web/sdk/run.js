// A player's run, from `play` to its end: one attempt after another, and what the viewer is told between them.
//
// `attempts.js` chooses each attempt's protocol and delay, `route.js` its node, and `playback.js` runs its engine.
import { Attempts } from './attempts.js';
import { PlayerError, REFUSALS } from './errors.js';
import { OUTAGE_PROBE_MS, Outage } from './outage.js';
import { hasStatus } from './request.js';
import { Route } from './route.js';
import { PROBE_MS, lives, serversFor } from './servers.js';
import { sourceOf } from './source.js';
import { firstOf, pause } from './waiting.js';

/** @import { Playback } from './playback.js' */
/** @import { Server } from './servers.js' */
/** @import { Emit, EngineContext, PlayerParts } from './types.js' */

/**
 * @typedef {object} RunOwner
 * @property {() => number} maxHeight
 * @property {EngineContext['onEvents']} onEvents
 * @property {(stream: string) => void} onStatus the node has sent the stream's status
 * @property {() => void} goLive
 * @property {Emit} emit
 *
 * @typedef {object} EndedAttempt
 * @property {unknown} cause the engine's error; null if it merely needs a new start
 * @property {boolean} hasPlayed
 * @property {boolean} wasLive
 * @property {Server} server the node at its start
 * @property {string | null} token the token at its start
 */

/** After this many failures to play a live stream's past, the player returns to live. */
const REWIND_FAILURES_MAX = 4;
/** A change of the route within this time of a move to another node counts as that move. */
const JUST_MOVED_MS = 500;

export class Run {
  /** Ends the current attempt, or the wait for the next. */
  #interruption = new AbortController();
  /** The same, when an outage is over. */
  #return = new AbortController();
  #rewindFailures = 0;
  /** Whether a refusal may be answered with a fresh token: once after each attempt that has played. */
  #mayRenewToken = false;
  #stream;
  #servers;
  #attempts;
  #outage;
  #parts;
  #playback;
  #owner;
  #signal;

  /**
   * Throws if the player's address is bad.
   * @param {PlayerParts} parts
   * @param {Playback} playback
   * @param {AbortSignal} signal ends the run
   * @param {RunOwner} owner
   */
  constructor(parts, playback, signal, owner) {
    const { options, video } = parts;
    const { base, stream } = sourceOf(options);
    this.#parts = parts;
    this.#playback = playback;
    this.#owner = owner;
    this.#signal = signal;
    this.#stream = stream;
    this.#servers = serversFor(base, options.servers);
    this.route = new Route(this.#servers, () => this.#onRouteChange());
    this.#attempts = new Attempts(options.protocol, video, this.route);
    const roundTripMs = () => parts.status.roundTripMs;
    this.#outage = new Outage(this.route, { roundTripMs, onReturn: () => this.#onReturn() }, signal);
  }

  /** The base URLs of the nodes that it knows. */
  get nodes() {
    return this.#servers.list.map(({ url }) => url);
  }

  /** Plays until the run's signal aborts. Throws the error after which there must be no further attempt. */
  async play() {
    const signal = this.#signal;
    await this.#awaitToken();
    if (signal.aborted) return;
    this.route.start();
    this.#followStatus();
    this.#playback.watchElement(signal);
    while (!signal.aborted) await this.#attempt();
  }

  /** Starts the next attempt at once, because the viewer has chosen another time or language. */
  interrupt() {
    this.#interruption.abort();
  }

  #awaitToken() {
    const { token, state } = this.#parts;
    return token.ready(this.#signal, (reason) => state.fail('reconnecting', new PlayerError('no-token', reason)));
  }

  #followStatus() {
    const { status, timeshift, reports } = this.#parts;
    const stream = this.#stream;
    const report = () => (timeshift.isRecorded ? null : reports.takeForStatus());
    const onAnswer = () => this.#owner.onStatus(stream);
    status.follow({ stream, route: this.route, servers: this.#servers, report, onAnswer }, this.#signal);
  }

  #onRouteChange() {
    if (this.#signal.aborted) return;
    const { allDown, moved } = this.route;
    if (allDown) {
      this.#showFailure(this.#outage.error);
      this.#outage.check();
    } else if (moved && performance.now() - moved.at < JUST_MOVED_MS) {
      this.#parts.status.refresh();
    }
  }

  /** What began before the outage ended may hang for long, so it is given up. */
  #onReturn() {
    const { state, status, timeshift } = this.#parts;
    this.#attempts.afterOutage();
    status.refresh();
    // A recording may still play from its buffer, with a request that hangs.
    if (state.name === 'playing' && timeshift.isLive) return;
    if (state.name === 'reconnecting') state.recover('reconnecting');
    const isStarting = this.#playback.engine !== null && !this.#playback.hasPlayed;
    const hasAnswer = performance.now() - this.route.answeredAt < OUTAGE_PROBE_MS;
    if (!isStarting || !hasAnswer) this.#return.abort();
  }

  /**
   * Shows why the player is reconnecting, as exactly as is known.
   * @param {PlayerError} error
   */
  #showFailure(error) {
    const { policy, state } = this.#parts;
    const violation = policy.causeOf(error);
    if (violation) state.fail('reconnecting', new PlayerError('blocked-by-policy', violation));
    else if (error.code === 'unreachable' && this.#outage.error.code === 'offline')
      this.#showFailure(this.#outage.error);
    else state.fail('reconnecting', error);
  }

  /** Runs one engine to its end, and waits until the next is due. */
  async #attempt() {
    const { token, timeshift, hold, state } = this.#parts;
    const playback = this.#playback;
    this.#interruption = new AbortController();
    this.#return = new AbortController();
    const chosen = this.#interruption.signal;
    const until = firstOf([this.#signal, chosen, this.#return.signal]);
    const start = { server: this.route.server, token: token.value, wasLive: timeshift.isLive };

    const link = { route: this.route, outage: this.#outage, onCutOff: () => this.#showFailure(this.#outage.error) };
    const failure = await playback.runEngine(this.#newEngine(), link, until);
    if (this.#signal.aborted) return;
    const cause = until.aborted ? null : failure;
    if (hasStatus(cause, 0)) this.#outage.check();

    const { hasPlayed } = playback;
    this.#mayRenewToken ||= hasPlayed;
    if (start.wasLive || hasPlayed || until.aborted) this.#rewindFailures = 0;
    hold.take();
    playback.closeEngine();
    if (chosen.aborted) {
      this.#attempts.afterChoice();
      state.clearError();
      if (!playback.staysPaused) state.set('buffering');
      return;
    }
    await this.#prepareRetry({ ...start, cause, hasPlayed }, until);
  }

  #newEngine() {
    const { video, status, hold, token, options, timeshift, reports } = this.#parts;
    const { engine: LiveEngine, hasFallback, isWaiting } = this.#attempts;
    /** @type {EngineContext} */
    const context = {
      video,
      stream: this.#stream,
      route: this.route,
      status,
      hold,
      token,
      options,
      hasFallback,
      isWaiting,
      resume: () => {
        if (!this.#playback.staysPaused) this.#playback.resume();
      },
      maxHeight: this.#owner.maxHeight,
      cmcd: (keys) => reports.cmcd(keys),
      onEvents: this.#owner.onEvents,
    };
    if (!timeshift.isLive) return timeshift.newEngine(context);
    if (LiveEngine) return new LiveEngine(context);
    throw new PlayerError('unsupported', `it lacks ${options.protocol === 'webrtc' ? 'WebRTC' : 'HLS'}`);
  }

  /**
   * Removes the cause of an attempt's end if it can, or else waits. Throws if there must be no further attempt.
   * @param {EndedAttempt} attempt
   * @param {AbortSignal} until ends the wait
   */
  async #prepareRetry(attempt, until) {
    const { timeshift, paywall, reports, state, token } = this.#parts;
    timeshift.reload();
    // A paywall's offer is about the live stream.
    if (!timeshift.isRecorded && (await paywall.awaitPayment(attempt.cause, this.#signal))) return;
    if (attempt.hasPlayed) {
      reports.tally.noteStandstill('reconnects');
      if (!this.#playback.staysPaused && !this.#outage.isOn) state.set('reconnecting');
    }

    const { error, delayMs } = await this.#decide(attempt);
    if (this.#signal.aborted) return;

    // A device that has slept has missed the token's renewal.
    const isRefused = error?.fatal && REFUSALS.includes(error.code);
    if (isRefused && this.#mayRenewToken && token.hasFunction) {
      this.#mayRenewToken = false;
      token.discard();
      await this.#awaitToken();
      return;
    }
    const hasNewToken = token.value !== attempt.token;
    if (error?.fatal && hasNewToken && error.code !== 'kicked') return;

    const wasRewound = !attempt.wasLive && !timeshift.isRecorded;
    if (wasRewound && (error?.fatal || this.#rewindFailures >= REWIND_FAILURES_MAX)) {
      this.#owner.goLive();
      this.#owner.emit('error', new PlayerError('no-rewind', error?.reason));
      return;
    }

    if (error?.fatal) throw error;
    if (error?.code === 'not-live' || error?.code === 'stream-ended') this.#showNoStream(error);
    else if (error && !this.#return.signal.aborted) this.#showFailure(error);
    await pause(delayMs, until);
  }

  /**
   * The error to show, if any, and the delay before the next attempt.
   * @param {EndedAttempt} attempt
   */
  async #decide({ cause, hasPlayed, wasLive, server }) {
    // An engine that has played has followed the route to its present node.
    if (wasLive)
      return this.#attempts.after({ error: cause, hasPlayed, server: hasPlayed ? this.route.server : server });

    if (!cause && this.#return.signal.aborted) return { error: null, delayMs: 0 };
    const decision = this.#attempts.afterArchive({ error: cause, hasPlayed });
    // While the node or its webhook is down, live would not play either.
    const isArchiveFailure = decision.error !== null && decision.error.code !== 'access-unavailable';
    if (isArchiveFailure && (await lives(this.route.server, 4 * PROBE_MS))) this.#rewindFailures += 1;
    return decision;
  }

  /**
   * Tells the viewer that the stream has not begun, is interrupted, or has ended.
   * @param {PlayerError} error
   */
  #showNoStream(error) {
    const { feed, status, state } = this.#parts;
    const { tally } = this.#parts.reports;
    this.#outage.end();
    tally.noteNoStream();
    feed.restart();
    // The stream's recording has ended with it.
    if (status.recordedFrom && tally.hasStarted) status.refresh();
    if (!tally.hasStarted && error.code === 'not-live') state.fail('waiting', error);
    else if (state.followsOutage) state.recover('away');
    else state.fail('ended', new PlayerError('stream-ended'));
  }
}
