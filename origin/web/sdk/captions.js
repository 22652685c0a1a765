// Shows captions as a text track of the video on top, so that they follow the viewer's own settings for captions.
import { isText } from './data.js';
import { matchLanguage } from './language.js';

/** @import { Sports } from './sports.js' */
/** @import { CaptionTrack, EventMessage } from './types.js' */

/** Of those that overlap in time, the newest are shown. */
const CAPTIONS_MAX = 3;
/** What a page's own controls are taken to cover. */
const CONTROLS_PX = 60;
/** As browsers draw a line: a share of the video's shorter side. */
const LINE = { share: 0.06, leastPx: 16 };
/** @type {WeakMap<HTMLVideoElement, TextTrack>} */
const TEXT_TRACKS = new WeakMap();

/**
 * What a track says at a capture time.
 * @param {EventMessage[]} history
 * @param {string | null} track
 * @param {number} time
 * @returns {string}
 */
export function textAt(history, track, time) {
  const past = history.filter((one) => one.track === track && one.due <= time + 2 && isText(one));
  const last = past.at(-1);
  if (last?.format === 'screen') return last.data;
  const running = past.filter(({ due, duration = 0 }) => time < due + duration);
  const textsById = new Map(running.map(({ id, data }) => [id, data]));
  return [...textsById.values()].slice(-CAPTIONS_MAX).join('\n');
}

/**
 * @param {HTMLVideoElement} video
 * @param {string} text
 * @param {number} coveredPx the height of the controls at the bottom
 */
function draw(video, text, coveredPx) {
  const track = TEXT_TRACKS.get(video) ?? (text ? video.addTextTrack('captions') : null);
  if (!track) return;
  TEXT_TRACKS.set(video, track);
  track.mode = 'showing';
  for (const cue of Array.from(track.cues ?? [])) track.removeCue(cue);
  if (!text) return;
  const cue = new VTTCue(0, 2 ** 40, text.replaceAll('&', '&amp;').replaceAll('<', '&lt;'));
  const linePx = Math.max(LINE.leastPx, Math.min(video.offsetWidth, video.offsetHeight) * LINE.share);
  // Captions stay on the video where its element is taller, as on an upright screen.
  const letterboxPx = (video.offsetHeight - (video.offsetWidth * video.videoHeight) / video.videoWidth) / 2;
  const linesBelow = Math.max(Math.ceil(coveredPx / linePx), Math.floor(letterboxPx / linePx) || 0);
  // A negative line counts from the bottom.
  cue.line = -(text.split('\n').length + linesBelow);
  track.addCue(cue);
}

export class Captions {
  /** @type {CaptionTrack[]} */
  tracks = [];
  /**
   * The track that is shown.
   * @type {string | null}
   */
  chosen = null;
  /** The track that `toggle` turns on again. */
  #before = '';
  /** @type {{video?: HTMLVideoElement, text: string}} */
  #drawn = { text: '' };
  #coveredPx = CONTROLS_PX;
  #sports;

  /** @param {Sports} sports */
  constructor(sports) {
    this.#sports = sports;
  }

  toggle() {
    this.#before = this.chosen ?? this.#before;
    this.#sports.player.captions = this.chosen ? 'off' : this.#before;
  }

  /** @param {number} coveredPx the height of the controls that are shown at the bottom */
  keepAbove(coveredPx) {
    if (coveredPx === this.#coveredPx) return;
    this.#coveredPx = coveredPx;
    if (this.#drawn.video) draw(this.#drawn.video, this.#drawn.text, coveredPx);
  }

  update() {
    const { player, feed, shared } = this.#sports;
    const { languages = [], channels = [] } = shared.status.sports.captions ?? {};
    const seen = feed.history
      .filter(isText)
      .map(({ track, format }) => ({ id: track, language: format === 'caption' ? track : null }));
    const all = [...languages.map((id) => ({ id, language: id })), ...channels, ...this.tracks, ...seen];
    this.tracks = all.filter((one) => one === all.find(({ id }) => id === one.id));
    const wanted = player.captions;
    const tag = matchLanguage(
      this.tracks.flatMap(({ language }) => language ?? []),
      wanted,
    );
    const named = this.tracks.find(({ id }) => wanted === '' || id.toLowerCase() === wanted.toLowerCase());
    this.chosen = (named ?? this.tracks.find(({ language }) => tag && language === tag))?.id ?? null;
    this.show();
  }

  /** Captions follow the audio, which stays live during a replay. */
  show() {
    const { player, feed, replay, angles, isBlocked } = this.#sports;
    const time = player.mediaTime ?? player.time;
    const text = this.chosen && !isBlocked ? textAt(feed.history, this.chosen, time) : '';
    const video = replay.running?.video ?? angles.video;
    if (this.#drawn.video && this.#drawn.video !== video) draw(this.#drawn.video, '', 0);
    if (this.#drawn.video !== video || this.#drawn.text !== text) draw(video, text, this.#coveredPx);
    this.#drawn = { video, text };
    this.#sports.announce('captions', { captions: this.chosen, tracks: this.tracks, text });
  }
}
