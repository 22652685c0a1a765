// The list of recordings, by stream and by day.
import { lasted } from '../ui.js';
import { get, refreshNow } from './api.js';
import { addressOf, clipEditor, localTime } from './clip.js';
import { h, render } from './dom.js';
import { capitalized, count, dateTime } from './format.js';
import { input } from './forms.js';
import { Pager, noMatch } from './pager.js';
import {
  actions,
  banner,
  button,
  emptyState,
  linkButton,
  pageHead,
  pending,
  pill,
  row,
  rowButton,
  table,
} from './widgets.js';

/** @import { Recording, Route, View } from './types.js' */

/**
 * @param {Recording} recording
 * @param {string} day in local time, as `2027-01-31`
 */
function coversDay({ start, end }, day) {
  const [first, last] = [start, end].map((time) => localTime(Date.parse(time)).slice(0, day.length));
  return first <= day && day <= last;
}

/**
 * @param {Recording} recording
 * @param {HTMLElement} slot
 */
function openEditor(recording, slot) {
  const opener = document.activeElement;
  const { element, play } = clipEditor(recording, () => {
    slot.replaceChildren();
    if (opener instanceof HTMLElement) opener.focus();
  });
  slot.replaceChildren(element);
  element.focus();
  play();
}

/**
 * @param {Recording} recording
 * @param {HTMLElement} slot where its editor opens
 */
function recordingRow(recording, slot) {
  const { stream, id, state, start, end, damaged } = recording;
  return row(
    `${stream}/${id}`,
    h('span', { class: 'name' }, stream),
    dateTime(start),
    lasted((Date.parse(end) - Date.parse(start)) / 1000),
    damaged ? pill('Damaged', 'bad') : pill(capitalized(state), state === 'recording' ? 'good' : ''),
    actions(
      rowButton('Play and cut', stream, () => openEditor(recording, slot)),
      linkButton('Download', addressOf(recording, 'mp4'), 'small'),
    ),
  );
}

/**
 * @param {Route} route
 * @returns {View}
 */
export function recordingsView({ query }) {
  const stream = query.get('stream');
  const pager = new Pager('Search by stream', draw);
  const day = pager.filter('day', 'Day', input({ type: 'date' }));
  const summary = h('span');
  const editor = h('div', { class: 'stack' });
  const list = pending();
  /** @type {{recordings: Recording[], total: number, problems: string[]} | null} */
  let answer = null;
  let limit = Number(query.get('limit'));

  function draw() {
    if (!answer) return;
    const { recordings, total, problems } = answer;
    const found = recordings.filter((recording) => pager.matches(recording.stream) && coversDay(recording, day.value));
    const rows = pager.pageOf(found).map((recording) => recordingRow(recording, editor));
    const loadAll = () => {
      limit = total;
      refreshNow();
    };
    render(
      summary,
      `${count(total)} stored`,
      stream && [` of ${stream}. `, h('a', { href: '#/recordings' }, 'Show those of all streams')],
    );
    render(
      list,
      problems.length > 0 && banner('bad', `A storage fails, so recordings may be missing. ${problems.join('; ')}`),
      recordings.length < total &&
        banner(
          '',
          `The list and the search cover the newest ${count(recordings.length)}. `,
          button(`Load all ${count(total)}`, loadAll, 'small'),
        ),
      total + problems.length === 0 &&
        emptyState('Nothing is recorded yet', [
          'Tick “Record this stream” for a new stream, or add an entry under ',
          h('a', { href: '#/settings/record' }, 'Settings, Recording'),
          '.',
        ]),
      total > 0 &&
        (rows.length > 0 ? table('Recordings', ['Stream', 'Started', 'Duration', 'State', ''], rows) : noMatch()),
      pager.controls(found.length),
    );
  }

  async function refresh() {
    answer = await get('recordings', { stream, limit });
    draw();
  }

  const content = [
    pageHead('Recordings', summary, button('Refresh', refreshNow)),
    editor,
    h('div', { class: 'toolbar' }, pager.searchField, day),
    list,
  ];
  // Object storage charges for each listing.
  return { title: 'Recordings', content, refresh, intervalMs: Infinity };
}
