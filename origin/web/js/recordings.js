// The page that lists and plays recordings.
import { HeadwaterPlayer } from '/sdk/headwater.js';
import { messageOf } from '../sdk/request.js';
import { api, askToSignIn, startSignIn } from './signin.js';
import { element, find, lasted, showNote, showPill } from './ui.js';

/** @typedef {{stream: string, id: string, state: string, start: string, end: string, playlist: string, download: string, preview: string | null}} Recording */
/** @typedef {{from: string, to: string}} Part */

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
/** Of a longer recording the last hour is offered first, since players are slow to open days. */
const WHOLE_MAX_MS = 12 * HOUR_MS;
const LENGTHS = {
  '10 minutes': 10 * MINUTE_MS,
  '1 hour': HOUR_MS,
  '6 hours': 6 * HOUR_MS,
  '1 day': 24 * HOUR_MS,
  'All of it': 0,
};

const player = find('headwater-player', HeadwaterPlayer);
const playing = find('#playing');

/** @param {string} time */
const dateOf = (time) => new Date(time).toLocaleString([], { dateStyle: 'medium', timeStyle: 'medium' });

/** A time as a `datetime-local` field has it. @param {number} time */
const fieldValueOf = (time) =>
  new Date(time - new Date(time).getTimezoneOffset() * MINUTE_MS).toISOString().slice(0, 16);

/**
 * The address of a recording, or of a part of it.
 * @param {Recording} recording
 * @param {'m3u8' | 'mp4'} extension
 * @param {Part} [part]
 */
function addressOf({ stream, id, playlist, download, preview }, extension, part) {
  if (part) return `${preview ?? `/vod/${stream}/`}clip.${extension}?${new URLSearchParams(part)}`;
  if (preview) return `${preview}index.${extension}?recording=${id}`;
  return extension === 'mp4' ? download : playlist;
}

/**
 * @param {Recording} recording
 * @param {Part} [part]
 */
function play(recording, part) {
  find('#player').hidden = false;
  find('#player').scrollIntoView({ block: 'nearest' });
  showNote(playing, `${recording.stream}, ${dateOf(part?.from ?? recording.start)}`, '');
  player.setAttribute('media-title', recording.stream);
  player.src = addressOf(recording, 'm3u8', part);
  player.play();
  player.focus({ preventScroll: true });
}

/**
 * The fields that choose a part of a recording.
 * @param {Recording} recording
 * @param {(part?: Part) => void} choose Gets the first choice too.
 */
function partFields({ stream, id, start, end }, choose) {
  const [first, last] = [Date.parse(start), Date.parse(end)];
  const isLong = last - first > WHOLE_MAX_MS;
  const from = Object.assign(document.createElement('input'), {
    type: 'datetime-local',
    min: fieldValueOf(first),
    max: fieldValueOf(last),
    value: fieldValueOf(isLong ? last - HOUR_MS : first),
  });
  const length = document.createElement('select');
  length.append(...Object.entries(LENGTHS).map(([text, ms]) => new Option(text, String(ms))));
  length.value = String(isLong ? HOUR_MS : 0);
  const update = () => {
    const time = Math.min(Math.max(Date.parse(from.value) || first, first), last - MINUTE_MS);
    const part = { from: new Date(time).toISOString(), to: new Date(time + Number(length.value)).toISOString() };
    choose(length.value === '0' ? undefined : part);
  };
  from.addEventListener('input', () => {
    if (length.value === '0') length.value = String(HOUR_MS);
  });
  update();
  const fields = Object.entries({ From: from, Length: length }).map(([label, control]) => {
    control.setAttribute('id', `${stream}/${id}/${label}`);
    control.addEventListener('input', update);
    return element('div', { class: 'field' }, element('label', { for: control.id }, label), control);
  });
  return element('div', { class: 'part' }, ...fields);
}

/** @param {Recording} recording */
function card(recording) {
  const { stream, state, start, end } = recording;
  const button = element('button', { class: 'small main', type: 'button' }, 'Play');
  const link = element('a', { class: 'button small' }, 'Download MP4');
  /** @param {Part} [part] */
  const choose = (part) => {
    button.onclick = () => play(recording, part);
    link.setAttribute('href', addressOf(recording, 'mp4', part));
  };
  choose();
  return element(
    'li',
    { class: 'card pad stream' },
    element(
      'div',
      { class: 'row' },
      element(
        'div',
        {},
        element('div', { class: 'name' }, stream),
        element('div', { class: 'note' }, `${dateOf(start)}, ${lasted((Date.parse(end) - Date.parse(start)) / 1000)}`),
      ),
      ...(state === 'finished'
        ? []
        : [element('span', { class: 'pill bad' }, state === 'paused' ? 'Paused' : 'Recording')]),
    ),
    ...(Date.parse(end) - Date.parse(start) > HOUR_MS ? [partFields(recording, choose)] : []),
    element('div', { class: 'actions' }, button, link),
  );
}

async function load() {
  try {
    const { recordings, total, problems } =
      /** @type {{recordings: Recording[], total: number, problems: string[]}} */ (
        await api(`/api/v1/recordings${window.location.search}`)
      );
    find('#recordings').replaceChildren(...recordings.map(card));
    find('#empty').hidden = recordings.length + problems.length > 0;
    showNote(
      find('#trouble'),
      problems.length > 0 ? `A storage fails, so recordings may be missing. ${problems.join('; ')}` : '',
    );
    showPill(
      find('#state'),
      recordings.length < total ? `The newest ${recordings.length} of ${total}` : `${total} stored`,
      problems.length > 0 ? 'bad' : 'good',
    );
  } catch (error) {
    const isSignedOut = askToSignIn(error);
    showPill(find('#state'), isSignedOut ? 'Signed out' : 'Unavailable', isSignedOut ? '' : 'bad');
    showNote(find('#trouble'), isSignedOut ? '' : messageOf(error));
  }
}

startSignIn(load);
load();
