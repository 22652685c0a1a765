// Plays a recording, and cuts a clip out of it.
import { HeadwaterPlayer } from '/sdk/headwater.js';
import { lasted, showNote } from '../ui.js';
import { h } from './dom.js';
import { dateTime } from './format.js';
import { field, input, select } from './forms.js';
import { actions, button, linkButton, note } from './widgets.js';

/** @import { Recording } from './types.js' */
/** @typedef {{from: number, to: number}} Span in milliseconds since 1970 */

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
/** Of a longer recording the last hour is offered first, since players are slow to open days. */
const WHOLE_MAX_MS = 12 * HOUR_MS;
const LENGTHS = {
  [MINUTE_MS]: '1 minute',
  [10 * MINUTE_MS]: '10 minutes',
  [HOUR_MS]: '1 hour',
  [6 * HOUR_MS]: '6 hours',
  [24 * HOUR_MS]: '1 day',
  all: 'All of it',
  custom: 'Custom',
};

/**
 * A time as a `datetime-local` field has it.
 * @param {number} time
 */
export const localTime = (time) =>
  new Date(time - new Date(time).getTimezoneOffset() * MINUTE_MS).toISOString().slice(0, 19);

/**
 * The address of a recording, or of a clip.
 * @param {Recording} recording
 * @param {'m3u8' | 'mp4'} extension
 * @param {Span} [span]
 */
export function addressOf({ stream, id, playlist, download, preview }, extension, span) {
  if (span) {
    const query = new URLSearchParams({ from: new Date(span.from).toISOString(), to: new Date(span.to).toISOString() });
    return `${preview ?? `/vod/${stream}/`}clip.${extension}?${query}`;
  }
  if (preview) return `${preview}index.${extension}?recording=${id}`;
  return extension === 'mp4' ? download : playlist;
}

/** The fields that choose a clip, each of which keeps the others in step. */
class SpanFields {
  from = input({ type: 'datetime-local', step: 1 });
  to = input({ type: 'datetime-local', step: 1 });
  length = select(LENGTHS, 'all');

  /** @param {Recording} recording */
  constructor({ start, end, state }) {
    this.first = Date.parse(start);
    this.last = Date.parse(end);
    this.isFinished = state === 'finished';
    if (this.last - this.first > WHOLE_MAX_MS) {
      this.from.value = localTime(this.last - HOUR_MS);
      this.length.value = String(HOUR_MS);
    }
    this.#applyLength();
    this.length.oninput = () => this.#applyLength();
    this.from.oninput = () => {
      if (this.length.value === 'all') {
        this.length.value = this.last - this.first > HOUR_MS ? String(HOUR_MS) : 'custom';
      }
      this.#applyLength();
    };
    this.to.oninput = () => {
      this.length.value = 'custom';
    };
  }

  /** Undefined for the whole recording. */
  get span() {
    return this.length.value === 'all'
      ? undefined
      : { from: Date.parse(this.from.value), to: Date.parse(this.to.value) };
  }

  get mistake() {
    const { span } = this;
    if (!span) return null;
    if (!(span.from < span.to)) return 'Choose an end that is after the start.';
    const isOutside = span.to <= this.first || (this.isFinished && span.from >= this.last);
    return isOutside ? 'That time is outside this recording.' : null;
  }

  #applyLength() {
    if (this.length.value === 'all') {
      this.from.value = localTime(this.first);
      this.to.value = localTime(this.last);
    } else if (this.length.value !== 'custom' && this.from.value) {
      this.to.value = localTime(Date.parse(this.from.value) + Number(this.length.value));
    }
  }
}

/**
 * @param {Recording} recording
 * @param {() => void} close
 */
export function clipEditor(recording, close) {
  const fields = new SpanFields(recording);
  const player = new HeadwaterPlayer();
  player.setAttribute('media-title', recording.stream);
  const summary = h('p', { role: 'status' });
  const download = linkButton('Download MP4', '', 'main');
  const preview = button('Preview', play);

  function play() {
    player.src = addressOf(recording, 'm3u8', fields.span);
    player.play();
  }

  function update() {
    const { span, mistake } = fields;
    download.hidden = mistake !== null;
    preview.hidden = mistake !== null;
    if (mistake) {
      showNote(summary, mistake);
      return;
    }
    download.href = addressOf(recording, 'mp4', span);
    const extent = span ? `A clip of ${lasted((span.to - span.from) / 1000)}` : 'The whole recording';
    showNote(summary, `${extent}. Any pause or outage is left out.`, '');
  }

  /** @param {HTMLInputElement} control */
  function takePosition(control) {
    if (!player.mediaTime) {
      showNote(summary, 'Play the recording up to that moment first.');
      return;
    }
    control.value = localTime(player.mediaTime);
    control.dispatchEvent(new Event('input', { bubbles: true }));
  }

  update();
  const element = h(
    'section',
    { class: 'card clip', 'aria-label': 'Clip', tabindex: -1 },
    h('div', { class: 'stage' }, player),
    h(
      'div',
      { class: 'pad stack', oninput: update },
      h('div', {}, h('h2', {}, recording.stream), note(dateTime(recording.start))),
      h(
        'div',
        { class: 'inline' },
        field('From', fields.from),
        button('Start here', () => takePosition(fields.from)),
      ),
      h(
        'div',
        { class: 'inline' },
        field('Until', fields.to),
        button('End here', () => takePosition(fields.to)),
      ),
      field('Length', fields.length),
      summary,
      actions(download, preview, button('Close', close)),
    ),
  );
  return { element, play };
}
