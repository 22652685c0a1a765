// Plays CMAF over HTTP through Media Source Extensions, and steers the playhead.
import { Adaptation } from './adaptation.js';
import { StreamChanged, TrackBuffer, mediaSourceClass, mimeTypeOf, openMediaSource, rangesOf } from './buffer.js';
import { Downloads } from './downloads.js';
import { PlayerError } from './errors.js';
import { inLanguage } from './language.js';
import { Licences } from './licences.js';
import { parseMultivariant } from './playlist.js';
import { messageOf } from './request.js';
import { bestWithin } from './source.js';
import { Steering } from './steering.js';
import { Track } from './track.js';
import { pause } from './waiting.js';

/** @import { Playlist, Rendition } from './playlist.js' */
/** @import { Engine, EngineContext, Measurement } from './types.js' */

/** Browsers need this much media ahead to start, and stall with less than the second. */
const START_SECONDS = 0.2;
const STARVED_SECONDS = 0.15;
/** Without media for this long, and for the round trips that a start takes, the publisher counts as away. */
const NO_PARTS_MS = 2500;
const SILENT_ROUND_TRIPS = 3;
/** After this long, a start that is still loading has measured its link, and not TCP's slow start. */
const SLOW_START_MS = 700;
/** How long a rendition that failed to start is avoided. */
const RENDITION_RETRY_MS = 30_000;
/** How long the start waits for the target latency, once the playlists are there. */
const STATUS_WAIT_MS = 300;

/** Every browser on an iPhone has Safari's engine. */
const isWebKit = () => navigator.vendor === 'Apple Computer, Inc.';

/** @implements {Engine} */
export class HttpEngine {
  /** @readonly */
  name = 'http';
  #context;
  #adaptation = new Adaptation();
  #steering = new Steering(isWebKit());
  #downloads;
  /**
   * The video's first, if there is one.
   * @type {Track[]}
   */
  #tracks = [];
  /** @type {Rendition[]} */
  #ladder = [];
  /** @type {Map<string, number>} */
  #failedAt = new Map();
  /** The other renditions in the last playlist. */
  #others = '';
  /**
   * The last choice, which may take a segment to play.
   * @type {Rendition | null}
   */
  #leavingFor = null;
  #partMs = 0;
  #jumpedAt = Infinity;
  #isPlaced = false;
  #hasStarted = false;
  #mediaAt = performance.now();
  #previous = { at: performance.now(), bytes: 0, frames: 0, bitrate: 0 };
  /** @type {(error: unknown) => void} */
  #fail = () => {};

  static isSupported() {
    return Boolean(mediaSourceClass());
  }

  /** @param {EngineContext} context */
  constructor(context) {
    this.#context = context;
    this.#downloads = new Downloads(context, this.#adaptation);
  }

