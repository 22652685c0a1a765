// The player: runs one engine after another on a video element, and reports its state.
import { Attempts } from './attempts.js';
import { cmcdState, formatCmcd } from './cmcd.js';
import { PlayerError, explain } from './errors.js';
import { Hold } from './hold.js';
import { Interstitials } from './interstitials.js';
import { Lateness } from './lateness.js';
import { DENIED, hasStatus } from './request.js';
import { Route } from './route.js';
import { Servers, baseOf } from './servers.js';
import { Slate } from './slate.js';
import { parseSource, randomId } from './source.js';
import { StreamStatus } from './status.js';
import { aborted, firstOf, pause } from './waiting.js';

/** @import { Engine, EngineContext, MediaStats, PlayerOptions, PlayerState, PlayerStats, Quality } from './types.js' */

const MEASURE_MS = 500;
const REPORT_MS = 60_000;
/** Devices with a larger error of their clock get a notice. */
const WRONG_CLOCK_MS = 300_000;
/** The node may end a preview this much earlier than the player expects: it counts in whole seconds. */
const PREVIEW_MARGIN_MS = 1500;
const PAYMENT_POLL_MS = 2000;

/** @type {Partial<Record<PlayerState, string>>} */
const STATE_MESSAGES = {
  connecting: 'Connecting',
  reconnecting: 'Reconnecting',
  buffering: 'Buffering',
  paused: 'Paused',
  away: 'The stream is interrupted',
};

/** Events: `state`, `latency`, `quality`, `error`, `ad` and `report`, each with its `detail`. */
export class Player extends EventTarget {
  /** @type {PlayerState} */
  state = 'idle';
  /** What to tell the viewer about the state. */
  message = '';
  /**
   * The last error, until playback resumes.
   * @type {PlayerError | null}
   */
  error = null;
  /**
   * Milliseconds from capture to screen.
   * @type {number | null}
   */
  latency = null;
  /**
   * The video's layers or renditions, largest first.
   * @type {Quality[]}
   */
  qualities = [];
  /** @type {Route | null} */
  route = null;
  #options;
  #hold;
  #slate;
  /** @type {Interstitials | null} */
  #interstitials = null;
  /** @type {AbortController | null} */
  #run = null;
  /** @type {Engine | null} */
  #engine = null;
  #status;
  /** Whether the current engine has played. */
  #hasPlayed = false;
  /** @type {MediaStats} */
  #mediaStats = {};
  #counts = { startupMs: /** @type {number | null} */ (null), stalls: 0, reconnects: 0 };
  #startedAt = 0;
  /** @type {number | null} */
  #mediaTime = null;
  /** WebKit without compositing has `requestVideoFrameCallback`, but never calls back. */
  #getsFrameCallbacks = false;
  /** @type {number[]} */
  #latencies = [];
  #lateness = new Lateness();
  /** Since when the video has stood, and for how long before. */
  #rebuffering = { since: /** @type {number | null} */ (null), milliseconds: 0 };
  /** Whether the node is still to be told the start-up time. A wait for the stream is no part of one. */
  #owesStartup = false;
  /** The codes of the notices given in this run. */
  #noticed = new Set();
  #session = '';
  #reportedAt = 0;

  /**
   * @param {HTMLVideoElement} video
   * @param {PlayerOptions} options
   */
  constructor(video, options) {
    super();
    this.video = video;
    video.playsInline = true;
    this.#options = { ...options };
    this.#status = new StreamStatus(this.#options);
    this.#hold = new Hold(video);
    this.#slate = new Slate(video);
  }

  /** The ad on screen, with the element that plays it. */
  get ad() {
    const current = this.#interstitials?.current;
    return current ? { ...current.slot.ad, video: current.video } : null;
  }

  get running() {
    return this.#run !== null;
  }

