// The publisher: its media, its state and its problems.
import { Capture, KINDS } from './capture.js';
import { AUDIO_PROFILES, ENCODING_DEFAULTS } from './encodings.js';
import { Origins } from './origins.js';
import { PublisherError, explainCapture, explainPublishing } from './publisher-errors.js';
import { PolicyWatch } from './policy.js';
import { Reconnection } from './reconnection.js';
import { serversFor } from './servers.js';
import { sourceOf } from './source.js';
import { Token } from './token.js';
import { Strain, UplinkStats } from './uplink-stats.js';
import { pause } from './waiting.js';

/** @import { PublisherErrorCode } from './publisher-errors.js' */
/** @import { Encoding, PublisherEvents, PublisherOptions, PublisherState, PublisherStats } from './publisher-types.js' */
/** @import { Emitter, TokenSource } from './types.js' */

const MEASURE_MS = 1000;
/** Measurements in a row without a frame, after which a camera counts as broken. */
const FRAMELESS_MAX = 5;
const RECONNECTING = 'Connection lost, reconnecting';
/** @type {Record<'bandwidth' | 'cpu', PublisherErrorCode>} */
const LIMITATIONS = { bandwidth: 'weak-uplink', cpu: 'cpu-overloaded' };
/**
 * The problems that end as soon as a device opens.
 * @type {PublisherErrorCode[]}
 */
const FAILURES_TO_OPEN = ['permission-denied', 'screen-denied', 'device-busy', 'device-missing', 'capture-failed'];

const PublisherBase = /** @type {new () => Emitter<PublisherEvents>} */ (EventTarget);

/**
 * A promise that a caller may ignore, since its failure is also an `error` event.
 * @param {Promise<void>} promise
 */
function optional(promise) {
  promise.catch(() => {});
  return promise;
}

/** Publishes a camera, a screen or a page's own media by WHIP. */
export class Publisher extends PublisherBase {
  /** @type {PublisherState} */
  state = 'idle';
  /** What to tell the user about the state. */
  message = '';
  /**
   * Why it is reconnecting or has failed.
   * @type {PublisherError | null}
   */
  error = null;
  /**
   * What is wrong with the devices, the uplink or the CPU now.
   * @type {PublisherError[]}
   */
  problems = [];
  /**
   * Renewed every second.
   * @type {PublisherStats}
   */
  stats = {};
  #options;
  /** @type {Encoding} */
  #encoding = { ...ENCODING_DEFAULTS };
  #token;
  #capture;
  /** @type {{ended: AbortController, started: Promise<void>} | null} */
  #run = null;
  /** @type {Reconnection | null} */
  #reconnection = null;
  #stoppedAt = -Infinity;

