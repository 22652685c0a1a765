// Loads one track by HTTP: parts by number, with a playlist only at the start and once per segment.
//
// The number after a segment's last part answers with the next segment's first, unless the stream was interrupted there.
// Then it is 404, and the playlist says where to go on. A link that is too long for parts gets whole segments.
import { StreamChanged } from './buffer.js';
import { PlayerError } from './errors.js';
import { readEvents } from './fmp4.js';
import { canStartAt, isBefore, segmentAt } from './playlist.js';
import { UNAVAILABLE, hasStatus } from './request.js';
import { Timeline } from './timeline.js';
import { backOff, firstOf, pause } from './waiting.js';

/** @import { TrackBuffer } from './buffer.js' */
/** @import { Downloads } from './downloads.js' */
/** @import { Playlist, Position, Rendition, Segment } from './playlist.js' */
/** @import { EngineContext } from './types.js' */

/**
 * @typedef {object} TrackOwner
 * @property {Downloads} downloads
 * @property {(playlist: Playlist) => number} startTime the capture time at which to start
 * @property {(playlist: Playlist) => void} onJump the track starts anew at the live edge
 * @property {(wall: number | null) => void} onMedia with its capture time, if it came from the live edge
 * @property {(playlist: Playlist) => void} onPlaylist
 * @property {EngineContext['onEvents']} onEvents
 */

/** Requests in flight per track. Browsers open six HTTP/1.1 connections to a host. */
const IN_FLIGHT_MAX = 3;
/** A part that takes longer may never come: its rendition may have stopped. */
const OVERDUE_MS = 1000;
/** A track that is this many segments behind its start time skips ahead. */
const BEHIND_SEGMENTS_MAX = 2;
/** Consecutive failures before the player starts anew. */
const FAILURES_MAX = 6;
const INITS_MAX = 8;

export class Track {
  timeline = new Timeline();
  /** Whether all that existed at the last jump is loaded. */
  hasBacklog = false;
  #buffer;
  #owner;
  #signal;
  /** @type {Playlist} */
  #playlist;
  /** The next part. Before the first segment, `seq` is -1. */
  #position = { seq: -1, part: 0 };
  #backlogEnd = this.#position;
  /** Whether the next segment continues what is buffered, and so needs no keyframe. */
  #isContiguous = false;
  /** @type {Map<string, Promise<Uint8Array<ArrayBuffer>>>} */
  #requests = new Map();
  #cancel = new AbortController();
  /** @type {Map<string, Uint8Array<ArrayBuffer>>} */
  #inits = new Map();
  /**
   * Where the last two segments begin.
   * @type {{seq: number, decodedAt: number}[]}
   */
  #starts = [];
  /** Durations of the latest playlist requests. */
  #roundTrips = [0];
  /**
   * A switch: from segment `seq`, once that is known, or at once.
   * @type {{rendition: Rendition, isUrgent?: boolean, seq?: number, playlist?: Promise<Playlist>} | null}
   */
  #switch = null;

  /**
   * @param {{rendition: Rendition, playlist: Playlist, roundTripMs: number}} first
   * @param {TrackBuffer} buffer
   * @param {TrackOwner} owner
   * @param {AbortSignal} signal
   */
  constructor({ rendition, playlist, roundTripMs }, buffer, owner, signal) {
    this.rendition = rendition;
    this.#playlist = playlist;
    this.#roundTrips = [roundTripMs];
    this.#buffer = buffer;
    this.#owner = owner;
    this.#signal = signal;
  }

  get roundTripMs() {
    return Math.min(...this.#roundTrips);
  }

  /** Whether parts are made faster than they can be requested. */
  get #needsWholeSegments() {
    return this.roundTripMs > IN_FLIGHT_MAX * this.#playlist.partMs;
  }