  /** The capture time of the frame on screen, in milliseconds since 1970 by the stream's clock. */
  get mediaTime() {
    const hasNoFrames = document.hidden || this.video.videoWidth === 0 || !this.#getsFrameCallbacks;
    return (hasNoFrames && this.#hasPlayed ? this.#engine?.captureTime(null) : null) ?? this.#mediaTime;
  }

  /** The stream's clock, in milliseconds since 1970. */
  get time() {
    return this.#status.time();
  }

  /** @returns {PlayerStats} */
  get stats() {
    const { videoWidth, videoHeight } = this.video;
    return {
      ...this.#mediaStats,
      ...this.#counts,
      protocol: this.#engine?.name ?? null,
      node: this.route?.server.name ?? null,
      width: videoWidth || null,
      height: videoHeight || null,
      latencyMs: this.latency,
      targetMs: this.#status.targetMs,
    };
  }

  /** `auto`, or the highest resolution to play, such as `360p`. */
  get quality() {
    return this.#maxHeight() < Infinity ? `${this.#maxHeight()}p` : 'auto';
  }

  set quality(quality) {
    this.#options.quality = quality;
    this.#engine?.chooseQuality();
    this.#emitQuality();
  }

  get token() {
    return this.#options.token ?? null;
  }

  /** Used from the next connection on. A player that was refused starts again. */
  set token(token) {
    this.#options.token = token;
    if (this.state === 'failed') this.play();
  }

  /** Starts, or resumes after a pause. */
  play() {
    if (this.#run) {
      this.#resume();
      return;
    }
    const run = new AbortController();
    this.#run = run;
    this.error = null;
    this.#counts = { startupMs: null, stalls: 0, reconnects: 0 };
    this.#rebuffering = { since: null, milliseconds: 0 };
    this.#owesStartup = true;
    this.#startedAt = this.#reportedAt = performance.now();
    this.#session = randomId();
    this.#setState('connecting');
    this.#playUntil(run.signal).catch((cause) => {
      if (run.signal.aborted) return;
      const error = Object.assign(explain(cause), { fatal: true });
      this.#end();
      this.#fail(error, 'failed');
    });
  }

  /** Disconnects, and keeps the last frame on screen. */
  pause() {
    this.#hold.take();
    this.#end();
    this.#setState('paused');
  }

  /** Disconnects, and clears the screen. */
  stop() {
    this.#end();
    this.#hold.drop();
    this.#mediaTime = null;
    this.#setState('idle');
  }

  /** Asks the node for `qualities` again, as when a menu opens. */
  async refreshQualities() {
    const engine = this.#engine;
    // The list stays as it is while the node does not answer.
    const qualities = await engine?.qualities().catch(() => null);
    if (!qualities || engine !== this.#engine) return;
    this.qualities = qualities;
    this.#emitQuality();
  }

  #end() {
    const run = this.#run;
    this.#run = null;
    run?.abort();
    this.route?.stop();
    this.#closeEngine();
    this.#noticed.clear();
    this.#interstitials = null;
  }

  #closeEngine() {
    this.#engine?.close();
    this.#engine = null;
    this.#hasPlayed = false;
    this.#mediaStats = {};
    this.#latencies = [];
    this.latency = null;
    this.#lateness.restart();
  }

  /** @param {AbortSignal} signal */
  async #playUntil(signal) {
    const options = this.#options;
    const { base, stream, token } = parseSource(options.src);
    options.token ??= token;
    const given = (options.servers ?? []).map((one) => baseOf(one)).filter((one) => one !== null);
    const servers = new Servers(base, given);
    const route = new Route(servers, () => this.#onRouteChange());
    const attempts = new Attempts(options.protocol, this.video, route);
    this.route = route;
    route.start();
    const onAnswer = () => this.#onStatus(stream, signal);
    this.#status.follow({ stream, route, servers, report: () => this.#takeReport(), onAnswer }, signal);
    this.#watchElement(signal);
    while (!signal.aborted) {
      const { engine: Class, hasFallback, isWaiting } = attempts;
      if (!Class) throw new PlayerError('unsupported', `it lacks ${options.protocol === 'webrtc' ? 'WebRTC' : 'HLS'}`);
      const { server } = route;
      const usedToken = this.token;
      /** @type {EngineContext} */
      const context = {
        video: this.video,
        stream,
        route,
        status: this.#status,
        hold: this.#hold,
        options,
        hasFallback,
        isWaiting,
        resume: () => this.#resume(),
        maxHeight: () => this.#maxHeight(),
        cmcd: (keys) => this.#cmcd(keys),
      };
      const cause = await this.#attempt(new Class(context), signal);
      if (signal.aborted) return;
      const hasPlayed = this.#hasPlayed;
      this.#hold.take();
      this.#closeEngine();
      if (await this.#awaitsPayment(cause, signal)) continue;
      if (hasPlayed) this.#counts.reconnects += 1;
      if (hasPlayed) this.#rebuffering.since ??= performance.now();
      if (hasPlayed) this.#setState('reconnecting');
      const { error, delayMs } = await attempts.after({
        error: cause,
        server: hasPlayed ? route.server : server,
        hasPlayed,
      });
      if (signal.aborted) return;
      if (error?.fatal && this.token !== usedToken && error.code !== 'kicked') continue;
      if (error?.fatal) throw error;
      if (error) this.#showFailure(error);
      await pause(delayMs, signal);
    }
  }

  /**
   * @param {string} stream
   * @param {AbortSignal} signal
   */
  #onStatus(stream, signal) {
    this.#showSlate();
    if (!this.#status.hasAds || this.#interstitials) return;
    this.#interstitials = new Interstitials(this, (detail) => this.#emit('ad', detail));
    this.#interstitials.follow(stream, signal);
  }

  #showSlate() {
    this.#slate.show(['waiting', 'away', 'ended'].includes(this.state) ? this.#status.slate : null);
  }

  /**
   * If a preview has ended the attempt, shows the offer until the viewer has paid, and returns true.
   * @param {unknown} cause
   * @param {AbortSignal} signal
   */
  async #awaitsPayment(cause, signal) {
    const status = this.#status;
    const wasPreview = status.isLocked(PREVIEW_MARGIN_MS);
    if (!wasPreview && (!hasStatus(cause, ...DENIED) || explain(cause).code === 'unsupported')) return false;
    await status.poll();
    const isLocked = status.isLocked(PREVIEW_MARGIN_MS);
    while (status.offer && status.isLocked(PREVIEW_MARGIN_MS) && !signal.aborted) {
      const { reason: message, url } = status.offer;
      this.#fail(Object.assign(new PlayerError('payment-required'), { message, url }), 'locked');
      await pause(PAYMENT_POLL_MS, signal);
      if (!signal.aborted) await status.poll();
    }
    if (this.state === 'locked') {
      this.error = null;
      this.#setState('connecting');
    }
    return wasPreview || isLocked || signal.aborted;
  }

  /**
   * Runs an engine to its end, and returns its error.
   * @param {Engine} engine
   * @param {AbortSignal} signal
   */
  async #attempt(engine, signal) {
    const finished = new AbortController();
    const until = firstOf([signal, finished.signal]);
    this.#engine = engine;
    const measure = async () => {
      for (await pause(MEASURE_MS, until); !until.aborted; await pause(MEASURE_MS, until)) await this.#measure(engine);
    };
    try {
      await Promise.race([engine.play(until), measure(), aborted(until)]);
      return null;
    } catch (error) {
      return error;
    } finally {
      finished.abort();
    }
  }

  /** @param {PlayerError} error */
  #showFailure(error) {
    if (error.code !== 'not-live' && error.code !== 'stream-ended') {
      this.#fail(error, 'reconnecting');
      return;
    }
    [this.#owesStartup, this.#rebuffering.since] = [false, null];
    if (this.#counts.startupMs === null && error.code === 'not-live') this.#fail(error, 'waiting');
    else this.#fail(new PlayerError('stream-ended'), 'ended');
  }

  #onRouteChange() {
    if (!this.#run) return;
    if (this.route?.allDown) this.#fail(new PlayerError('unreachable'), 'reconnecting');
    else if (performance.now() - (this.route?.moved?.at ?? -Infinity) < MEASURE_MS) this.#status.refresh();
  }

  /** @param {AbortSignal} signal */
  #watchElement(signal) {
    const { video } = this;
    /** @type {VideoFrameRequestCallback} */
    const onFrame = (_, frame) => {
      if (signal.aborted) return;
      video.requestVideoFrameCallback(onFrame);
      this.#getsFrameCallbacks = true;
      const captured = this.#engine?.captureTime(frame);
      if (captured === undefined) return;
      this.#mediaTime = captured;
      if (captured !== null) this.#latencies.push(this.#status.time(frame.expectedDisplayTime) - captured);
      // The first frame's callback may fire just before the element shows it.
      if (video.readyState >= video.HAVE_CURRENT_DATA) this.#hold.drop();
      if (!video.paused) this.#onPlaying();
    };
    video.requestVideoFrameCallback?.(onFrame);
    video.addEventListener('resize', () => this.refreshQualities(), { signal });
    video.addEventListener(
      'waiting',
      () => {
        if (this.state !== 'playing' || video.seeking || video.srcObject) return;
        this.#counts.stalls += 1;
        this.#rebuffering.since ??= performance.now();
        this.#lateness.noteStall(performance.now());
      },
      { signal },
    );
    // Media keys pause the video, and so may leaving picture-in-picture or full screen.
    video.addEventListener(
      'pause',
      () => {
        if (this.#hasPlayed && video.paused && !video.ended) this.#setState('paused');
      },
      { signal },
    );
    video.addEventListener('webkitendfullscreen', () => this.#resume(), { signal });
    window.addEventListener(
      'pagehide',
      () => {
        this.pause();
        window.addEventListener('pageshow', () => this.play(), { once: true });
      },
      { signal },
    );
  }

  /** Plays muted if the browser blocks autoplay with audio. Phones that save power block that too. */
  async #resume() {
    try {
      await this.video.play();
    } catch (error) {
      // `play()` also rejects when the video is paused or its source changes meanwhile.
      if (!(error instanceof DOMException) || error.name !== 'NotAllowedError' || !this.#run) return;
      if (this.video.muted) {
        this.#fail(new PlayerError('autoplay-blocked'), 'paused');
        return;
      }
      this.video.muted = true;
      await this.#resume();
    }
  }

  #onPlaying() {
    this.#hasPlayed = true;
    if (this.#counts.startupMs === null) this.#status.refresh();
    this.#counts.startupMs ??= performance.now() - this.#startedAt;
    const { since, milliseconds } = this.#rebuffering;
    if (since !== null) this.#rebuffering = { since: null, milliseconds: milliseconds + performance.now() - since };
    this.error = null;
    this.#setState('playing');
  }

  /** @param {Engine} engine */
  async #measure(engine) {
    const [now, sorted] = [performance.now(), this.#latencies.sort((a, b) => a - b)];
    this.#latencies = [];
    this.#status.checkForSleep();
    if (this.#status.isLocked()) throw new PlayerError('payment-required');
    const { mediaTime } = this;
    const unseen =
      this.state === 'playing' && mediaTime !== this.#mediaTime && mediaTime ? this.time - mediaTime : null;
    const latency = sorted[sorted.length >> 1] ?? unseen;
    const { stats, state } = await engine.measure(latency);
    if (engine !== this.#engine) return;
    this.#mediaStats = stats;
    if (state === 'playing' && !this.video.paused) {
      if (this.video.videoWidth === 0 || !this.#getsFrameCallbacks) this.#hold.drop();
      this.#onPlaying();
    } else if (state && state !== 'playing' && this.state !== 'paused' && !this.route?.allDown) {
      this.#setState(state);
    }
    if (latency !== null) {
      this.latency = latency;
      this.#emit('latency', { latency, target: this.#status.targetMs });
    }
    this.#giveNotices(now, latency);
    if (now - this.#reportedAt < REPORT_MS) return;
    this.#reportedAt = now;
    this.#emit('report', { ...this.stats, cmcd: this.#cmcd(this.#event()) });
  }

  /**
   * @param {number} now
   * @param {number | null} latency
   */
  #giveNotices(now, latency) {
    const { offsetMs, targetMs } = this.#status;
    const { state, mediaTime } = this;
    // A video that buffers shows no new frame to measure, but the one on screen grows older.
    const ageMs = latency ?? (state === 'buffering' && mediaTime ? this.time - mediaTime : null);
    const isKnown = ageMs !== null && offsetMs !== null && this.#engine?.name !== 'native';
    this.#lateness.noteFrame(now, state, isKnown ? ageMs - (targetMs ?? 0) : null);
    if (this.#lateness.isSlow(now) || this.#mediaStats.keyframesOnly) this.#notify('slow-connection');
    if (this.state === 'playing' && Math.abs(this.#status.deviceErrorMs) > WRONG_CLOCK_MS) this.#notify('wrong-clock');
  }

  /**
   * Reports, once, a problem that does not interrupt playback.
   * @param {PlayerError['code']} code
   */
  #notify(code) {
    if (this.#noticed.has(code)) return;
    this.#noticed.add(code);
    this.#emit('error', new PlayerError(code));
  }

  /** The CMCD that goes with each request for the stream's status. */
  #takeReport() {
    const { startupMs } = this.#counts;
    const msd = this.#owesStartup && startupMs !== null && Math.round(startupMs);
    this.#owesStartup &&= startupMs === null;
    return this.#cmcd({ ...this.#event(), msd });
  }

  #event() {
    const { stalls, reconnects, startupMs } = this.#counts;
    const sta = cmcdState(this.#run ? this.state : 'idle', startupMs !== null);
    const { since, milliseconds } = this.#rebuffering;
    const bsda = Math.round(milliseconds + (since === null ? 0 : performance.now() - since));
    return { e: 't', ts: Math.round(this.time), sta, bsa: stalls + reconnects, bsda };
  }

  /** @param {Record<string, string | number | boolean>} keys */
  #cmcd(keys) {
    // Totals go with events alone.
    return formatCmcd(
      { ...this.stats, ...(!keys.e && { dropped: null }) },
      { sid: this.#session, cid: parseSource(this.#options.src).stream, ...keys },
    );
  }

  #maxHeight() {
    return Number.parseInt(this.#options.quality ?? '', 10) || Infinity;
  }

  #emitQuality() {
    const { videoWidth: width, videoHeight: height } = this.video;
    const [best] = this.qualities;
    const limit =
      height >= (this.qualities.find((one) => one.height <= this.#maxHeight())?.height ?? 0) ? 'chosen' : 'connection';
    const reason = !best || height >= best.height ? 'highest' : limit;
    this.#emit('quality', { width, height, reason, qualities: this.qualities });
  }

  /**
   * @param {PlayerError} error
   * @param {PlayerState} state
   */
  #fail(error, state) {
    const isNew = error.code !== this.error?.code || error.fatal;
    this.error = error;
    this.#setState(state, error.message);
    if (isNew) this.#emit('error', error);
  }

  /**
   * @param {PlayerState} state
   * @param {string} message
   */
  #setState(state, message = STATE_MESSAGES[state] ?? '') {
    if (state === this.state && message === this.message) return;
    Object.assign(this, { state, message });
    this.#showSlate();
    this.#emit('state', { state, message });
  }

  /**
   * @param {string} type
   * @param {object} detail
   */
  #emit(type, detail) {
    this.dispatchEvent(new CustomEvent(type, { detail }));
  }
}
