// The player: runs one engine after another on a video element, and reports its state.
import { Attempts } from './attempts.js';
import { formatCmcd } from './cmcd.js';
import { DataFeed, isText } from './data.js';
import { PlayerError, REFUSALS, explain } from './errors.js';
import { Hold } from './hold.js';
import { AdElements } from './ad-elements.js';
import { Interstitials } from './interstitials.js';
import { KIT } from './kit.js';
import { matchLanguage } from './language.js';
import { Lateness } from './lateness.js';
import { Preload } from './preload.js';
import { DENIED, hasStatus, withQuery } from './request.js';
import { Route } from './route.js';
import { PROBE_MS, Servers, baseOf, lives } from './servers.js';
import { Slate } from './slate.js';
import { parseSource } from './source.js';
import { StreamStatus } from './status.js';
import { Tally } from './tally.js';
import { STATE_MESSAGES } from './texts.js';
import { DVR_DEFAULT_MS, Timeshift } from './timeshift.js';
import { Token } from './token.js';
import { aborted, firstOf, pause } from './waiting.js';

/** @import { Emitter, Engine, EngineContext, MediaStats, PlayerEvents, PlayerOptions } from './types.js' */
/** @import { PlayerState, PlayerStats, Quality, ReplayOptions, TokenSource } from './types.js' */
/** @import { Sports } from './sports.js' */

export { PlayerError };

const MEASURE_MS = 500;
/** Devices with a larger error of their clock get a notice. */
const WRONG_CLOCK_MS = 300_000;
/** The node may end a preview this much earlier than the player expects: it counts in whole seconds. */
const PREVIEW_MARGIN_MS = 1500;
const PAYMENT_POLL_MS = 2000;
/** After so many failures to play a live stream's past, the player returns to live. */
const REWIND_TRIES = 4;
/** For so long after an outage, a stream that is not live counts as interrupted: its publisher must reconnect too. */
const COMEBACK_MS = 15_000;
/** After a static screen's last frame, events go on by the clock, this much later. */
const STILL_VIDEO_MS = 2000;

const PlayerBase = /** @type {new () => Emitter<PlayerEvents>} */ (EventTarget);

/** Plays a stream, a recording or a clip on a video element. */
export class Player extends PlayerBase {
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
  /**
   * Captions, angles and replays. Their script is loaded when they are first needed.
   * @type {Sports | null}
   */
  sports = null;
  #feed = new DataFeed((event) => this.#emit('data', event));
  #options;
  #token;
  #timeshift;
  /** @type {Preload | null} */
  #preload = null;
  /** Ends the current attempt, or the wait for the next, because the viewer has chosen another time or language. */
  #choice = new AbortController();
  /** Whether the viewer has paused a recording or the past, which stay loaded. */
  #isHeld = false;
  /** The languages in the last `language` event. */
  #announced = '';
  #hold;
  #slate;
  /** @type {Interstitials | null} */
  #interstitials = null;
  #adElements = new AdElements();
  /** @type {AbortController | null} */
  #run = null;
  /** @type {Engine | null} */
  #engine = null;
  #status;
  /** Whether the current engine has played. */
  #hasPlayed = false;
  /** @type {MediaStats} */
  #mediaStats = {};
  #tally = new Tally();
  /** @type {number | null} */
  #mediaTime = null;
  /** WebKit without compositing has `requestVideoFrameCallback`, but never calls back. */
  #getsFrameCallbacks = false;
  /** @type {number[]} */
  #latencies = [];
  /** When the node or its webhook was last found to be down. */
  #outageAt = -Infinity;
  #lateness = new Lateness();
  /** The codes of the notices given in this run. */
  #noticed = new Set();

