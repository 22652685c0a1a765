// Plays an archive through Media Source Extensions, from a capture time on. Gaps in it are left out.
import { TrackBuffer, mediaSourceClass, mimeTypeOf, openMediaSource, rangesOf } from './buffer.js';
import { PlayerError } from './errors.js';
import { readEvents, readInit } from './fmp4.js';
import { inLanguage } from './language.js';
import { Licences } from './licences.js';
import { UNAVAILABLE, hasStatus, messageOf } from './request.js';
import { Timeline } from './timeline.js';
import { nextEvent, pause } from './waiting.js';

/** @import { Archive } from './archive.js' */
/** @import { Listing, RecordedTrack, Segment } from './playlist.js' */
/** @import { Engine, EngineContext, Measurement } from './types.js' */

/**
 * @typedef {object} Lane a track that is being played
 * @property {RecordedTrack} track
 * @property {Listing} listing
 * @property {number} next the index of the segment to load
 * @property {{uri: string, bytes: Uint8Array<ArrayBuffer>} | null} init
 * @property {TrackBuffer} [buffer]
 */

const AHEAD_SECONDS = 12;
/** Where the element's time begins, so that audio may start before the video. */
const FIRST_SECOND = 10;
/** A segment that starts further from the last one's end follows a discontinuity. */
const SEAM_SECONDS = 0.25;
/** Less than this ahead cannot be played. */
const DRY_SECONDS = 0.15;
/** One press of a key. */
const STEP_MS = 10_000;
/** Segments in a row that may be missing or damaged. */
const SKIPPED_MAX = 10;
/** Between requests for new segments, or to a node that has failed. */
const RETRY_MS = 1000;
/**
 * A playlist names only the newest codecs. Browsers take the details from the init section.
 * @type {Record<string, string>}
 */
const USUAL_CODECS = {
  avc1: 'avc1.640028',
  hvc1: 'hvc1.1.6.L120.B0',
  av01: 'av01.0.08M.08',
  vp09: 'vp09.00.40.08',
  mp4a: 'mp4a.40.2',
};

/**
 * What a source buffer must be told about an init section. Throws if the browser cannot play it.
 * @param {RecordedTrack} track
 * @param {Uint8Array} [init]
 */
export function formatOf({ codecs, height }, init) {
  const format = init ? readInit(init).format : '';
  const codec = codecs.find((one) => one.toLowerCase().startsWith(format)) ?? USUAL_CODECS[format] ?? format;
  if (!mediaSourceClass().isTypeSupported(mimeTypeOf({ codec, height })))
    throw new PlayerError('unsupported', `it lacks ${codec}`);
  return { codec, height };
}

/**
 * The time to play. A time in a gap plays from the gap's end, so a viewer who steps back from there would never get
 * past the gap. That viewer gets a time before the gap instead.
 * @param {Segment[]} playable
 * @param {number} time
 * @param {number} leftAt
 */
function acrossGap(playable, time, leftAt) {
  const at = playable.findIndex(({ wall, durationMs }) => wall + durationMs > time);
  const before = playable[at - 1];
  const after = playable[at];
  if (!before || after.wall < time + 1000 * SEAM_SECONDS || leftAt - after.wall > STEP_MS) return time;
  return before.wall + before.durationMs - Math.min(after.wall - time, STEP_MS);
}

/** @implements {Engine} */
export class RecordedEngine {
  /** @readonly */
  name = 'http';
  #context;
  #archive;
  /** The capture time to start at. */
  #from;
  #leftAt;
  /**
   * The video's first, if there is one.
   * @type {Lane[]}
   */
  #lanes = [];
  #timeline = new Timeline();
  /** Added to the segments' times. */
  #offset = 0;
  /** The element's time at the end of what is loaded. */
  #end = FIRST_SECOND;
  #isPlaced = false;

  /**
   * @param {EngineContext} context
   * @param {Archive} archive
   * @param {number} from
   * @param {number} leftAt where the viewer has gone back from, or Infinity
   */
  constructor(context, archive, from, leftAt) {
    this.#context = context;
    this.#archive = archive;
    this.#from = from;
    this.#leftAt = leftAt;
  }

