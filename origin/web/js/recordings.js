// The page that lists and plays recordings, through the browser's own HLS.
import { messageOf } from '../sdk/request.js';
import { api, askToSignIn, startSignIn } from './signin.js';
import { element, find, lasted, showNote, showPill } from './ui.js';

/** @typedef {{stream: string, id: string, state: string, start: string, end: string, playlist: string, download: string, preview: string | null}} Recording */

const video = find('video', HTMLVideoElement);
const playing = find('#playing');

/** @param {string} time */
const dateOf = (time) => new Date(time).toLocaleString([], { dateStyle: 'medium', timeStyle: 'medium' });

/** @param {Recording} recording */
function play({ stream, id, start, playlist, preview }) {
  find('#player').hidden = false;
  find('#player').scrollIntoView({ block: 'nearest' });
  if (!video.canPlayType('application/vnd.apple.mpegurl')) {
    showNote(playing, 'This browser does not play HLS by itself. Download the recording, or use Chrome or Safari.');
    return;
  }
  showNote(playing, `${stream}, ${dateOf(start)}`, '');
  Object.assign(video, { autoplay: true, src: preview ? `${preview}index.m3u8?recording=${id}` : playlist });
}

/** @param {Recording} recording */
function card(recording) {
  const { stream, id, state, start, end, download, preview } = recording;
  const button = element('button', { class: 'small main', type: 'button' }, 'Play');
  button.addEventListener('click', () => play(recording));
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
    element(
      'div',
      { class: 'actions' },
      button,
      element(
        'a',
        { class: 'button small', href: preview ? `${preview}index.mp4?recording=${id}` : download },
        'Download MP4',
      ),
    ),
  );
}

async function load() {
  try {
    const { recordings, total } = /** @type {{recordings: Recording[], total: number}} */ (
      await api(`/api/v1/recordings${window.location.search}`)
    );
    find('#recordings').replaceChildren(...recordings.map(card));
    find('#empty').hidden = recordings.length > 0;
    showPill(
      find('#state'),
      recordings.length < total ? `The newest ${recordings.length} of ${total}` : `${total} stored`,
      'good',
    );
  } catch (error) {
    const isSignedOut = askToSignIn(error);
    showPill(find('#state'), isSignedOut ? 'Signed out' : 'Unavailable', isSignedOut ? '' : 'bad');
    showNote(find('#trouble'), isSignedOut ? '' : messageOf(error));
  }
}

video.addEventListener('error', () =>
  showNote(playing, 'This browser cannot play this recording. Download it instead.'),
);
startSignIn(load);
load();