  /**
   * @param {HTMLVideoElement} video
   * @param {PlayerOptions} options
   */
  constructor(video, options) {
    super();
    this.video = video;
    video.playsInline = true;
    this.#options = { ...options };
    this.#token = new Token(options.token);
    this.#status = new StreamStatus(this.#options, this.#token);
    this.#timeshift = new Timeshift(this.#status);
    try {
      const { token, selection = null, dvrMs } = parseSource(options.src);
      if (!options.token) this.#token.replace(token);
      Object.assign(this.#timeshift, { selection, windowMs: options.dvr ?? dvrMs ?? DVR_DEFAULT_MS });
    } catch {
      // `play` reports it.
    }
    this.#hold = new Hold(video);
    this.#slate = new Slate(video);
  }

  /** The ad on screen, with the element that plays it. */
  get ad() {
    const current = this.#interstitials?.current;
    return current ? { ...current.slot.ad, video: current.video } : null;
  }

  /** Tells the ad server that the viewer has followed the `link` of the ad on screen. */
  reportAdClick() {
    this.#interstitials?.report('click');
  }

  get running() {
    return this.#run !== null;
  }

  /** The capture time of the frame on screen, in milliseconds since 1970 by the stream's clock. */
  get mediaTime() {
    const hasNoFrames = document.hidden || this.video.videoWidth === 0 || !this.#getsFrameCallbacks;
    return (hasNoFrames && this.#hasPlayed ? this.#engine?.captureTime(null) : null) ?? this.#mediaTime;
  }

  /** Whether `src` is a recording or a clip. */
  get recorded() {
    return this.#timeshift.selection !== null;
  }

  /** False for a recording, and while the viewer has gone back. */
  get live() {
    return this.#timeshift.isLive;
  }

  /** The capture times that `seek` reaches; null if there are none, or until they are known. */
  get seekable() {
    return this.#timeshift.range;
  }

  /** Like `mediaTime`, but a seek changes it at once. */
  get position() {
    return this.#timeshift.position ?? this.mediaTime;
  }

  /** The audio languages to choose from. */
  get languages() {
    if (this.#engine?.name === 'native') return [];
    return this.#timeshift.languages ?? (this.recorded ? [] : this.#status.languages);
  }

  /** The audio language. One that the stream lacks is remembered, and its default plays. */
  get language() {
    const [{ languages }, wanted] = [this, this.#options.language];
    return matchLanguage(languages, wanted) ?? languages.at(0) ?? wanted ?? null;
  }

  set language(language) {
    const before = this.language;
    this.#options.language = language;
    if (this.language !== before) this.#choice.abort();
    this.#emitLanguage();
  }

  /** The newest state of each track, as of the frame on screen. */
  get data() {
    return this.#feed.data;
  }

  /**
   * The captions to show: a language, a channel such as `CC1`, empty for the first, or `off`.
   * @returns {string}
   */
  get captions() {
    return this.#options.captions ?? 'off';
  }

  /** @param {string | null} captions */
  set captions(captions) {
    this.#options.captions = captions;
    this.sports?.update();
  }

  /** The chosen camera: one of the stream's angles, or null for the stream itself. */
  get angle() {
    return this.#options.angle || null;
  }

  set angle(angle) {
    this.#options.angle = angle;
    this.sports?.update();
  }

  /**
   * Shows a moment again, while live goes on in a corner. Resolves with whether it has begun.
   * @param {ReplayOptions} [options] by default the last ten seconds
   */
  async replay(options) {
    return (await this.#loadSports()).replay.start(options);
  }

  async #loadSports() {
    const { Sports } = await import('./sports.js');
    this.sports ??= new Sports(this, KIT, this.#feed, {
      status: this.#status,
      token: this.#token,
      options: this.#options,
    });
    this.sports.update();
    return this.sports;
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
      ...this.#tally.counts,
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

  /** @returns {string | null} */
  get token() {
    return this.#token.value;
  }

  /**
   * A fresh one of the same subject prolongs the session. A player that was refused starts again.
   * @param {TokenSource} token
   */
  set token(token) {
    if (!this.#token.replace(token)) return;
    if (!this.#timeshift.preloaded) this.#dropPreload();
    if (this.state === 'failed') this.play();
  }

  /** Gets a recording's `seekable` and `languages` without playing it. One that is missing is an `error` event. */
  async preload() {
    const { selection } = this.#timeshift;
    if (!selection) return;
    this.#preload ??= new Preload(selection, this.#newServers(), this.#token);
    const preload = this.#preload;
    const archive = await preload.archive;
    if (preload !== this.#preload) return;
    const { failure } = preload;
    if (failure instanceof PlayerError && this.state === 'idle' && !this.error)
      this.#fail(Object.assign(failure, { fatal: true }), 'idle');
    if (!archive || archive === this.#timeshift.preloaded) return;
    this.#timeshift.preloaded = archive;
    if (this.state === 'idle') {
      this.error = null;
      this.#setState('idle');
    }
    this.#emitTime();
    this.#emitLanguage();
  }

  #dropPreload() {
    this.#preload?.close();
    this.#preload = null;
  }

  /** The address of a live stream's newest keyframe, or of a recording's first frame; null if there is none. */
  async thumbnail() {
    if (this.recorded) {
      await this.preload();
      return this.#preload?.image() ?? null;
    }
    try {
      const { base, stream } = parseSource(this.#options.src);
      return withQuery(`${base}/api/v1/streams/${stream}/-/thumbnail.jpg`, { token: await this.#token.once() });
    } catch {
      // `play` reports it.
      return null;
    }
  }

  /**
   * Goes to the nearest time in `seekable`. The last seconds of a live stream mean live.
   * @param {number | Date | string} time a capture time, like `mediaTime`
   */
  seek(time) {
    const wanted = typeof time === 'number' ? time : new Date(time ?? NaN).getTime();
    if (Number.isNaN(wanted)) throw new TypeError(`“${time}” is not a time`);
    const wasLive = this.live;
    this.#timeshift.moveTo(wanted);
    const { position } = this.#timeshift;
    if (this.live) this.#isHeld = false;
    this.sports?.replay.end();
    if (!(wasLive && this.live)) {
      const isBuffered = position !== null && this.#engine?.seek?.(position);
      this.#feed.restart(isBuffered ? this.#feed.history : []);
      if (!isBuffered) this.#choice.abort();
    }
    if (this.state === 'ended' && this.recorded) this.#resume();
    if (this.state === 'paused' && !this.#isHeld) this.play();
    this.#emitTime();
  }

  /** Returns to live, by the protocol that played before. */
  goLive() {
    this.sports?.replay.end();
    if (!this.recorded) this.seek(Infinity);
  }

  /** Starts, or resumes after a pause. A recording that has ended starts again. */
  play() {
    this.#isHeld = false;
    if (this.#run) {
      if (this.recorded && this.state === 'ended') this.seek(0);
      else this.#resume();
      return;
    }
    const run = new AbortController();
    this.#run = run;
    this.#adElements.unlock();
    for (const gesture of ['click', 'keydown'])
      document.addEventListener(gesture, () => this.#adElements.unlock(), { capture: true, signal: run.signal });
    this.error = null;
    this.#tally = new Tally();
    this.#setState('connecting');
    this.#playUntil(run.signal).catch((cause) => {
      if (run.signal.aborted) return;
      const error = Object.assign(explain(cause), { fatal: true });
      this.#end();
      this.#fail(error, 'failed');
    });
  }

  /** Keeps the last frame on screen. A live stream is disconnected, and resumes live. */
  pause() {
    if (this.live || !this.#run) {
      this.#suspend();
      return;
    }
    this.#isHeld = true;
    this.video.pause();
    this.#setState('paused');
  }

  #suspend() {
    this.#hold.take();
    this.#end();
    this.#setState('paused');
  }

  /** Disconnects, and clears the screen. */
  stop() {
    this.#end();
    this.#dropPreload();
    this.#hold.drop();
    this.#feed.clear();
    this.#mediaTime = this.#timeshift.position = null;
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
    this.#timeshift.reload();
    this.#timeshift.liveFrameAt = Infinity;
    this.#isHeld = false;
    this.#noticed.clear();
    this.#feed.restart();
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

  #newServers() {
    const { src, servers } = this.#options;
    const given = (servers ?? []).map((one) => baseOf(one)).filter((one) => one !== null);
    return new Servers(parseSource(src).base, given);
  }

  /** @param {AbortSignal} signal */
  async #playUntil(signal) {
    const options = this.#options;
    const { stream } = parseSource(options.src);
    const servers = this.#newServers();
    const route = new Route(servers, () => this.#onRouteChange());
    const attempts = new Attempts(options.protocol, this.video, route);
    this.route = route;
    await this.#awaitToken(signal);
    if (signal.aborted) return;
    route.start();
    const onAnswer = () => this.#onStatus(stream, signal);
    const report = () => (this.recorded ? null : this.#takeReport());
    this.#status.follow({ stream, route, servers, report, onAnswer }, signal);
    this.#watchElement(signal);
    const tries = { rewinds: 0, mayAskAgain: false };
    while (!signal.aborted) await this.#playOnce({ stream, route, attempts, tries }, signal);
  }

  /** @param {AbortSignal} signal */
  #awaitToken(signal) {
    return this.#token.ready(signal, (reason) => this.#fail(new PlayerError('no-token', reason), 'reconnecting'));
  }

  /**
   * @param {string} stream
   * @param {Route} route
   * @param {Attempts} attempts
   */
  #newEngine(stream, route, { engine: Class, hasFallback, isWaiting }) {
    const options = this.#options;
    /** @type {EngineContext} */
    const context = {
      video: this.video,
      stream,
      route,
      status: this.#status,
      hold: this.#hold,
      token: this.#token,
      options,
      hasFallback,
      isWaiting,
      resume: () => (this.#isHeld ? undefined : this.#resume()),
      maxHeight: () => this.#maxHeight(),
      cmcd: (keys) => this.#cmcd(keys),
      onEvents: (events) => {
        this.#feed.add(events);
        if (!this.sports && events.some(isText)) this.#loadSports().catch(console.warn);
      },
    };
    if (!this.live) return this.#timeshift.newEngine(context);
    if (!Class) throw new PlayerError('unsupported', `it lacks ${options.protocol === 'webrtc' ? 'WebRTC' : 'HLS'}`);
    return new Class(context);
  }

  /**
   * Makes one attempt, and waits until the next is due. Throws if there must be none.
   * @param {{stream: string, route: Route, attempts: Attempts, tries: {rewinds: number, mayAskAgain: boolean}}} run
   * @param {AbortSignal} signal
   */
  async #playOnce({ stream, route, attempts, tries }, signal) {
    this.#choice = new AbortController();
    const until = firstOf([signal, this.#choice.signal]);
    const [{ server }, { token: usedToken, live }] = [route, this];
    const cause = await this.#attempt(this.#newEngine(stream, route, attempts), until);
    if (signal.aborted) return;
    const hasPlayed = this.#hasPlayed;
    tries.mayAskAgain ||= hasPlayed;
    if (live || hasPlayed || until.aborted) tries.rewinds = 0;
    this.#hold.take();
    this.#closeEngine();
    if (until.aborted) {
      attempts.afterChoice();
      this.error = null;
      if (!this.#isHeld) this.#setState('buffering');
      return;
    }
    this.#timeshift.reload();
    // A paywall's offer is about the live stream.
    if (!this.recorded && (await this.#awaitsPayment(cause, signal))) return;
    if (hasPlayed) this.#tally.noteStandstill('reconnects');
    if (hasPlayed && !this.#isHeld) this.#setState('reconnecting');
    const attempt = { error: cause, server: hasPlayed ? route.server : server, hasPlayed };
    const { error, delayMs } = live ? await attempts.after(attempt) : attempts.afterArchive(attempt);
    // While the node or its webhook is down, live would not play either.
    if (!live && error && error.code !== 'access-unavailable' && (await lives(route.server, 4 * PROBE_MS)))
      tries.rewinds += 1;
    if (signal.aborted) return;
    // A device that has slept has missed the renewal.
    if (error?.fatal && REFUSALS.includes(error.code) && tries.mayAskAgain && this.#token.hasFunction) {
      tries.mayAskAgain = false;
      this.#token.discard();
      await this.#awaitToken(signal);
      return;
    }
    if (error?.fatal && this.token !== usedToken && error.code !== 'kicked') return;
    if (!live && !this.recorded && (error?.fatal || tries.rewinds >= REWIND_TRIES)) {
      this.goLive();
      this.#emit('error', new PlayerError('no-rewind', error?.reason));
      return;
    }
    if (error?.fatal) throw error;
    if (error) this.#showFailure(error);
    await pause(delayMs, until);
  }

  /**
   * @param {string} stream
   * @param {AbortSignal} signal
   */
  #onStatus(stream, signal) {
    this.#status.isRewound = !this.live && !this.recorded;
    this.#timeshift.followRecording();
    this.#emitTime();
    this.#showSlate();
    this.#emitLanguage();
    const { angles, captions } = this.#status.sports;
    if (angles?.length || captions?.languages?.length || captions?.channels?.length)
      this.#loadSports().catch(console.warn);
    if (!this.#status.hasAds || this.recorded || this.#interstitials) return;
    this.#interstitials = new Interstitials(this, this.#adElements, (detail) => this.#emit('ad', detail));
    this.#interstitials.follow(stream, signal);
  }

  #showSlate() {
    this.#slate.show(this.live && ['waiting', 'away', 'ended'].includes(this.state) ? this.#status.slate : null);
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
    this.#tally.noteNoStream();
    this.#feed.restart();
    // Its recording ends too.
    if (this.#status.recordedFrom && this.#tally.hasStarted) this.#status.refresh();
    if (!this.#tally.hasStarted && error.code === 'not-live') this.#fail(error, 'waiting');
    else if (performance.now() - this.#outageAt > COMEBACK_MS) this.#fail(new PlayerError('stream-ended'), 'ended');
    else {
      this.error = null;
      this.#setState('away');
    }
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
      this.#notePosition(captured);
      if (captured && !video.seeking) {
        this.#feed.advance(captured);
        this.sports?.onFrame(captured, frame.expectedDisplayTime);
      }
      if (captured !== null && !this.#engine?.seek)
        this.#latencies.push(this.#status.time(frame.expectedDisplayTime) - captured);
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
        this.#tally.noteStandstill('stalls');
        this.#lateness.noteStall(performance.now());
      },
      { signal },
    );
    // Media keys pause the video, and so may leaving picture-in-picture or full screen.
    video.addEventListener(
      'pause',
      () => {
        if (!this.#hasPlayed || !video.paused || video.ended) return;
        this.#isHeld = !this.live;
        this.#setState('paused');
      },
      { signal },
    );
    video.addEventListener('play', () => (this.#isHeld = false), { signal });
    video.addEventListener('ended', () => this.#onEnded(), { signal });
    video.addEventListener('webkitendfullscreen', () => this.#resume(), { signal });
    window.addEventListener(
      'pagehide',
      () => {
        this.#suspend();
        window.addEventListener('pageshow', () => this.play(), { once: true });
      },
      { signal },
    );
  }

  /** @param {number | null} [captured] */
  #notePosition(captured) {
    // Only an archive's engine can seek, and one that is being replaced has an old position.
    if (captured && this.#engine?.seek && !this.#choice.signal.aborted) this.#timeshift.position = captured;
  }

  #onEnded() {
    if (!this.recorded) {
      if (!this.live) this.goLive();
      return;
    }
    this.#timeshift.position = this.seekable?.end ?? null;
    this.#setState('ended');
    this.#emitTime();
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
    // After an outage the stream may have another recording, or other languages.
    if (!this.#hasPlayed) this.#status.refresh();
    // The first frame may come before its seek has ended. WebRTC has no playhead.
    const start = !this.#hasPlayed && this.#engine?.name !== 'webrtc' && this.#engine?.captureTime(null);
    if (start) this.#feed.advance(start);
    this.#hasPlayed = true;
    this.#outageAt = -Infinity;
    this.#tally.notePlaying();
    this.error = null;
    this.#setState('playing');
  }

  /** @param {Engine} engine */
  async #measure(engine) {
    const [now, sorted] = [performance.now(), this.#latencies.sort((a, b) => a - b)];
    this.#latencies = [];
    this.#status.checkForSleep();
    if (!this.recorded && this.#status.isLocked()) throw new PlayerError('payment-required');
    const { mediaTime } = this;
    if (this.live && this.#hasPlayed && !engine.seek)
      this.#timeshift.liveFrameAt = (this.state !== 'paused' && mediaTime) || Infinity;
    const unseen =
      this.state === 'playing' && mediaTime !== this.#mediaTime && mediaTime ? this.time - mediaTime : null;
    const latency = this.live ? (sorted[sorted.length >> 1] ?? unseen) : null;
    if (!this.video.ended) this.#notePosition(engine.seek && engine.captureTime(null));
    if (this.state === 'playing' && sorted.length === 0) {
      const byClock = this.time - (this.#status.targetMs ?? 0) - (mediaTime ? STILL_VIDEO_MS : 0);
      if (!this.video.seeking) this.#feed.advance(Math.max(mediaTime ?? 0, engine.name === 'webrtc' ? byClock : 0));
    }
    const { stats, state } = await engine.measure(latency);
    if (engine !== this.#engine) return;
    // WebRTC reports 'playing' until it has been silent for seconds.
    const isCutOff = this.route?.allDown && engine.name === 'webrtc' && stats.received === this.#mediaStats.received;
    this.#mediaStats = stats;
    if (state === 'playing' && !this.video.paused && !isCutOff) {
      if (this.video.videoWidth === 0 || !this.#getsFrameCallbacks) this.#hold.drop();
      this.#onPlaying();
    } else if (state && state !== 'playing' && this.state !== 'paused' && !this.route?.allDown) {
      this.#setState(state);
    }
    if (latency !== null) {
      this.latency = latency;
      this.#emit('latency', { latency, target: this.#status.targetMs });
    }
    if (this.live) this.#giveNotices(now, latency);
    this.#emitTime();
    this.#emitLanguage();
    if (this.#tally.takeTurnToReport()) this.#emit('report', { ...this.stats, cmcd: this.#cmcd(this.#event()) });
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
    return this.#cmcd({ ...this.#event(), msd: this.#tally.takeStartup() });
  }

  #event() {
    return this.#tally.event(this.#run ? this.state : 'idle', this.time);
  }

  /** @param {Record<string, string | number | boolean>} keys */
  #cmcd(keys) {
    // Totals go with events alone.
    return formatCmcd(
      { ...this.stats, ...(!keys.e && { dropped: null }) },
      { sid: this.#tally.session, cid: parseSource(this.#options.src).stream, ...keys },
    );
  }

  #maxHeight() {
    return Number.parseInt(this.#options.quality ?? '', 10) || Infinity;
  }

  #emitTime() {
    const { position, seekable, live } = this;
    this.#emit('time', { position, seekable, live });
  }

  #emitLanguage() {
    const { language, languages } = this;
    const before = this.#announced;
    this.#announced = languages.length > 0 ? `${language} of ${languages}` : '';
    if (this.#announced !== before) this.#emit('language', { language, languages });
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
    if (['unreachable', 'access-unavailable', 'no-token'].includes(error.code)) this.#outageAt = performance.now();
    this.#setState(state, error.message);
    if (isNew) this.#emit('error', error);
  }

  /**
   * @param {PlayerState} state
   * @param {string} message
   */
  #setState(state, message = Reflect.get(STATE_MESSAGES, state) ?? '') {
    if (state === this.state && message === this.message) return;
    Object.assign(this, { state, message });
    this.#showSlate();
    this.#emit('state', { state, message });
  }

  /**
   * @template {keyof PlayerEvents} Type
   * @param {Type} type
   * @param {PlayerEvents[Type]} detail
   */
  #emit(type, detail) {
    this.dispatchEvent(new CustomEvent(type, { detail }));
  }
}