  /** @param {AbortSignal} signal */
  async play(signal) {
    if (!mediaSourceClass()) throw new PlayerError('unsupported', 'it lacks Media Source Extensions');
    const { video } = this.#context;
    await this.#findStart();
    signal.throwIfAborted();
    const { source, opened } = openMediaSource(video, signal);
    await Promise.all([opened, ...this.#lanes.map((lane) => this.#loadInit(lane, this.#segmentOf(lane), signal))]);
    signal.throwIfAborted();
    source.duration = Infinity;
    for (const lane of this.#lanes) lane.buffer = new TrackBuffer(source, this.#renditionOf(lane));
    await new Promise((_, reject) => {
      new Licences(this.#context, reject).follow(signal, this.#segmentOf(this.#lanes[0]).skd);
      video.addEventListener('error', () => reject(new Error(video.error?.message)), { signal });
      video.addEventListener('waiting', () => this.#place(), { signal });
      this.#loadAll(signal)
        .then(() => source.endOfStream())
        .catch(reject);
    });
  }

  close() {
    this.#context.video.removeAttribute('src');
    this.#context.video.load();
  }

  /**
   * Moves to a capture time, if that is buffered.
   * @param {number} wall
   */
  seek(wall) {
    const { video } = this.#context;
    const time = this.#timeline.timeOf(wall);
    if (time === null || !this.#isPlaced) return false;
    const isBuffered = rangesOf(video).some(({ start, end }) => start <= time && time < end);
    // A time within a gap maps to something later.
    if (!isBuffered || Math.abs((this.#timeline.wallOf(time) ?? 0) - wall) > 100) return false;
    video.currentTime = time;
    return true;
  }

  async #findStart() {
    const archive = this.#archive;
    await archive.load();
    const video = archive.tracks.find(({ height }) => height > 0);
    const audio = inLanguage(
      archive.tracks.filter(({ height }) => height === 0),
      this.#context.options.language,
    );
    const tracks = [video, video && this.#context.isSilent ? null : audio].filter(
      (track) => track !== undefined && track !== null,
    );
    const list = async (/** @type {RecordedTrack} */ track) => {
      const listing = await archive.listing(track);
      if (!listing.isComplete && this.#from > (listing.segments.at(-1)?.wall ?? 0)) await archive.extend(track);
      return { track, listing, next: 0, init: null };
    };
    const [lanes] = await Promise.all([Promise.all(tracks.map(list)), archive.listing(archive.tracks[0])]);
    const [{ segments, isComplete }] = lanes.map(({ listing }) => listing);
    const playable = segments.filter(({ isGap }) => !isGap);
    // While the archive grows, the playhead stays a segment before its end.
    const latest = playable.at(isComplete ? -1 : -2) ?? playable.at(0);
    if (!latest) throw new PlayerError('no-recording');
    const wanted = Math.max(acrossGap(playable, this.#from, this.#leftAt), archive.range?.start ?? 0);
    const latestStart = isComplete ? latest.wall + (latest.durationMs - 2000 * DRY_SECONDS) : latest.wall;
    this.#from = Math.min(wanted, latestStart);
    const first = playable.find(({ wall, durationMs }) => wall + durationMs > this.#from) ?? latest;
    for (const lane of lanes) {
      const at = lane.listing.segments.findIndex(({ wall, durationMs }) => wall + durationMs / 2 > first.wall);
      lane.next = at < 0 ? lane.listing.segments.length : at;
    }
    this.#lanes = lanes;
  }

  /** @param {Lane} lane */
  #segmentOf({ listing: { segments }, next }) {
    return segments[next] ?? segments[segments.length - 1];
  }

  /**
   * @param {Lane} lane
   * @param {Segment} segment
   * @param {AbortSignal} signal
   */
  async #loadInit(lane, { init: uri }, signal) {
    if (lane.init?.uri !== uri) lane.init = { uri, bytes: await this.#archive.file(lane.track, uri, signal) };
    return lane.init.bytes;
  }

  /** @param {Lane} lane */
  #renditionOf({ track, init }) {
    return formatOf(track, init?.bytes);
  }

  /**
   * Resolves at the archive's end.
   * @param {AbortSignal} signal
   */
  async #loadAll(signal) {
    const { video } = this.#context;
    const [leader] = this.#lanes;
    let skipped = 0;
    for (;;) {
      signal.throwIfAborted();
      const segment = leader.listing.segments.at(leader.next);
      if (!segment && leader.listing.isComplete) return;
      if (this.#isPlaced && this.#end - video.currentTime > AHEAD_SECONDS && this.#hasMediaAhead()) {
        await nextEvent(video, ['timeupdate'], signal);
        continue;
      }
      const before = this.#lanes.map(({ next }) => next);
      try {
        if (segment) await this.#loadRow(segment, signal);
        else await this.#awaitGrowth(signal);
        skipped = 0;
      } catch (error) {
        if (hasStatus(error, ...UNAVAILABLE) && this.#isPlaced && this.#hasMediaAhead()) {
          // The buffer may outlast the outage.
          for (const [at, lane] of this.#lanes.entries()) lane.next = before[at];
          await pause(RETRY_MS, signal);
          continue;
        }
        skipped += 1;
        if (!segment || !hasStatus(error, 404, 500) || skipped > SKIPPED_MAX) throw error;
        console.warn('a recorded segment is left out:', messageOf(error));
      }
    }
  }

  /** @param {AbortSignal} signal */
  async #awaitGrowth(signal) {
    await Promise.all([...this.#lanes.map(({ track }) => this.#archive.extend(track)), pause(RETRY_MS, signal)]);
  }

  /**
   * Appends the first lane's next segment, and the audio that goes with it.
   * @param {Segment} leading
   * @param {AbortSignal} signal
   */
  async #loadRow(leading, signal) {
    const row = this.#lanes.flatMap((lane) => {
      const { segments } = lane.listing;
      const from = lane.next;
      while (segments[lane.next]?.wall <= leading.wall + leading.durationMs / 2) lane.next += 1;
      return segments.slice(from, lane.next).map((segment) => ({ lane, segment }));
    });
    const wanted = leading.isGap ? [] : row.filter(({ segment }) => !segment.isGap);
    const files = await Promise.all(
      wanted.map(({ lane, segment }) => this.#archive.file(lane.track, segment.uri, signal)),
    );
    for (const [at, { lane, segment }] of wanted.entries()) {
      const init = await this.#loadInit(lane, segment, signal);
      const buffer = /** @type {TrackBuffer} */ (lane.buffer);
      await buffer.configure(this.#renditionOf(lane), init, signal);
      if (segment === leading) {
        const { decodedAt } = buffer.read(files[at]);
        if (Math.abs(decodedAt + this.#offset - this.#end) > SEAM_SECONDS) this.#offset = this.#end - decodedAt;
        this.#timeline.add(decodedAt + this.#offset, segment.wall);
        this.#end = decodedAt + this.#offset + segment.durationMs / 1000;
      }
      this.#context.onEvents(readEvents(files[at], (time) => this.#timeline.wallOf(time + this.#offset)));
      await buffer.append(files[at], signal, this.#offset);
    }
    this.#place();
  }

  #hasMediaAhead() {
    const { video } = this.#context;
    return rangesOf(video).some(({ end }) => end > video.currentTime + 3 * DRY_SECONDS);
  }

  /** Puts the playhead at the start, and later over holes. */
  #place() {
    const { video, resume } = this.#context;
    const time = this.#isPlaced ? video.currentTime : (this.#timeline.timeOf(this.#from) ?? Infinity);
    const ranges = rangesOf(video);
    if (!this.#isPlaced) {
      const range = ranges.find(({ end }) => end > time);
      if (!range) return;
      this.#isPlaced = true;
      video.currentTime = Math.max(range.start, time);
      resume();
      return;
    }
    const next = ranges.find(({ start }) => start > time);
    const isDry = video.readyState < video.HAVE_FUTURE_DATA;
    const isAtHole = !ranges.some(({ start, end }) => start <= time && time + 3 * DRY_SECONDS < end);
    if (next && isDry && isAtHole) video.currentTime = next.start;
  }

  /** @param {VideoFrameCallbackMetadata | null} frame */
  captureTime(frame) {
    const { video } = this.#context;
    if (!this.#isPlaced) return undefined;
    // A frame from before a seek may still be on its way.
    if (frame && Math.abs(frame.mediaTime - video.currentTime) > 1.5) return undefined;
    return this.#timeline.wallOf(frame?.mediaTime ?? video.currentTime);
  }

  /** @returns {Promise<Measurement>} */
  async measure() {
    const { video } = this.#context;
    if (!this.#isPlaced) return { stats: {}, state: null };
    this.#place();
    const { totalVideoFrames: frames, droppedVideoFrames: dropped } = video.getVideoPlaybackQuality();
    const renditions = this.#lanes.map((lane) => this.#renditionOf(lane));
    const stats = {
      frames,
      dropped,
      codec: renditions.find(({ height }) => height > 0)?.codec ?? null,
      audioCodec: renditions.find(({ height }) => height === 0)?.codec ?? null,
      bufferMs: Math.max(0, this.#end - video.currentTime) * 1000,
    };
    if (video.ended) return { stats, state: null };
    return { stats, state: video.readyState >= video.HAVE_FUTURE_DATA ? 'playing' : 'buffering' };
  }

  async qualities() {
    return [];
  }

  chooseQuality() {
    // A recording has one rendition.
  }
}