  /** Loads until the stream ends, fails or changes, and throws which. */
  async run() {
    for (let failures = 0; ;) {
      try {
        if (this.#switch?.isUrgent) await this.#recover(0, false);
        if (this.#position.part === 0 || this.#isFarBehind(this.#listed())) await this.#enterSegment();
        if (this.#switch?.isUrgent) continue;
        if (this.#position.part === 0 && this.#needsWholeSegments) await this.#awaitSegmentEnd();
        await this.#loadNext();
        failures = 0;
      } catch (error) {
        failures += 1;
        if (this.#signal.aborted || failures > FAILURES_MAX || !hasStatus(error, 400, 404, ...UNAVAILABLE)) throw error;
        await this.#recover(failures, hasStatus(error, 404));
      }
    }
  }

  /**
   * Switches at the next segment, or with `isUrgent` at once, from the newest keyframe.
   * @param {Rendition} rendition
   * @param {boolean} isUrgent
   */
  async switchTo(rendition, isUrgent) {
    if (rendition.folder === this.rendition.folder) {
      this.#switch = null;
      return;
    }
    if (this.#switch?.isUrgent || (this.#switch?.rendition.folder === rendition.folder && !isUrgent)) return;
    const wanted = { rendition, isUrgent };
    this.#switch = wanted;
    if (isUrgent) {
      this.#cancelRequests();
      return;
    }
    try {
      // This starts the rendition, if it is transcoded.
      const { segments } = await this.#owner.downloads.playlist(
        rendition,
        { ...this.#position, part: 0 },
        this.#signal,
      );
      await this.#init(rendition, segments[segments.length - 1].init);
      if (this.#switch !== wanted) return;
      const first = { seq: this.#position.seq + 1, part: 0 };
      const playlist = this.#owner.downloads.playlist(rendition, first, this.#signal);
      Object.assign(wanted, { seq: first.seq, playlist });
      this.#request(rendition, `${first.seq}.0.m4s`);
      await playlist;
    } catch (error) {
      if (this.#switch === wanted) this.#switch = null;
      throw error;
    }
  }

  /**
   * @param {number} failures
   * @param {boolean} isMissing
   */
  async #recover(failures, isMissing) {
    this.#cancelRequests();
    if (this.#switch?.isUrgent) {
      this.rendition = this.#switch.rendition;
      this.#position = { seq: -1, part: 0 };
    }
    this.#switch = null;
    if (failures > 1) await pause(backOff(failures - 2), this.#signal);
    await this.#reload(null);
    const { seq, part } = this.#position;
    const { segments, next } = this.#playlist;
    const segment = segments.find((one) => one.seq === seq);
    const isOpen = next !== null && next.seq <= seq;
    const hasPart = segment && !segment.isGap && (part < segment.parts || (segment.isComplete && segment.parts === 0));
    const staysMissing = isMissing && failures > 1;
    const mayRetry = (isOpen || hasPart) && !staysMissing;
    if (seq < 0 || mayRetry) return;
    this.#isContiguous = segment !== undefined && !segment.isGap && part === segment.parts;
    this.#position = { seq: seq + 1, part: 0 };
  }

  /** Finds the next segment that can be played, and appends its init section. */
  async #enterSegment() {
    await this.#switchAtBoundary();
    for (;;) {
      const { segments, next } = this.#playlist;
      const { seq } = this.#position;
      const following = segments.find(
        (one) => one.seq >= seq && (canStartAt(one) || (one.seq === seq && this.#isContiguous && !one.isGap)),
      );
      const jumps = seq < 0 || this.#isFarBehind(following);
      const segment = jumps ? this.#startSegment() : following;
      if (!next && (!segment || seq < 0)) throw new PlayerError('stream-ended');
      if (segment) {
        this.#position = { seq: segment.seq, part: 0 };
        if (jumps) {
          this.hasBacklog = false;
          this.#backlogEnd = next ?? this.#position;
          this.#owner.onJump(this.#playlist);
        }
        if (segment.isComplete || !this.#needsWholeSegments) this.#requestAhead();
        await this.#buffer.configure(this.rendition, await this.#init(this.rendition, segment.init), this.#signal);
        return;
      }
      await this.#reload(next);
    }
  }

  async #awaitSegmentEnd() {
    if (!this.#listed()?.isComplete) await this.#reload({ seq: this.#position.seq + 1, part: 0 });
  }

  /** Where a new viewer would start. */
  #startSegment() {
    return segmentAt(this.#playlist, this.#owner.startTime(this.#playlist));
  }

  /** @param {Segment | undefined} segment */
  #isFarBehind(segment) {
    const start = this.#startSegment();
    return Boolean(segment && start && start.wall - segment.wall > BEHIND_SEGMENTS_MAX * this.#playlist.segmentMs);
  }

  /** Makes a prepared switch if its segment is next. */
  async #switchAtBoundary() {
    const { rendition, seq = Infinity, playlist } = this.#switch ?? {};
    if (!rendition || !playlist || seq > this.#position.seq) return;
    this.#switch = null;
    // `switchTo` reports a failure.
    const loaded = seq === this.#position.seq ? await playlist.catch(() => null) : null;
    if (!loaded?.segments.some((one) => one.seq === seq && canStartAt(one))) return;
    this.rendition = rendition;
    this.#playlist = loaded;
  }

  /** The current segment, if the playlist lists it. */
  #listed() {
    return this.#playlist.segments.find(({ seq }) => seq === this.#position.seq);
  }

  /** Requests what is needed next, and returns the first request. On a long link, several must be in flight. */
  #requestAhead() {
    const { seq, part } = this.#position;
    const segment = this.#listed();
    if (part === 0 && segment?.isComplete) return this.#request(this.rendition, `${seq}.m4s`);
    const listed = (segment?.parts ?? 0) - part;
    const needed = segment?.isComplete ? 1 : Math.ceil((1.5 * this.roundTripMs) / this.#playlist.partMs);
    const count = Math.min(Math.max(listed, needed, 1), IN_FLIGHT_MAX);
    const first = this.#request(this.rendition, `${seq}.${part}.m4s`);
    for (let ahead = 1; ahead < count; ahead += 1) this.#request(this.rendition, `${seq}.${part + ahead}.m4s`);
    return first;
  }

  async #loadNext() {
    const { seq, part } = this.#position;
    const segment = this.#listed();
    const { rendition } = this;
    const isWhole = part === 0 && segment?.isComplete;
    const bytes = await this.#unlessStopped(this.#requestAhead());
    const { index, decodedAt } = this.#buffer.read(bytes);
    const beginsNext = part > 0 && index === 0;
    const isLive = !isBefore(this.#position, this.#backlogEnd);
    this.#isContiguous = true;
    if (beginsNext) {
      this.#position = { seq: seq + 1, part: 0 };
      await this.#switchAtBoundary();
      // Part by part, a track on a long link would never catch up.
      const isComplete = this.#playlist.segments.some((one) => one.seq > seq && one.isComplete);
      if (this.rendition !== rendition || isComplete) return;
      this.#position.part = 1;
    } else {
      const isLast = isWhole || (segment?.isComplete && part + 1 === segment.parts);
      this.#position = isLast ? { seq: seq + 1, part: 0 } : { seq, part: part + 1 };
    }
    this.#forgetRequests();
    if (this.#position.part > 0) this.#requestAhead();
    if (part === 0 && segment && !this.timeline.add(decodedAt, segment.wall)) throw new StreamChanged();
    if (index === 0 && isLive) this.#refresh(beginsNext ? seq + 1 : seq, decodedAt);
    this.#owner.onEvents(readEvents(bytes, (time) => this.timeline.wallOf(time)));
    await this.#buffer.append(bytes, this.#signal);
    this.hasBacklog ||= !isBefore(this.#position, this.#backlogEnd);
    this.#owner.onMedia(isLive ? this.timeline.wallOf(decodedAt) : null);
  }

  /**
   * Awaits `request`. If it is overdue, a playlist request finds out whether the rendition has stopped.
   * @param {Promise<Uint8Array<ArrayBuffer>>} request
   */
  async #unlessStopped(request) {
    const answered = new AbortController();
    const check = async () => {
      await pause(OVERDUE_MS + this.roundTripMs, answered.signal);
      if (!answered.signal.aborted)
        await this.#owner.downloads.playlist(this.rendition, this.#position, answered.signal);
      return request;
    };
    return Promise.race([request, check()]).finally(() => answered.abort());
  }

  /**
   * Reloads the playlist in the background, at an address that caches share. That dates the new segment, keeps
   * transcoders running, and counts this viewer.
   * @param {number} seq
   * @param {number} decodedAt
   */
  async #refresh(seq, decodedAt) {
    const { rendition } = this;
    const began = performance.now();
    this.#starts = [...this.#starts.slice(-1), { seq, decodedAt }];
    // A lasting failure also hits the next part.
    const playlist = await this.#owner.downloads
      .playlist(rendition, { seq: seq - 1, part: 1 }, this.#signal)
      .catch(() => null);
    if (!playlist) return;
    this.#roundTrips = [...this.#roundTrips.slice(-2), performance.now() - began];
    if (rendition === this.rendition && playlist.edge > this.#playlist.edge) this.#playlist = playlist;
    // A cached playlist may end before the new segment.
    for (const start of this.#starts) {
      const segment = playlist.segments.find((one) => one.seq === start.seq);
      if (segment) this.timeline.add(start.decodedAt, segment.wall);
    }
    this.#owner.onPlaylist(playlist);
  }

  /** @param {Position | null} position */
  async #reload(position) {
    const signal = firstOf([this.#signal, this.#cancel.signal]);
    this.#playlist = await this.#owner.downloads.playlist(this.rendition, position, signal);
  }

  /**
   * @param {Rendition} rendition
   * @param {string} name
   */
  async #init(rendition, name) {
    const path = rendition.folder + name;
    const init = this.#inits.get(path) ?? (await this.#owner.downloads.media(rendition, name, this.#signal));
    if (this.#inits.size > INITS_MAX) this.#inits.clear();
    this.#inits.set(path, init);
    return init;
  }

  /**
   * @param {Rendition} rendition
   * @param {string} name
   */
  #request(rendition, name) {
    const path = rendition.folder + name;
    const request =
      this.#requests.get(path) ??
      this.#owner.downloads.media(rendition, name, firstOf([this.#signal, this.#cancel.signal]));
    // Its error counts only once its turn has come.
    request.catch(() => {});
    this.#requests.set(path, request);
    return request;
  }

  /** Drops the requests for media before the position. */
  #forgetRequests() {
    for (const path of this.#requests.keys()) {
      const [seq, part] = path
        .slice(path.lastIndexOf('/') + 1)
        .split('.')
        .map(Number);
      if (isBefore({ seq, part: part || 0 }, this.#position)) this.#requests.delete(path);
    }
  }

  #cancelRequests() {
    this.#cancel.abort();
    this.#cancel = new AbortController();
    this.#requests.clear();
  }
}
