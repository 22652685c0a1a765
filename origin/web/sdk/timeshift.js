// Where a player is in time: live, in its stream's past, or in a recording.
import { Archive, pastOf } from './archive.js';
import { mediaSourceClass } from './buffer.js';
import { RecordedEngine } from './recorded.js';
import { messageOf } from './request.js';

/** @import { StreamStatus } from './status.js' */
/** @import { EngineContext, Selection, TimeRange } from './types.js' */

export const DVR_DEFAULT_MS = 2 * 3600_000;
/** A later time is not recorded yet, and means live. */
const NEAR_LIVE_MS = 4000;

export class Timeshift {
  /**
   * The recording or clip that `src` names.
   * @type {Selection | null}
   */
  selection = null;
  /** How far back a viewer may go. */
  windowMs = 0;
  /**
   * The capture time that is playing or sought; null while live, and before a recording has started.
   * @type {number | null}
   */
  position = null;
  /**
   * The selection as it was listed before it played.
   * @type {Archive | null}
   */
  preloaded = null;
  /** @type {Archive | null} */
  #archive = null;
  /**
   * The selection's last known range, which outlasts its archive.
   * @type {TimeRange | null}
   */
  #known = null;
  /**
   * What this player has seen being recorded of the live stream.
   * @type {TimeRange | null}
   */
  #recorded = null;
  /** The capture time of the newest live frame, if the viewer has watched live ever since. */
  liveFrameAt = Infinity;
  /** Where the viewer was before a move backwards. */
  #leftAt = Infinity;
  #status;

  /** @param {StreamStatus} status */
  constructor(status) {
    this.#status = status;
  }

  /** Whether `src` names a recording or a clip. */
  get isRecorded() {
    return this.selection !== null;
  }

  get isLive() {
    return !this.selection && this.position === null;
  }

  /** @returns {TimeRange | null} */
  get range() {
    if (!this.selection) return this.#rangeOfPast();
    this.#known = this.#archive?.range ?? this.#known ?? this.preloaded?.range ?? null;
    return this.#known;
  }

  /** @returns {TimeRange | null} */
  #rangeOfPast() {
    const { recordedFrom } = this.#status;
    const now = this.#status.time();
    // What this player has seen being recorded stays within reach after the recording.
    if (recordedFrom) {
      this.#recorded = { start: Math.min(recordedFrom, this.#recorded?.start ?? Infinity), end: now };
    } else if (this.#recorded) {
      const listedEnd = this.#archive?.isComplete ? this.#archive.range?.end : null;
      this.#recorded.end = listedEnd ?? Math.min(this.#recorded.end, this.liveFrameAt);
    }
    const { start: since, end = now } = this.#recorded ?? {};
    if (!since || !this.windowMs || !mediaSourceClass()) return null;
    return { start: Math.min(Math.max(since, end - this.windowMs), this.position ?? Infinity), end };
  }

  /** The audio languages of the archive or the preloaded recording; null if neither names any. */
  get languages() {
    const listed = this.#archive?.tracks.length ? this.#archive : this.preloaded;
    const tags = listed?.tracks.map(({ language }) => language).filter(Boolean) ?? [];
    return tags.length > 0 ? [...new Set(tags)] : null;
  }

  /**
   * Moves to the nearest time that can be played.
   * @param {number} time
   */
  moveTo(time) {
    const { range } = this;
    const before = this.position ?? (this.selection ? null : range?.end) ?? -Infinity;
    this.#leftAt = time < before ? before : Infinity;
    const meansLive = !this.selection && (!this.windowMs || time > this.#status.time() - NEAR_LIVE_MS);
    if (meansLive) this.position = null;
    else this.position = range ? Math.max(range.start, Math.min(time, range.end)) : time;
    if (this.isLive) this.reload();
    else this.liveFrameAt = Infinity;
  }

  /** Keeps a live stream's past in step with its recording, which may end and begin again. */
  followRecording() {
    if (this.selection) return;
    if (this.#status.recordedFrom) this.#archive?.reopen();
    // The next status tries again.
    else this.#archive?.catchUp().catch((error) => console.info('the recording’s end is unknown:', messageOf(error)));
  }

  /** The next engine starts at the first playlist, and so gets a new pass. */
  reload() {
    this.#archive?.close();
    this.#archive = null;
  }

  /** @param {EngineContext} context */
  newEngine(context) {
    const now = this.#status.time();
    const from = Math.min(this.range?.start ?? now - this.windowMs, now - NEAR_LIVE_MS);
    this.#archive ??= new Archive(this.selection ?? pastOf(context.stream, from, now), context.route, context.token);
    return new RecordedEngine(context, this.#archive, this.position ?? 0, this.#leftAt);
  }
}