  /** @param {AbortSignal} signal */
  async play(signal) {
    const { video } = this.#context;
    try {
      const skd = await this.#start(signal);
      await new Promise((_, reject) => {
        this.#fail = reject;
        new Licences(this.#context, reject).follow(signal, skd);
        for (const track of this.#tracks) track.run().catch(reject);
        video.addEventListener('error', () => reject(new Error(video.error?.message)), { signal });
        video.addEventListener(
          'waiting',
          () => {
            if (this.#isPlaced && !video.seeking) this.#steering.noteStall(performance.now());
          },
          { signal },
        );
        video.addEventListener(
          'playing',
          () => {
            this.#hasStarted = this.#isPlaced;
          },
          { signal },
        );
      });
    } catch (error) {
      if (error instanceof PlayerError && error.code === 'stream-ended')
        await pause(this.#aheadSeconds() * 1000, signal);
      if (!(error instanceof StreamChanged)) throw error;
    }
  }

  close() {
    const { video } = this.#context;
    video.playbackRate = 1;
    video.removeAttribute('src');
    video.load();
  }

  /**
   * Returns the address of the FairPlay key.
   * @param {AbortSignal} signal
   */
  async #start(signal) {
    const { video, status } = this.#context;
    const { source, opened } = openMediaSource(video, signal);
    this.#downloads.followToken(signal);
    const audio = await this.#listRenditions(signal);
    const first = this.#ladder.length > 0 ? this.#adaptation.choose(this.#allowed(), null, performance.now()) : null;
    const loading = [first, audio]
      .filter((one) => one !== null)
      .map(async (rendition) => {
        const began = performance.now();
        const playlist = await this.#downloads.playlist(rendition, null, signal);
        if (!playlist.next) throw new PlayerError('stream-ended');
        return { rendition, playlist, roundTripMs: performance.now() - began };
      });
    const loaded = await Promise.all(loading);
    this.#context.resume();
    await Promise.all([opened, Promise.race([status.ready, pause(STATUS_WAIT_MS)])]);
    signal.throwIfAborted();
    if (source.readyState === 'closed') throw new PlayerError('unsupported', video.error?.message);
    source.duration = Infinity;
    this.#mediaAt = performance.now();
    this.#tracks = loaded.map(
      (one, at) =>
        new Track(
          // The first playlist may have waited for a relay or a transcoder to start.
          { ...one, roundTripMs: Math.min(one.roundTripMs, status.roundTripMs) },
          new TrackBuffer(source, one.rendition),
          {
            downloads: this.#downloads,
            onEvents: this.#context.onEvents,
            startTime: (playlist) => this.#startTime(playlist),
            onJump: (playlist) => {
              if (at === 0) this.#onJump(playlist);
            },
            onMedia: (wall) => this.#onMedia(wall, at),
            onPlaylist: (playlist) => {
              if (at === 0) this.#onPlaylist(playlist, signal);
            },
          },
          signal,
        ),
    );
    return loaded[0].playlist.segments[0]?.skd;
  }

  /**
   * Updates the ladder, and returns the audio to play.
   * @param {AbortSignal} signal
   */
  async #listRenditions(signal) {
    const { text, pass } = await this.#downloads.multivariant(this.#tracks[0]?.rendition ?? null, signal);
    if (!text.startsWith('#EXTM3U')) throw new PlayerError('bad-address', 'the answer is not a playlist');
    const listed = parseMultivariant(text);
    const [video, audio] = [listed.video, listed.audio].map((renditions) =>
      renditions
        .filter((one) => mediaSourceClass().isTypeSupported(mimeTypeOf(one)))
        .map((one) => ({ ...one, folder: pass + one.folder })),
    );
    const leading = listed.video.length > 0 ? video : audio;
    if (leading.length === 0) {
      throw new PlayerError('unsupported', `it lacks ${[...listed.video, ...listed.audio].map(({ codec }) => codec)}`);
    }
    this.#ladder = video;
    return inLanguage(audio, this.#context.options.language);
  }

  /**
   * Notices tracks and layers that start late.
   * @param {Playlist} playlist
   * @param {AbortSignal} signal
   */
  async #onPlaylist({ others }, signal) {
    const before = this.#others;
    const now = others.join();
    this.#others = now;
    if (now === before) return;
    try {
      const audio = await this.#listRenditions(signal);
      const kinds = [this.#ladder.at(0), audio].filter(Boolean);
      if (kinds.length > this.#tracks.length) this.#fail(new StreamChanged());
    } catch {
      // Tried again with the next segment. The tracks report a lasting failure.
      this.#others = before;
    }
  }

  /** The target latency as a lag, if the owner's clock is known. */
  #targetLag() {
    const { targetMs, offsetMs } = this.#context.status;
    return targetMs === null || offsetMs === null ? null : targetMs - offsetMs;
  }

  /** @param {Playlist} playlist */
  #startTime({ edge }) {
    return edge - (this.#context.status.targetMs ?? 0);
  }

  /** @param {Playlist} playlist */
  #onJump({ edge, partMs }) {
    this.#isPlaced = false;
    this.#partMs = partMs;
    this.#jumpedAt = performance.now();
    this.#steering.restart(edge, performance.now() + partMs / 2);
  }

  /**
   * @param {number | null} wall
   * @param {number} track
   */
  #onMedia(wall, track) {
    this.#mediaAt = performance.now();
    if (wall !== null) this.#steering.noteArrival(track, wall, this.#mediaAt);
    this.#steer();
  }

