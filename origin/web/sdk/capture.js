// What a publisher sends: a camera, a microphone and a screen that it opens itself, or the page's own tracks.
import { AUDIO_PROFILES } from './encodings.js';
import { PublisherError, explainCapture } from './publisher-errors.js';

/** @import { PublisherErrorCode } from './publisher-errors.js' */
/** @import { Encoding } from './publisher-types.js' */

/**
 * @typedef {'audio' | 'video'} Kind
 *
 * @typedef {object} CaptureOwner
 * @property {() => void} onChange the tracks or their states have changed
 * @property {(error: PublisherError) => void} onProblem it lasts until `onSolved`
 * @property {(...codes: PublisherErrorCode[]) => void} onSolved
 * @property {() => void} onNothingLeft the user has stopped sharing, and there was no camera before
 */

/** @type {Kind[]} */
export const KINDS = ['video', 'audio'];
/** @type {Record<Kind, {missing: PublisherErrorCode, unplugged: PublisherErrorCode}>} */
const LACKS = {
  video: { missing: 'no-camera', unplugged: 'camera-unplugged' },
  audio: { missing: 'no-microphone', unplugged: 'microphone-unplugged' },
};

function mediaDevices() {
  if (!navigator.mediaDevices) throw new PublisherError(window.isSecureContext ? 'unsupported' : 'insecure-page');
  return navigator.mediaDevices;
}

/** @param {MediaStream | null} stream */
function stopAll(stream) {
  for (const track of stream?.getTracks() ?? []) track.stop();
}

export class Capture {
  /** What is sent. It stays the same object while its tracks change. */
  stream = new MediaStream();
  muted = { audio: false, video: false };
  /**
   * The chosen devices: each an id, or for a camera `user` or `environment`.
   * @type {Record<Kind, string | null>}
   */
  chosen = { audio: null, video: null };
  /** @type {Record<Kind, MediaStreamTrack | null>} */
  #sources = { audio: null, video: null };
  /**
   * Those that were opened here, and so are stopped here.
   * @type {WeakSet<MediaStreamTrack>}
   */
  #own = new WeakSet();
  /** @type {{stream: MediaStream, before: MediaStreamTrack | null, wasMuted: boolean} | null} */
  #screen = null;
  /** @type {{context: AudioContext, sourceIds: string, track: MediaStreamTrack} | null} */
  #mix = null;
  /** Aborted by `close`, so that a device that opens later is not kept. */
  #opened = new AbortController();
  /** Devices open one after another. */
  #queue = Promise.resolve();
  #encoding;
  #owner;

  /**
   * @param {Encoding} encoding
   * @param {CaptureOwner} owner
   */
  constructor(encoding, owner) {
    this.#encoding = encoding;
    this.#owner = owner;
  }

  get isSharing() {
    return this.#screen !== null;
  }

  /** A screen or a canvas may stand still, but a camera that works does not. */
  get expectsFrames() {
    const track = this.#sources.video;
    return this.#isDevice('video') && track?.readyState === 'live' && track.enabled && !track.muted;
  }

  /** @param {Kind} kind */
  track(kind) {
    return this.stream.getTracks().find((track) => track.kind === kind) ?? null;
  }

  /**
   * The id of the device in use, or else the chosen one.
   * @param {Kind} kind
   */
  deviceOf(kind) {
    return this.#isDevice(kind) ? (this.#sources[kind]?.getSettings().deviceId ?? null) : this.chosen[kind];
  }

