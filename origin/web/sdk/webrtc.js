// Plays by WHEP, holds the target latency with the jitter buffer, and hands over when the node drains or fails.
import { AudioBacklog } from './audio-backlog.js';
import { Connection } from './connection.js';
import { PlayerError } from './errors.js';
import { matchLanguage, primaryOf } from './language.js';
import { awaitsOwnSlot, messageOf, request, withQuery } from './request.js';
import { lost } from './session.js';
import { bestWithin } from './source.js';
import { NO_REDIRECT } from './servers.js';
import { Standby } from './standby.js';
import { aborted, backOff, firstOf, nextEvent, pause } from './waiting.js';

/** @import { Server } from './servers.js' */
/** @import { Engine, EngineContext, Quality } from './types.js' */

/** How long the node may delay its answer until the stream is live. */
const WAIT_SECONDS = 20;
/** Limit for all players in the page, since each takes one of HTTP/1.1's six connections. Further players poll. */
const WAITING_REQUESTS_MAX = 2;
let waitingRequests = 0;
/** Time to connect, if HTTP can take over. */
const FALLBACK_AFTER_MS = 4000;
/** Average interval of the check for a draining node. A draining node waits longer than this. */
const DRAIN_POLL_MS = 2000;
/** The first handover attempts come quickly, later ones rarely: a node may drain for hours. */
const QUICK_HANDOVERS = 4;
const HANDOVER_RETRY_MS = 10_000;
/** Attempts to select the chosen layer on a new connection: it may start late. */
const LAYER_TRIES = 6;
/** The node's video timestamps are the capture time at 90 kHz, modulo 2^32. */
const TICKS_PER_MS = 90;
/** A larger latency means that the timestamps are not capture times. */
const PLAUSIBLE_MS = 60_000;
/** Browsers buffer no more audio than this. */
const JITTER_BUFFER_MAX_MS = 3000;
/** The usual latency besides the jitter buffer, until it is measured. */
const TRANSIT_MS = 80;
/** The share of the latency's error that one measurement corrects, and the error that is left alone. */
const CORRECTION = 0.4;
const TOLERANCE_MS = 8;

/** @implements {Engine} */
export class WebRtcEngine {
  /** @readonly */
  name = 'webrtc';
  #context;
  #connection = new Connection();
  /**
   * During a handover: the connection to the new node, already receiving.
   * @type {Connection | null}
   */
  #next = null;
  #attachedAt = Infinity;
  /** @type {number | null} */
  #jitterBufferMs = null;
  #backlog = new AudioBacklog();
  /**
   * Replaces the connection that is being shown; null while that is under way.
   * @type {(() => void) | null}
   */
  #renew = null;

  static isSupported() {
    return 'RTCPeerConnection' in window && Boolean(window.RTCPeerConnection);
  }

  /** @param {EngineContext} context */
  constructor(context) {
    this.#context = context;
  }