  #aheadSeconds() {
    const { currentTime } = this.#context.video;
    const range = rangesOf(this.#context.video).find(
      ({ start, end }) => start <= currentTime + 0.001 && currentTime < end,
    );
    return range ? range.end - currentTime : 0;
  }

  /** After a stall, a browser may want more than is left before a hole. */
  #isStarved() {
    const { video } = this.#context;
    return this.#aheadSeconds() < STARVED_SECONDS || (!video.seeking && video.readyState < video.HAVE_FUTURE_DATA);
  }

  /**
   * The range after a hole that the playhead has reached, if it can play from there now. Late parts before the hole
   * have raised the lowest lag, and waiting for that lag would prolong the freeze.
   * @param {number} latestWall the capture time that the target latency allows
   */
  #rangeAfterHole(latestWall) {
    const range = rangesOf(this.#context.video).at(-1);
    if (!range || !this.#isPlaced || !this.#isStarved()) return null;
    const isEnough = range.end - range.start >= Math.max(START_SECONDS, (1.5 * this.#partMs) / 1000);
    const wall = this.#tracks[0].timeline.wallOf(range.start) ?? Infinity;
    return isEnough && range.start > this.#context.video.currentTime && wall <= latestWall ? range : null;
  }

  /** Runs with every part, since hidden tabs throttle timers. */
  #steer() {
    const { video } = this.#context;
    const now = performance.now();
    const lowest = this.#steering.lowestLag(now);
    const target = this.#targetLag() ?? -Infinity;
    if (lowest === null || !this.#tracks.every((track) => track.hasBacklog)) return;
    const wanted = this.#tracks[0].timeline.timeOf(now - Math.max(lowest, target));
    const range =
      this.#rangeAfterHole(now - target) ??
      rangesOf(this.#context.video)
        .filter(({ start }) => wanted !== null && start <= wanted)
        .at(-1);
    if (wanted === null || !range || (video.paused && this.#isPlaced)) return;
    const reachable = Math.max(range.start, Math.min(wanted, range.end - START_SECONDS));
    const isAtHole = video.currentTime < range.start - 0.001 && this.#isStarved();
    const behindMs = (reachable - video.currentTime) * 1000;
    const isFarBehind = !video.seeking && this.#steering.shouldSeek(behindMs, now);
    const mustSeek = !this.#isPlaced || isAtHole || isFarBehind;
    if (mustSeek || (!video.seeking && this.#steering.takeCorrection(behindMs, target > lowest, now))) {
      this.#isPlaced = true;
      video.currentTime = reachable;
    } else if (!video.seeking) {
      const rate = this.#steering.rate((wanted - video.currentTime) * 1000, target > lowest);
      if (rate !== video.playbackRate) video.playbackRate = rate;
    }
  }

  /** The renditions that the viewer's choice allows, largest first. */
  #allowed() {
    const now = performance.now();
    const usable = this.#ladder.filter(
      ({ folder }) => now - (this.#failedAt.get(folder) ?? -Infinity) > RENDITION_RETRY_MS,
    );
    const from = usable.length > 0 ? usable : this.#ladder;
    const best = bestWithin(from, this.#context.maxHeight());
    return from.filter(({ height }) => height <= (best?.height ?? 0));
  }

  #adapt() {
    const [track] = this.#tracks;
    if (!track?.rendition.height || this.#ladder.length === 0) return;
    const current = track.rendition;
    const now = performance.now();
    const { throughput } = this.#adaptation;
    const next = this.#adaptation.choose(this.#allowed(), current, now);
    const isForced = next.bitrate < current.bitrate && throughput !== null && throughput < current.bitrate;
    const isStartTooSlow = isForced && now - this.#jumpedAt > SLOW_START_MS;
    if (!track.hasBacklog && !isStartTooSlow) return;
    if (next.height < current.height && next !== this.#leavingFor) this.#adaptation.noteSwitch(isForced, now);
    this.#leavingFor = next;
    const isUrgent = isForced && (!track.hasBacklog || this.#aheadSeconds() < STARVED_SECONDS);
    track.switchTo(next, isUrgent).catch((error) => {
      this.#failedAt.set(next.folder, performance.now());
      console.info(`no switch to ${next.height}p:`, messageOf(error));
    });
  }

  /** @param {VideoFrameCallbackMetadata | null} frame */
  captureTime(frame) {
    if (!this.#isPlaced) return undefined;
    return this.#tracks[0].timeline.wallOf(frame?.mediaTime ?? this.#context.video.currentTime);
  }

  /** @returns {Promise<Measurement>} */
  async measure() {
    const { video } = this.#context;
    if (this.#tracks.length === 0) return { stats: {}, state: null };
    this.#steer();
    this.#adapt();
    const { totalVideoFrames: frames, droppedVideoFrames: dropped } = video.getVideoPlaybackQuality();
    const at = performance.now();
    const { bytes } = this.#downloads;
    const previous = this.#previous;
    const seconds = Math.max(at - previous.at, 1) / 1000;
    // Smoothed, since media comes in parts.
    const bitrate = previous.bitrate * 0.7 + (((bytes - previous.bytes) * 8) / seconds) * 0.3;
    this.#previous = { at, bytes, frames, bitrate };
    const renditions = this.#tracks.map(({ rendition }) => rendition);
    const stats = {
      bitrate,
      frames,
      dropped,
      // WebKit counts anew after a seek.
      fps: (frames < previous.frames ? frames : frames - previous.frames) / seconds,
      codec: renditions.find(({ height }) => height > 0)?.codec ?? null,
      audioCodec: renditions.find(({ height }) => height === 0)?.codec ?? null,
      bufferMs: this.#aheadSeconds() * 1000,
      rttMs: this.#tracks[0].roundTripMs,
      throughput: this.#adaptation.throughput,
      rate: video.playbackRate,
    };
    const isSilent = at - this.#mediaAt > NO_PARTS_MS + SILENT_ROUND_TRIPS * this.#tracks[0].roundTripMs;
    // WebKit may claim to have more when it has run dry.
    const isFlowing = video.readyState >= video.HAVE_FUTURE_DATA && !(isSilent && this.#isStarved());
    if (isFlowing && this.#isPlaced) return { stats, state: 'playing' };
    if (isSilent) return { stats, state: 'away' };
    return { stats, state: this.#hasStarted ? 'buffering' : null };
  }

  async qualities() {
    return this.#ladder.map(({ width, height, bitrate }) => ({ width, height, bitrate }));
  }

  chooseQuality() {
    this.#adaptation.settle();
    this.#adapt();
  }
}