  /** @param {Kind} kind */
  #isDevice(kind) {
    const track = this.#sources[kind];
    return track !== null && this.#own.has(track) && !(kind === 'video' && this.#screen);
  }

  /**
   * Opens those of `kinds` that have no track, with one prompt. One missing device is only a problem.
   * @param {Kind[]} kinds
   */
  open(kinds) {
    return this.#inTurn(async (signal) => {
      const wanted = kinds.filter((kind) => this.#sources[kind]?.readyState !== 'live');
      if (wanted.length === 0) return;
      try {
        await this.#openDevices(wanted, false, signal);
      } catch (error) {
        if (explainCapture(error).code !== 'device-missing') throw error;
        await this.#openThoseFound(wanted, error, signal);
      }
    });
  }

  /**
   * @param {Kind[]} kinds
   * @param {unknown} failure thrown if nothing can be sent
   * @param {AbortSignal} signal
   */
  async #openThoseFound(kinds, failure, signal) {
    /** @type {Kind[]} */
    const missing = [];
    for (const kind of kinds) {
      try {
        await this.#openDevices([kind], false, signal);
      } catch (error) {
        if (explainCapture(error).code !== 'device-missing') throw error;
        missing.push(kind);
      }
    }
    if (!this.stream.active) throw failure;
    for (const kind of missing) this.#owner.onProblem(new PublisherError(LACKS[kind].missing));
  }

  /**
   * Changes to a device. If that fails, the present one stays.
   * @param {Kind} kind
   * @param {string | null} device
   */
  use(kind, device) {
    return this.#inTurn(async (signal) => {
      const before = this.chosen[kind];
      const old = this.#isDevice(kind) ? this.#sources[kind] : null;
      // Phones open one camera at a time, and browsers keep one set of filters for a microphone.
      const isSame = kind === 'audio' && device === this.deviceOf(kind);
      if (isSame || matchMedia('(pointer: coarse)').matches) old?.stop();
      this.chosen[kind] = device;
      try {
        await this.#openDevices([kind], true, signal);
      } catch (error) {
        this.chosen[kind] = before;
        if (old?.readyState === 'ended') await this.#openDevices([kind], false, signal).catch(() => this.#lack(kind));
        throw error;
      }
    });
  }

  /** Opens the microphone again, for another audio profile. */
  async reopenMicrophone() {
    if (this.#isDevice('audio')) await this.use('audio', this.deviceOf('audio'));
  }

  /**
   * Sends a track of the page's, which the page must stop itself.
   * @param {MediaStreamTrack} track
   */
  put(track) {
    if (track.kind === 'video') this.#dropScreen();
    this.#take(track);
  }

  async shareScreen() {
    const { signal } = this.#opened;
    const { width, height, fps } = this.#encoding;
    const video = { width: { ideal: width }, height: { ideal: height }, frameRate: { ideal: fps } };
    if (!mediaDevices().getDisplayMedia)
      throw new PublisherError('capture-failed', 'this browser cannot share its screen');
    // This bypasses the queue: the browser shows its prompt only straight after a click.
    const stream = await mediaDevices()
      .getDisplayMedia({ video, audio: AUDIO_PROFILES.music.constraints })
      .catch((error) => {
        throw error.name === 'NotAllowedError' ? new PublisherError('screen-denied', error.message) : error;
      });
    if (signal.aborted) {
      stopAll(stream);
      return;
    }
    const before = this.#screen ? this.#screen.before : this.#sources.video;
    this.#dropScreen();
    this.#screen = { stream, before, wasMuted: this.muted.video };
    // A user who has turned the camera off still means to show the screen.
    this.muted.video = false;
    const [track] = stream.getVideoTracks();
    this.#own.add(track);
    this.#take(track);
  }

  /** Returns to the video from before the screen. */
  async stopSharing() {
    if (!this.#screen) return;
    const { before } = this.#screen;
    // At once: the user may be about to show something private.
    this.#dropScreen();
    this.#sources.video = null;
    this.#publish();
    if (!before) this.#owner.onNothingLeft();
    else if (this.#own.has(before)) await this.#inTurn((signal) => this.#openDevices(['video'], false, signal));
    else this.#take(before);
  }

  /**
   * @param {Kind} kind
   * @param {boolean} isMuted
   */
  mute(kind, isMuted) {
    this.muted[kind] = isMuted;
    this.#publish();
  }

  /** Stops the devices that were opened here, and lets go of the page's tracks. */
  close() {
    this.#opened.abort();
    this.#opened = new AbortController();
    this.#queue = Promise.resolve();
    this.#dropScreen();
    for (const kind of KINDS) {
      this.#release(kind);
      this.#sources[kind] = null;
    }
    this.#publish();
  }

  /** @param {(signal: AbortSignal) => Promise<void>} act */
  #inTurn(act) {
    const { signal } = this.#opened;
    const done = this.#queue.then(() => (signal.aborted ? undefined : act(signal)));
    // The caller gets the failure.
    this.#queue = done.catch(() => {});
    return done;
  }

  /**
   * @param {Kind[]} kinds
   * @param {boolean} isExact whether another device than the chosen one will not do
   * @param {AbortSignal} signal
   */
  async #openDevices(kinds, isExact, signal) {
    const request = (/** @type {boolean} */ withChosen) =>
      mediaDevices().getUserMedia(Object.fromEntries(kinds.map((kind) => [kind, this.#constraints(kind, withChosen)])));
    const stream = await request(true).catch((error) => {
      const isGone = explainCapture(error).code === 'device-missing' && kinds.some((kind) => this.chosen[kind]);
      if (isExact || !isGone) throw error;
      return request(false);
    });
    if (signal.aborted) {
      stopAll(stream);
      return;
    }
    for (const track of stream.getTracks()) {
      this.#own.add(track);
      if (track.kind === 'audio') track.contentHint = this.#encoding.audio;
      this.put(track);
    }
  }

  /**
   * @param {Kind} kind
   * @param {boolean} withChosen
   * @returns {MediaTrackConstraints}
   */
  #constraints(kind, withChosen) {
    const { width, height, fps, audio } = this.#encoding;
    const chosen = withChosen ? this.chosen[kind] : null;
    const isFacing = chosen === 'user' || chosen === 'environment';
    const device = chosen && (isFacing ? { facingMode: chosen } : { deviceId: { exact: chosen } });
    if (kind === 'audio') return { ...AUDIO_PROFILES[audio].constraints, ...device };
    return { width: { ideal: width }, height: { ideal: height }, frameRate: { ideal: fps }, ...device };
  }

  /** @param {MediaStreamTrack} track */
  #take(track) {
    const kind = /** @type {Kind} */ (track.kind);
    const { signal } = this.#opened;
    if (this.#sources[kind] !== track) this.#release(kind);
    this.#sources[kind] = track;
    const { deviceId } = track.getSettings();
    const onEnded = () => {
      if (track === this.#sources[kind]) this.#onEnded(kind, deviceId);
    };
    track.addEventListener('ended', onEnded, { signal });
    for (const type of ['mute', 'unmute']) track.addEventListener(type, () => this.#checkSuspension(), { signal });
    this.#owner.onSolved(LACKS[kind].missing, LACKS[kind].unplugged);
    this.#publish();
  }

  /** @param {Kind} kind */
  #release(kind) {
    const track = this.#sources[kind];
    if (track && this.#own.has(track)) track.stop();
  }

  #dropScreen() {
    stopAll(this.#screen?.stream ?? null);
    this.muted.video ||= this.#screen?.wasMuted ?? false;
    this.#screen = null;
  }

  /** The track of a static screen or canvas is muted too, which is no problem. */
  #checkSuspension() {
    const isSuspended = KINDS.some((kind) => this.#isDevice(kind) && this.#sources[kind]?.muted);
    if (isSuspended) this.#owner.onProblem(new PublisherError('device-suspended'));
    else this.#owner.onSolved('device-suspended');
  }

  /** @param {Kind} kind */
  #lack(kind) {
    this.#owner.onProblem(new PublisherError(LACKS[kind].unplugged));
    this.#owner.onChange();
  }

  /**
   * Another microphone takes over by itself. Another camera does not: it may show what must not be seen.
   * @param {Kind} kind
   * @param {string} [deviceId]
   */
  #onEnded(kind, deviceId) {
    if (kind === 'video' && this.#screen) {
      this.stopSharing().catch((error) => this.#owner.onProblem(explainCapture(error)));
      return;
    }
    const ended = this.#sources[kind];
    this.#lack(kind);
    if (!this.#isDevice(kind)) return;
    if (kind === 'video') this.chosen.video = deviceId ?? this.chosen.video;
    const reopen = async (/** @type {AbortSignal} */ signal) => {
      if (this.#sources[kind] === ended) await this.#openDevices([kind], kind === 'video', signal);
    };
    // The problem stays on show until this succeeds.
    const retry = () => this.#inTurn(reopen).catch(() => {});
    mediaDevices().addEventListener('devicechange', retry, { signal: this.#opened.signal });
    if (kind === 'audio') retry();
  }

  /** Updates `stream`. */
  #publish() {
    const wanted = [this.#sources.video, this.#mixedAudio()].filter((track) => track !== null);
    for (const track of this.stream.getTracks()) if (!wanted.includes(track)) this.stream.removeTrack(track);
    for (const track of wanted) {
      track.enabled = !this.muted[/** @type {Kind} */ (track.kind)];
      this.stream.addTrack(track);
    }
    this.#checkSuspension();
    this.#owner.onChange();
  }

  /** The microphone, with the audio of a shared tab. Muting silences both. */
  #mixedAudio() {
    const tracks = [this.#sources.audio, ...(this.#screen?.stream.getAudioTracks() ?? [])].filter(
      (one) => one !== null,
    );
    for (const track of tracks) track.enabled = !this.muted.audio;
    const sourceIds = tracks.map(({ id }) => id).join();
    if (this.#mix?.sourceIds === sourceIds) return this.#mix.track;
    this.#mix?.context.close();
    this.#mix = null;
    if (tracks.length < 2) return tracks[0] ?? null;
    const context = new AudioContext();
    const output = context.createMediaStreamDestination();
    for (const track of tracks) context.createMediaStreamSource(new MediaStream([track])).connect(output);
    this.#mix = { context, sourceIds, track: output.stream.getAudioTracks()[0] };
    return this.#mix.track;
  }
}
