// The player's public face. It wires the parts that do the work; `run.js` has its attempts and reconnects.
import { Ads } from './ads.js';
import { AudioLanguage } from './audio-language.js';
import { DataFeed, isText } from './data.js';
import { PlayerError, explain } from './errors.js';
import { Hold } from './hold.js';
import { KIT } from './kit.js';
import { Notices } from './notices.js';
import { Paywall } from './paywall.js';
import { Playback } from './playback.js';
import { PlaybackState } from './playback-state.js';
import { PolicyWatch } from './policy.js';
import { Preloader } from './preloader.js';
import { maxHeightOf, reasonForHeight } from './quality.js';
import { Reports } from './reports.js';
import { Run } from './run.js';
import { Slate } from './slate.js';
import { sourceOf } from './source.js';
import { SpareVideos } from './spare-videos.js';
import { StreamStatus } from './status.js';
import { DVR_DEFAULT_MS, Timeshift } from './timeshift.js';
import { Token } from './token.js';

/** @import { Route } from './route.js' */
/** @import { Sports } from './sports.js' */
/** @import { Emit, Emitter, EventMessage, PlayerEvents, PlayerOptions, PlayerParts, PlayerState } from './types.js' */
/** @import { PlayerStats, Quality, ReplayOptions, TokenSource } from './types.js' */

export { PlayerError };