  /** @param {AbortSignal} signal */
  async play(signal) {
    const { route, isWaiting, hold } = this.#context;
    const done = route.trackRequest();
    const waits = isWaiting && waitingRequests < WAITING_REQUESTS_MAX;
    if (waits) waitingRequests += 1;
    const mode = { wait: waits, redirects: route.redirects };
    await this.#open(this.#connection, route.server, firstOf([signal, route.leaving]), mode).finally(() => {
      if (waits) waitingRequests -= 1;
      done();
    });
    route.noteAnswer(this.#connection.session.endpoint);
    for (;;) {
      await this.#receive(signal);
      if (!this.#next || signal.aborted) return;
      hold.take();
      this.#connection.session.end();
      this.#connection = this.#next;
      this.#next = null;
    }
  }

  close() {
    this.#context.route.media = null;
    this.#connection.session.end();
    this.#next?.session.end();
    this.#context.video.srcObject = null;
  }

  /**
   * @param {Connection} connection
   * @param {Server} server
   * @param {AbortSignal} signal
   * @param {{wait?: boolean, standby?: boolean, redirects?: string | null}} mode whether the node waits for the stream to
   * start, holds it back, or may send the offer on
   */
  async #open(connection, server, signal, { wait = false, standby = false, redirects = NO_REDIRECT } = {}) {
    const { stream, token, options, status, onEvents } = this.#context;
    connection.events.onmessage = ({ data }) => onEvents([JSON.parse(data)]);
    const { language, targetLatency } = options;
    const query = {
      token: token.value,
      language: language && (matchLanguage(status.languages, language) ?? primaryOf(language)),
      wait: wait ? String(WAIT_SECONDS) : null,
      standby: standby ? '1' : null,
      redirects,
      target_latency_ms: targetLatency?.toFixed(),
    };
    await connection.session.open(
      withQuery(`${server.url}/whep/${stream}`, query),
      signal,
      wait ? WAIT_SECONDS * 1000 : 0,
    );
    connection.session.followToken(token);
    if (this.#jitterBufferMs !== null) connection.setJitterBuffer(this.#jitterBufferMs);
  }

  /**
   * Shows the connection's media until it is lost, or the route leaves its node.
   * @param {AbortSignal} signal
   */
  async #receive(signal) {
    const { route, video, hasFallback } = this.#context;
    const connection = this.#connection;
    signal.throwIfAborted();
    const standby = new Standby(this.#context, connection, (...given) => this.#open(...given, { standby: true }));
    route.media = {
      progress: () => connection.progress,
      isSteady: () => connection.hasAudio,
      onSilence: () => standby.wake(),
    };
    this.#attachedAt = performance.now();
    video.srcObject = connection.media;
    this.#context.resume();
    if (this.#context.maxHeight() < Infinity) this.chooseQuality();
    const finished = new AbortController();
    const until = firstOf([signal, route.leaving, finished.signal]);
    this.#watchDrain(until);
    const renew = async () => {
      this.#renew = null;
      const error = await this.#connectNext(route.server, until);
      // A token without a spare session must give up this one first.
      if (error && !awaitsOwnSlot(error, 0)) {
        this.#renew ??= renew;
        return;
      }
      this.#jitterBufferMs = null;
      this.#context.hold.take();
      finished.abort();
    };
    this.#renew = renew;
    const replaced = this.#handOverTo(standby, firstOf([signal, finished.signal]));
    const reason = await Promise.race([
      lost(connection.pc, hasFallback ? FALLBACK_AFTER_MS : undefined),
      connection.session.forgotten(() => connection.progress, until),
      aborted(until),
    ]);
    // Without a reason, the route has left the node. A standby session is then faster than a new attempt.
    if (!reason && !this.#next && !signal.aborted && standby.isReady) {
      standby.wake();
      await Promise.race([replaced, nextEvent(standby, ['gone'], firstOf([signal, finished.signal]))]);
    }
    finished.abort();
    if (!reason) return;
    if (!connection.session.reached) throw new PlayerError('media-unreachable', `the connection is ${reason}`);
    this.#context.hold.take();
    if (reason === 'closed' && (await connection.session.fetchEndReason()) === 'session-kicked')
      throw new PlayerError('kicked');
  }

  /**
   * Keeps a standby session, and makes it the next connection once it has been woken and has media.
   * @param {Standby} standby
   * @param {AbortSignal} signal
   */
  async #handOverTo(standby, signal) {
    const next = await standby.run(signal);
    if (!next) return;
    this.#next?.session.end();
    this.#next = next.connection;
    this.#context.route.moveTo(next.server, false);
  }

  /**
   * Hands over when the node drains, keeping the old connection until the new one has media.
   * @param {AbortSignal} signal
   */
  async #watchDrain(signal) {
    const { route } = this.#context;
    /** @type {Set<Server>} */
    const tried = new Set();
    let failed = 0;
    while (!signal.aborted) {
      await pause((failed < QUICK_HANDOVERS ? DRAIN_POLL_MS : HANDOVER_RETRY_MS) * (0.75 + Math.random() / 2), signal);
      const server = signal.aborted ? null : await route.successor(tried);
      if (signal.aborted) return;
      if (!server) {
        tried.clear();
        continue;
      }
      tried.add(server);
      failed += 1;
      const error = await this.#connectNext(server, signal);
      if (!error) route.moveTo(server);
    }
  }

  /**
   * Opens the connection for a handover. Resolves with null once it has media, or with its error.
   * @param {Server} server
   * @param {AbortSignal} signal
   */
  async #connectNext(server, signal) {
    const next = new Connection();
    try {
      await this.#open(next, server, signal);
      await next.waitForMedia(signal);
      this.#next?.session.end();
      this.#next = next;
      return null;
    } catch (error) {
      next.session.end();
      if (!signal.aborted) console.info(`handover to ${server.name} failed:`, messageOf(error));
      return error;
    }
  }

  /** @param {VideoFrameCallbackMetadata | null} frame */
  captureTime(frame) {
    if (frame && frame.presentationTime < this.#attachedAt) return undefined;
    const timestamp =
      frame?.rtpTimestamp ?? this.#connection.video.receiver.getSynchronizationSources()[0]?.rtpTimestamp;
    if (timestamp === undefined) return null;
    const now = Math.round(this.#context.status.time());
    // `| 0` takes the difference modulo 2^32, with a sign.
    const ageTicks = (now * TICKS_PER_MS - timestamp) | 0;
    const ageMs = ageTicks / TICKS_PER_MS;
    return Math.abs(ageMs) < PLAUSIBLE_MS ? now - ageMs : null;
  }

  /** @param {number | null} latencyMs */
  async measure(latencyMs) {
    const { status, hasFallback } = this.#context;
    const { video, stats } = this.#connection;
    this.#steer(latencyMs);
    if (hasFallback && (status.targetMs ?? 0) > JITTER_BUFFER_MAX_MS)
      throw new PlayerError('unsupported', 'the target latency is too high for WebRTC');
    if (hasFallback && status.hasVideo && video.currentDirection === 'inactive') {
      throw new PlayerError('unsupported', 'WebRTC cannot carry the video to this browser');
    }
    const measured = await stats.measure();
    if (stats.decoder.hasFailed)
      throw new PlayerError('unsupported', 'it decodes none of the video that comes by WebRTC');
    const excessMs = stats.audioBufferMs === null ? null : stats.audioBufferMs - (status.targetMs ?? 0);
    if (this.#backlog.isDue(performance.now(), excessMs, measured.stats, stats.isLinkNarrow)) this.#renew?.();
    return measured;
  }

  /** @param {number | null} latencyMs */
  #steer(latencyMs) {
    const { targetMs } = this.#context.status;
    if (targetMs === null && this.#jitterBufferMs === null) return;
    const errorMs = (targetMs ?? 0) - (latencyMs ?? targetMs ?? 0);
    if (this.#jitterBufferMs !== null && Math.abs(errorMs) < TOLERANCE_MS) return;
    const wanted =
      this.#jitterBufferMs === null ? (targetMs ?? 0) - TRANSIT_MS : this.#jitterBufferMs + errorMs * CORRECTION;
    this.#jitterBufferMs = Math.max(0, Math.min(wanted, targetMs === null ? 0 : JITTER_BUFFER_MAX_MS));
    this.#connection.setJitterBuffer(this.#jitterBufferMs);
  }

  /** The layers that the publisher sends, largest first. */
  async qualities() {
    const url = this.#connection.session.layers;
    if (!url) return [];
    const response = await request(url);
    /** @type {Record<string, Quality[]>} */
    const byLine = await response.json();
    return Object.values(byLine)
      .flat()
      .filter(({ bitrate }) => bitrate);
  }

  async chooseQuality() {
    const { session, pc } = this.#connection;
    for (let tries = 0; tries < LAYER_TRIES && session.layers && pc.signalingState !== 'closed'; tries += 1) {
      try {
        const wanted = this.#context.maxHeight();
        // The node refuses a limit that no layer meets.
        const maxHeight =
          wanted < Infinity ? Math.max(wanted, bestWithin(await this.qualities(), wanted)?.height ?? 0) : undefined;
        await request(session.layers, {
          method: 'POST',
          headers: { 'content-type': 'application/json' },
          body: JSON.stringify({ maxHeight }),
        });
        if (!maxHeight || maxHeight === wanted) return;
      } catch (error) {
        console.info('the quality was not changed:', messageOf(error));
      }
      await pause(backOff(tries));
    }
  }
}