  /** @param {PublisherOptions} options */
  constructor(options) {
    super();
    this.#options = { ...options };
    this.#token = new Token(options.token);
    this.#capture = new Capture(this.#encoding, {
      onChange: () => {
        this.#reconnection?.followCapture();
        this.#emitMedia();
      },
      onProblem: (problem) => this.#report(problem),
      onSolved: (...codes) => this.#solve(codes),
      onNothingLeft: () => this.stop(),
    });
    this.configure(options);
  }

  /**
   * Changes options other than `token`, for the next `start`. Undefined restores a default.
   * @param {Partial<PublisherOptions>} options
   */
  configure(options) {
    if (options.audio && !AUDIO_PROFILES[options.audio]) throw new TypeError('audio must be “speech” or “music”');
    Object.assign(this.#options, options);
    if ('camera' in options) this.#capture.chosen.video = options.camera || null;
    if ('microphone' in options) this.#capture.chosen.audio = options.microphone || null;
    for (const key of ['codec', ...Object.keys(ENCODING_DEFAULTS)])
      Reflect.set(this.#encoding, key, Reflect.get(this.#options, key) || Reflect.get(ENCODING_DEFAULTS, key));
  }

  /** The cameras and the microphones. They have names and ids once the user has allowed one. */
  static async devices() {
    const listed = (await navigator.mediaDevices?.enumerateDevices()) ?? [];
    const all = listed.filter(({ deviceId }) => deviceId);
    return {
      cameras: all.filter(({ kind }) => kind === 'videoinput'),
      microphones: all.filter(({ kind }) => kind === 'audioinput'),
    };
  }

  /** What is sent, for a preview. It stays the same object while its tracks change. */
  get stream() {
    return this.#capture.stream;
  }

  get running() {
    return this.#run !== null;
  }

  /** Sessions that were lost since `start`. */
  get reconnects() {
    return this.#reconnection?.count ?? 0;
  }

  /** The WHIP session's URL. */
  get location() {
    return this.#reconnection?.uplink?.session.location ?? null;
  }

  /** The camera's id. */
  get camera() {
    return this.#capture.deviceOf('video');
  }

  get microphone() {
    return this.#capture.deviceOf('audio');
  }

  get sharingScreen() {
    return this.#capture.isSharing;
  }

  get audio() {
    return this.#encoding.audio;
  }

  /** Viewers get silence. */
  get audioMuted() {
    return this.#capture.muted.audio;
  }

  set audioMuted(isMuted) {
    this.#capture.mute('audio', Boolean(isMuted));
  }

  /** Viewers get black frames. */
  get videoMuted() {
    return this.#capture.muted.video;
  }

  set videoMuted(isMuted) {
    this.#capture.mute('video', Boolean(isMuted));
  }

  /** @returns {string | null} */
  get token() {
    return this.#token.value;
  }

  /**
   * A fresh one of the same subject prolongs the session.
   * @param {TokenSource} token
   */
  set token(token) {
    this.#token.replace(token);
  }

  /** Opens the media without publishing it. */
  preview() {
    return this.#changeMedia(() => this.#openMedia());
  }

  /** @param {string | null} camera a device's id, `user` or `environment` */
  useCamera(camera) {
    return this.#changeMedia(() => this.#capture.use('video', camera));
  }

  /** @param {string | null} microphone a device's id */
  useMicrophone(microphone) {
    return this.#changeMedia(() => this.#capture.use('audio', microphone));
  }

  /** @param {Encoding['audio']} audio */
  useAudio(audio) {
    this.configure({ audio });
    return this.#changeMedia(async () => {
      await this.#capture.reopenMicrophone();
      await this.#reconnection?.uplink?.tune();
    });
  }

  /** Sends the screen in place of the camera. Browsers allow it only straight after a click. */
  shareScreen() {
    return this.#changeMedia(() => this.#capture.shareScreen());
  }

  /** Returns to the camera, or stops if there was none. */
  stopSharing() {
    return this.#changeMedia(() => this.#capture.stopSharing());
  }

  /**
   * Sends one of the page's tracks in place of the present one of its kind, in the same session.
   * @param {MediaStreamTrack} track
   */
  async replaceTrack(track) {
    if (!(track instanceof MediaStreamTrack)) throw new TypeError('replaceTrack needs a MediaStreamTrack');
    this.#capture.put(track);
    await this.#reconnection?.followCapture();
  }

  /**
   * Attaches an event to the video. Rejects if the node refuses it.
   * @param {string} track
   * @param {unknown} data any JSON up to 8 KiB
   * @param {import('./publisher-types.js').EventOptions} [options]
   */
  async sendEvent(track, data, { state, at } = {}) {
    const uplink = this.#reconnection?.uplink;
    if (!uplink) throw new PublisherError('event-refused', 'the publisher is not live');
    return uplink.events.send({ track, data, state, at });
  }

  /** Publishes until `stop`. Resolves once it is live. Rejects if it fails before, or with an `AbortError` if it is stopped. */
  start() {
    if (this.#run) return this.#run.started;
    const ended = new AbortController();
    /** @type {Promise<void>} */
    const started = new Promise((resolve, reject) => {
      const settle = () => {
        if (this.state === 'failed' && this.error) reject(this.error);
        else if (this.state === 'live') resolve();
        else if (ended.signal.aborted) reject(new DOMException('The publisher was stopped.', 'AbortError'));
      };
      // Deferred, so that the state of the last run does not count, and listeners may call `stop`.
      queueMicrotask(() => {
        if (ended.signal.aborted) settle();
        else this.#publish(ended.signal, settle);
      });
    });
    this.#run = { ended, started };
    this.#reconnection = null;
    this.error = null;
    this.#setState('connecting');
    return optional(started);
  }

  /** Ends the session, and closes the devices that it has opened. */
  stop() {
    if (this.#run) this.#stoppedAt = performance.now();
    this.#end();
    this.error = null;
    this.#solve(this.problems.map(({ code }) => code));
    this.#setState('idle');
  }

  #end() {
    const run = this.#run;
    this.#run = null;
    this.stats = {};
    run?.ended.abort();
    this.#capture.close();
  }

  /**
   * @param {AbortSignal} signal
   * @param {() => void} settle
   */
  async #publish(signal, settle) {
    this.addEventListener('state', settle);
    window.addEventListener('pagehide', () => this.stop(), { signal });
    try {
      await this.#connect(signal);
    } catch (cause) {
      if (signal.aborted) return;
      this.#end();
      this.#solve(this.problems.map(({ code }) => code));
      this.#fail(Object.assign(explainPublishing(cause), { fatal: true }), 'failed');
    } finally {
      this.removeEventListener('state', settle);
    }
  }

  /** @param {AbortSignal} signal */
  async #connect(signal) {
    const options = this.#options;
    const token = this.#token;
    const { base, stream: path, token: inAddress, selection } = sourceOf(options);
    // The addresses of the WHIP endpoint and of the built-in page name the stream too.
    const stream = path.replace(/^(whip|publish)\//, '');
    if (selection) throw new PublisherError('bad-address', 'it names a recording');
    if (!window.RTCPeerConnection) throw new PublisherError('unsupported', 'WebRTC is missing or disabled');
    if (inAddress && !token.value && !token.hasFunction) token.replace(inAddress);
    await this.#openMedia().catch((error) => Promise.reject(explainCapture(error)));
    this.#solve(FAILURES_TO_OPEN);
    const awaitToken = () =>
      token.ready(signal, (reason) => this.#fail(new PublisherError('no-token', reason), 'reconnecting'));
    await awaitToken();
    if (signal.aborted) return;
    const servers = serversFor(base, options.servers);
    const origins = new Origins(servers, stream, token);
    const policy = new PolicyWatch(
      () => servers.list.map(({ url }) => url),
      (reason, directive) => {
        if (directive === 'connect-src' && this.state !== 'live')
          this.#fail(new PublisherError('blocked-by-policy', reason), 'reconnecting');
      },
    );
    policy.start(signal);
    const onLive = () => {
      this.error = null;
      this.#setState('live');
    };
    /** @param {PublisherError | null} error */
    const onLost = (error) => {
      const violation = error && policy.causeOf(error);
      if (error) this.#fail(violation ? new PublisherError('blocked-by-policy', violation) : error, 'reconnecting');
      else if (this.state !== 'reconnecting') this.#setState('reconnecting');
    };
    const reconnection = new Reconnection({
      origins,
      token,
      capture: this.#capture,
      encoding: this.#encoding,
      stoppedAt: this.#stoppedAt,
      awaitToken,
      onLive,
      onLost,
    });
    this.#reconnection = reconnection;
    origins.follow(signal);
    this.#measure(reconnection, origins, signal);
    await reconnection.run(signal);
  }

  async #openMedia() {
    const { stream, camera, microphone } = this.#options;
    const capture = this.#capture;
    if (stream) this.#takePageTracks(stream);
    else await capture.open(KINDS.filter((kind) => (kind === 'video' ? camera : microphone) !== false));
    if (this.#run && !capture.stream.active) throw new PublisherError('device-missing', 'there is no track to send');
  }

  /**
   * Sends the page's track of each kind that has none yet.
   * @param {MediaStream} stream
   */
  #takePageTracks(stream) {
    const capture = this.#capture;
    const missingKinds = KINDS.filter((kind) => !capture.track(kind));
    for (const kind of missingKinds) {
      const track = stream.getTracks().find((one) => one.kind === kind && one.readyState === 'live');
      if (!track) continue;
      // A track that the page has disabled stays so.
      if (!track.enabled) capture.muted[kind] = true;
      capture.put(track);
    }
  }

  /** @param {() => Promise<void>} change */
  #changeMedia(change) {
    this.#solve(FAILURES_TO_OPEN);
    if (this.state === 'failed') {
      this.error = null;
      this.#setState('idle');
    }
    const changed = change().catch((cause) => {
      const error = explainCapture(cause);
      this.#report(error);
      throw error;
    });
    return optional(changed);
  }

  /**
   * @param {Reconnection} reconnection
   * @param {Origins} origins
   * @param {AbortSignal} signal
   */
  async #measure(reconnection, origins, signal) {
    const statistics = new UplinkStats();
    const strain = new Strain();
    let framelessCount = 0;
    let announced = '';
    while (!signal.aborted) {
      const pc = reconnection.uplink?.pc;
      // The connection may close meanwhile.
      const stats = pc?.connectionState === 'connected' ? await statistics.measure(pc).catch(() => null) : null;
      if (signal.aborted) return;
      this.stats = stats ? { ...stats, node: origins.server.name } : {};
      if (stats) {
        strain.note(stats, this.#encoding.bitrate);
        const lacksFrames = stats.fps === 0 && this.#capture.expectsFrames && !strain.limitedBy;
        framelessCount = lacksFrames ? framelessCount + 1 : 0;
        if (framelessCount >= FRAMELESS_MAX) this.#report(new PublisherError('no-frames'));
        else this.#solve(['no-frames']);

        const quality = { limitedBy: strain.limitedBy, width: stats.width ?? null, height: stats.height ?? null };
        const summary = JSON.stringify(quality);
        if (summary !== announced) this.#announceQuality(quality);
        announced = summary;
      }
      await pause(MEASURE_MS, signal);
    }
  }

  /** @param {PublisherEvents['quality']} quality */
  #announceQuality(quality) {
    const code = quality.limitedBy ? LIMITATIONS[quality.limitedBy] : null;
    this.#solve(Object.values(LIMITATIONS).filter((other) => other !== code));
    if (code) this.#report(new PublisherError(code));
    this.#emit('quality', quality);
  }

  /** @param {PublisherError} problem */
  #report(problem) {
    if (this.problems.some(({ code }) => code === problem.code)) return;
    this.problems = [...this.problems, problem];
    this.#emitMedia();
    this.#emit('error', problem);
  }

  /** @param {PublisherErrorCode[]} codes */
  #solve(codes) {
    const left = this.problems.filter(({ code }) => !codes.includes(code));
    if (left.length === this.problems.length) return;
    this.problems = left;
    this.#emitMedia();
  }

  /**
   * @param {PublisherError} error
   * @param {PublisherState} state
   */
  #fail(error, state) {
    const isNew = error.code !== this.error?.code || error.fatal;
    this.error = error;
    this.#setState(state, error.message);
    if (isNew) this.#emit('error', error);
  }

  /**
   * @param {PublisherState} state
   * @param {string} message
   */
  #setState(state, message = state === 'reconnecting' ? RECONNECTING : '') {
    if (state === this.state && message === this.message) return;
    Object.assign(this, { state, message });
    this.#emit('state', { state, message });
  }

  #emitMedia() {
    this.#emit('media', { stream: this.stream, problems: this.problems });
  }

  /**
   * @template {keyof PublisherEvents} Type
   * @param {Type} type
   * @param {PublisherEvents[Type]} detail
   */
  #emit(type, detail) {
    this.dispatchEvent(new CustomEvent(type, { detail }));
  }
}