/** Two cameras during a change, a replay, and the hidden video that loads its events. */
const OVERLAY_VIDEOS = 4;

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
  /**
   * Ends the current run; null while there is none.
   * @type {AbortController | null}
   */
  #ending = null;
  /**
   * The current or the last run.
   * @type {Run | null}
   */
  #run = null;
  /** @type {PlayerParts} */
  #parts;
  /** @type {Playback} */
  #playback;
  /** @type {AudioLanguage} */
  #language;
  #preloader;
  #ads;
  #slate;
  #spares = new SpareVideos(OVERLAY_VIDEOS);

  /** @type {Emit} */
  #emit = (type, detail) => {
    this.dispatchEvent(new CustomEvent(type, { detail }));
  };

  /**
   * @param {HTMLVideoElement} video
   * @param {PlayerOptions} options
   */
  constructor(video, options) {
    super();
    this.video = video;
    video.playsInline = true;
    this.#parts = this.#newParts(video, { ...options });
    this.#readAddress();
    this.#playback = new Playback(this.#parts, {
      isRunning: () => this.running,
      onFrame: (captured, shownAt) => this.sports?.onFrame(captured, shownAt),
      onLatency: (latency) => this.#onLatency(latency),
      onMeasured: () => {
        this.#emitTimeAndLanguage();
        this.#parts.reports.emitIfDue();
      },
      onResize: () => this.refreshQualities(),
      onEnded: () => this.#onEnded(),
      onPageHide: () => {
        this.#suspend();
        window.addEventListener('pageshow', () => this.play(), { once: true });
      },
    });
    this.#language = new AudioLanguage(this.#parts.options, {
      offered: () => this.languages,
      onChange: () => this.#run?.interrupt(),
      emit: this.#emit,
    });
    this.#preloader = new Preloader(this.#parts, () => this.#emitTimeAndLanguage());
    this.#ads = new Ads(this, this.#emit);
    this.#slate = new Slate(video);
  }

  /**
   * @param {HTMLVideoElement} video
   * @param {PlayerOptions} options
   * @returns {PlayerParts}
   */
  #newParts(video, options) {
    const emit = this.#emit;
    const token = new Token(options.token);
    const status = new StreamStatus(options, token);
    const state = new PlaybackState({
      onState: (name, message) => {
        this.state = name;
        this.message = message;
        this.#showSlate();
      },
      onError: (error) => {
        this.error = error;
      },
      emit,
    });
    return {
      video,
      options,
      token,
      status,
      state,
      timeshift: new Timeshift(status),
      hold: new Hold(video),
      feed: new DataFeed((event) => emit('data', event)),
      paywall: new Paywall(status, state),
      notices: new Notices(status, state, emit),
      policy: new PolicyWatch(
        () => this.#addresses(),
        (reason) => emit('error', new PlayerError('blocked-by-policy', reason)),
      ),
      reports: new Reports(this, options, emit),
    };
  }

  /** What the player loads from: nodes, licence servers, a slate and ads. */
  #addresses() {
    const { options, status } = this.#parts;
    const licences = Object.values(options.drm ?? {}).map((one) => (typeof one === 'string' ? one : one.url));
    const all = [
      options.src,
      this.video.poster,
      status.slate,
      ...(this.#run?.nodes ?? []),
      ...licences,
      ...this.#ads.addresses,
    ];
    return all.map((address) => address ?? '');
  }

  /** Takes what `src` says besides the node and the stream: a token, a recording, and how far back a viewer may go. */
  #readAddress() {
    const { options, token, timeshift } = this.#parts;
    try {
      const source = sourceOf(options);
      if (!options.token) token.replace(source.token);
      timeshift.selection = source.selection ?? null;
      timeshift.windowMs = options.dvr ?? source.dvrMs ?? DVR_DEFAULT_MS;
    } catch {
      // `play` reports a bad address.
    }
  }

  /** The ad on screen, with the element that plays it. */
  get ad() {
    return this.#ads.current;
  }

  /** Tells the ad server that the viewer has followed the `link` of the ad on screen. */
  reportAdClick() {
    this.#ads.reportClick();
  }

  get running() {
    return this.#ending !== null;
  }

  /** The capture time of the frame on screen, in milliseconds since 1970 by the stream's clock. */
  get mediaTime() {
    return this.#playback.mediaTime;
  }

  /** Whether `src` is a recording or a clip. */
  get recorded() {
    return this.#parts.timeshift.isRecorded;
  }

  /** False for a recording, and while the viewer has gone back. */
  get live() {
    return this.#parts.timeshift.isLive;
  }

  /** The capture times that `seek` reaches; null if there are none, or until they are known. */
  get seekable() {
    return this.#parts.timeshift.range;
  }

  /** Like `mediaTime`, but a seek changes it at once. */
  get position() {
    return this.#parts.timeshift.position ?? this.mediaTime;
  }

  /** The audio languages to choose from. */
  get languages() {
    if (this.#playback.engine?.name === 'native') return [];
    return this.#parts.timeshift.languages ?? (this.recorded ? [] : this.#parts.status.languages);
  }

  /** The audio language. One that the stream lacks is remembered, and its default plays. */
  get language() {
    return this.#language.current;
  }

  set language(language) {
    this.#language.choose(language);
  }

  /** The newest state of each track, as of the frame on screen. */
  get data() {
    return this.#parts.feed.data;
  }

  /**
   * The captions to show: a language, a channel such as `CC1`, empty for the first, or `off`.
   * @returns {string}
   */
  get captions() {
    return this.#parts.options.captions ?? 'off';
  }

  /** @param {string | null} captions */
  set captions(captions) {
    this.#parts.options.captions = captions;
    this.sports?.update();
  }

  /** The chosen camera: one of the stream's angles, or null for the stream itself. */
  get angle() {
    return this.#parts.options.angle || null;
  }

  set angle(angle) {
    this.#parts.options.angle = angle;
    this.sports?.update();
  }

  /**
   * Shows a moment again, while live goes on in a corner. Resolves with whether it has begun.
   * @param {ReplayOptions} [options] by default the last ten seconds
   */
  async replay(options) {
    const sports = await this.#loadSports();
    return sports.replay.start(options);
  }

  /** The stream's clock, in milliseconds since 1970. */
  get time() {
    return this.#parts.status.time();
  }

  /** @returns {PlayerStats} */
  get stats() {
    const { videoWidth, videoHeight } = this.video;
    return {
      ...this.#playback.stats,
      ...this.#parts.reports.tally.counts,
      protocol: this.#playback.engine?.name ?? null,
      node: this.route?.server.name ?? null,
      width: videoWidth || null,
      height: videoHeight || null,
      latencyMs: this.latency,
      targetMs: this.#parts.status.targetMs,
    };
  }

  /** `auto`, or the highest resolution to play, such as `360p`. */
  get quality() {
    const maxHeight = this.#maxHeight();
    return maxHeight < Infinity ? `${maxHeight}p` : 'auto';
  }

  set quality(quality) {
    this.#parts.options.quality = quality;
    this.#playback.engine?.chooseQuality();
    this.#emitQuality();
  }

  /** @returns {string | null} */
  get token() {
    return this.#parts.token.value;
  }

  /**
   * A fresh one of the same subject prolongs the session. A player that was refused starts again.
   * @param {TokenSource} token
   */
  set token(token) {
    if (!this.#parts.token.replace(token)) return;
    if (!this.#parts.timeshift.preloaded) this.#preloader.drop();
    if (this.state === 'failed') this.play();
  }

  /** Gets a recording's `seekable` and `languages` without playing it. One that is missing is an `error` event. */
  async preload() {
    this.#parts.policy.start();
    await this.#preloader.load();
  }

  /** The address of a live stream's newest keyframe, or of a recording's first frame; null if there is none. */
  async thumbnail() {
    return this.#preloader.thumbnail();
  }

  /**
   * Goes to the nearest time in `seekable`. The last seconds of a live stream mean live.
   * @param {number | Date | string} time a capture time, like `mediaTime`
   */
  seek(time) {
    const { timeshift, feed } = this.#parts;
    const playback = this.#playback;
    const wanted = typeof time === 'number' ? time : new Date(time ?? NaN).getTime();
    if (Number.isNaN(wanted)) throw new TypeError(`“${time}” is not a time`);

    const wasLive = this.live;
    timeshift.moveTo(wanted);
    const { position } = timeshift;
    if (this.live) playback.staysPaused = false;
    this.sports?.replay.end();
    const staysLive = wasLive && this.live;
    if (!staysLive) {
      const isBuffered = position !== null && playback.engine?.seek?.(position);
      feed.restart(isBuffered ? feed.history : []);
      if (!isBuffered) this.#run?.interrupt();
    }

    if (this.state === 'ended' && this.recorded) playback.resume();
    if (this.state === 'paused' && !playback.staysPaused) this.play();
    this.#emitTime();
  }

  /** Returns to live, by the protocol that played before. */
  goLive() {
    this.sports?.replay.end();
    if (!this.recorded) this.seek(Infinity);
  }

  /** Starts, or resumes after a pause. A recording that has ended starts again. */
  play() {
    this.#playback.staysPaused = false;
    if (!this.running) this.#start();
    else if (this.recorded && this.state === 'ended') this.seek(0);
    else this.#playback.resume();
  }

  /** Keeps the last frame on screen. A live stream is disconnected, and resumes live. */
  pause() {
    if (this.live || !this.running) this.#suspend();
    else this.#playback.pause();
  }

  /** Disconnects, and clears the screen. */
  stop() {
    this.#end();
    this.#parts.policy.stop();
    this.#preloader.drop();
    this.#playback.clearScreen();
    this.#parts.timeshift.position = null;
    this.#parts.state.set('idle');
  }

  /** Asks the node for `qualities` again, as when a menu opens. */
  async refreshQualities() {
    const { engine } = this.#playback;
    // The list stays as it is while the node does not answer.
    const qualities = await engine?.qualities().catch(() => null);
    if (!qualities || engine !== this.#playback.engine) return;
    this.qualities = qualities;
    this.#emitQuality();
  }

  #start() {
    const ending = new AbortController();
    this.#ending = ending;
    this.#unlockAtGestures(ending.signal);
    this.#parts.policy.start();
    this.#parts.reports.restart();
    this.#parts.state.recover('connecting');
    this.#playUntil(ending.signal).catch((cause) => {
      if (ending.signal.aborted) return;
      const error = explain(cause);
      error.fatal = true;
      this.#end();
      this.#parts.state.fail('failed', error);
    });
  }

  /**
   * Prepares further video elements: now, and at each of the viewer's gestures until `signal` aborts.
   * @param {AbortSignal} signal
   */
  #unlockAtGestures(signal) {
    const unlock = () => {
      this.#ads.unlockAudio();
      this.#spares.unlock();
    };
    // Outside a gesture it would only delay the start.
    if (navigator.userActivation?.isActive !== false) unlock();
    for (const gesture of ['click', 'keydown']) document.addEventListener(gesture, unlock, { capture: true, signal });
  }

  /** @param {AbortSignal} signal */
  async #playUntil(signal) {
    const run = new Run(this.#parts, this.#playback, signal, {
      maxHeight: () => this.#maxHeight(),
      onEvents: (events) => this.#onEvents(events),
      onStatus: (stream) => this.#onStatus(stream, signal),
      goLive: () => this.goLive(),
      emit: this.#emit,
    });
    // A listener for `connecting` may have ended this run, and started another.
    if (!signal.aborted) this.#run = run;
    this.route = run.route;
    await run.play();
  }

  /** Disconnects, and keeps the last frame on screen. */
  #suspend() {
    this.#parts.hold.take();
    this.#end();
    this.#parts.state.set('paused');
  }

  #end() {
    const { timeshift, notices, feed } = this.#parts;
    const ending = this.#ending;
    this.#ending = null;
    ending?.abort();
    this.route?.stop();
    this.#playback.closeEngine();
    this.#playback.staysPaused = false;
    timeshift.reload();
    timeshift.liveFrameAt = Infinity;
    notices.reset();
    feed.restart();
    this.#ads.reset();
  }

  /**
   * @param {string} stream
   * @param {AbortSignal} signal the run's
   */
  #onStatus(stream, signal) {
    const { status, timeshift } = this.#parts;
    status.isRewound = !this.live && !this.recorded;
    timeshift.followRecording();
    this.#emitTime();
    this.#showSlate();
    this.#language.announce();
    const { angles, captions } = status.sports;
    const needsSports = angles?.length || captions?.languages?.length || captions?.channels?.length;
    if (needsSports) this.#loadSports().catch(console.warn);
    if (status.hasAds && !this.recorded) this.#ads.follow(stream, signal);
  }

  /** @param {EventMessage[]} events */
  #onEvents(events) {
    this.#parts.feed.add(events);
    if (!this.sports && events.some(isText)) this.#loadSports().catch(console.warn);
  }

  /** @param {number | null} latency */
  #onLatency(latency) {
    this.latency = latency;
    if (latency !== null) this.#emit('latency', { latency, target: this.#parts.status.targetMs });
  }

  /** The video has reached the end of a recording, or of a live stream's past. */
  #onEnded() {
    if (this.recorded) {
      this.#parts.timeshift.position = this.seekable?.end ?? null;
      this.#parts.state.set('ended');
      this.#emitTime();
    } else if (!this.live) {
      this.goLive();
    }
  }

  async #loadSports() {
    const { feed, status, token, options } = this.#parts;
    const { Sports } = await import('./sports.js');
    this.sports ??= new Sports(this, KIT, feed, { status, token, options, spares: this.#spares });
    this.sports.update();
    return this.sports;
  }

  #showSlate() {
    const lacksPublisher = this.live && ['waiting', 'away', 'ended'].includes(this.state);
    this.#slate.show(lacksPublisher ? this.#parts.status.slate : null);
  }

  #maxHeight() {
    return maxHeightOf(this.#parts.options.quality);
  }

  #emitTime() {
    const { position, seekable, live } = this;
    this.#emit('time', { position, seekable, live });
  }

  #emitTimeAndLanguage() {
    this.#emitTime();
    this.#language.announce();
  }

  #emitQuality() {
    const { videoWidth: width, videoHeight: height } = this.video;
    const reason = reasonForHeight(height, this.qualities, this.#maxHeight());
    this.#emit('quality', { width, height, reason, qualities: this.qualities });
  }
}
