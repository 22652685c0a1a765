// The list of the cluster's streams: those that are live, and those that the settings name.
import { validName } from '../../sdk/request.js';
import { bitrate } from '../ui.js';
import { get } from './api.js';
import { h, render } from './dom.js';
import { listEntries, streamsOf } from './entries.js';
import { count, counted, elapsed, protocolName } from './format.js';
import { select } from './forms.js';
import { Pager, noMatch } from './pager.js';
import { streamAddress } from './routes.js';
import { isRelay, mayManage } from './session.js';
import { failuresByStream } from './sources.js';
import { refreshThumbnails, thumbnail } from './thumbnails.js';
import {
  actions,
  emptyState,
  figures,
  linkButton,
  note,
  pageHead,
  pending,
  pill,
  row,
  table,
  unreachableBanner,
} from './widgets.js';

/** @import { Tone } from '../ui.js' */
/** @import { Connection, StreamSummary, View } from './types.js' */

/** The settings may have thousands of entries, and seldom change. */
const SETTINGS_MAX_AGE_MS = 30_000;
const THUMBNAIL_MAX_AGE_MS = 60_000;
/** @type {Partial<Record<string, [string, Tone]>>} */
const STATES = {
  live: ['Live', 'good'],
  fallback: ['Fallback', 'busy'],
  waiting: ['Publisher away', 'busy'],
  unknown: ['No answer', 'bad'],
};
/** @type {Partial<Record<string, (stream: StreamSummary) => boolean>>} */
const FILTERS = { live: isLive, offline: (stream) => !isLive(stream), problems: hasProblem };
const collator = new Intl.Collator('en', { numeric: true });

/** @param {StreamSummary} stream */
function isLive({ state }) {
  return state === 'live';
}

/** @param {StreamSummary} stream */
function hasProblem({ state, problems }) {
  return problems.length > 0 || ['waiting', 'unknown'].includes(state);
}

/**
 * @param {string} state
 * @param {boolean} [isOnFallback]
 */
export function statePill(state, isOnFallback) {
  const [text, tone] = STATES[isOnFallback ? 'fallback' : state] ?? ['Not live', ''];
  return pill(text, tone);
}

/** The streams that entries name without a wildcard. */
async function namesInSettings() {
  const lists = await Promise.all(['auth.rules', 'pull', 'push', 'record'].map((section) => listEntries(section)));
  const names = lists.flatMap(({ entries }) => entries.flatMap(streamsOf));
  return [...new Set(names)].filter(validName).sort(collator.compare);
}

/** @param {StreamSummary} stream */
function streamRow(stream) {
  const { name, state, node, since, protocol, resolution, bitrate: bits, viewers, recording, problems } = stream;
  const facts = [node && `on ${node}`, since && elapsed(since), recording && 'recording'];
  const format = [protocol && protocolName(protocol), resolution && `${resolution.width}×${resolution.height}`];
  const created = row(
    name,
    h(
      'div',
      { class: 'with-thumbnail' },
      thumbnail(name, state === 'live' && Boolean(resolution)),
      h(
        'div',
        {},
        h('a', { class: 'name', href: streamAddress(name) }, name),
        note(facts.filter(Boolean).join(' · ')),
        problems.map((problem) => note(problem, 'warn')),
      ),
    ),
    statePill(state, stream.fallback),
    h('div', { class: 'nowrap' }, bitrate(bits), note(format.filter(Boolean).join(' · '))),
    h('div', { class: 'nowrap' }, node ? counted(viewers, 'viewer') : '–'),
    actions(node && linkButton('Play', `/play/${name}`, 'small')),
  );
  created.className = 'stream';
  return created;
}

/** @param {StreamSummary[]} streams */
const totalsOf = (streams) =>
  figures({
    'Live streams': count(streams.filter(isLive).length),
    Viewers: count(streams.reduce((sum, { viewers }) => sum + viewers, 0)),
    'Incoming bitrate': bitrate(streams.reduce((sum, stream) => sum + (stream.bitrate ?? 0), 0)),
    'With problems': count(streams.filter(hasProblem).length),
  });

/** @returns {View} */
export function streamsView() {
  const pager = new Pager('Search streams', draw);
  const filter = pager.filter(
    'show',
    'Show',
    select({ '': 'All streams', live: 'Live', offline: 'Not live', problems: 'With problems' }),
  );
  const order = pager.filter('order', 'Order', select({ '': 'By name', viewers: 'By viewers' }));
  const summary = h('span');
  const totals = h('div', { class: 'stack' });
  const list = pending();
  /** @type {StreamSummary[] | null} */
  let streams = null;
  let configured = { at: -Infinity, names: /** @type {string[]} */ ([]) };

  function draw() {
    if (!streams) return;
    const found = streams.filter(
      (stream) => pager.matches(stream.name, stream.node) && (FILTERS[filter.value]?.(stream) ?? true),
    );
    if (order.value) found.sort((a, b) => b.viewers - a.viewers);
    if (streams.length === 0) {
      render(
        list,
        emptyState(
          'No streams yet',
          isRelay()
            ? 'A stream appears here as soon as it is published to an origin.'
            : 'Choose “New stream” to get what to paste into OBS. A stream also appears here as soon as it is published.',
        ),
      );
    } else if (found.length === 0) {
      render(list, noMatch());
    } else {
      render(
        list,
        table('Streams', ['Stream', 'State', 'Input', 'Audience', ''], pager.pageOf(found).map(streamRow)),
        pager.controls(found.length),
      );
    }
  }

  async function refresh() {
    /** @type {[{streams: StreamSummary[], unreachable: string[]}, {sources: Connection[]}]} */
    const [{ streams: owned, unreachable }, { sources }] = await Promise.all([
      get('cluster/streams'),
      get('cluster/sources'),
    ]);
    try {
      if (mayManage() && performance.now() - configured.at > SETTINGS_MAX_AGE_MS) {
        configured = { at: performance.now(), names: await namesInSettings() };
      }
    } finally {
      // The live streams are shown even if the settings cannot be read.
      const names = new Set(owned.map(({ name }) => name));
      const offline = configured.names
        .filter((name) => !names.has(name))
        .map((name) => ({ name, state: 'offline', viewers: 0, problems: [] }));
      streams = [...owned.sort((a, b) => collator.compare(a.name, b.name)), ...offline];
      const failures = failuresByStream(sources);
      for (const stream of streams) stream.problems.push(...(failures.get(stream.name) ?? []));
      render(
        summary,
        `${counted(streams.length, 'stream')} in the cluster, ${count(owned.filter(isLive).length)} live`,
      );
      render(totals, unreachableBanner(unreachable), totalsOf(streams));
      draw();
      refreshThumbnails(THUMBNAIL_MAX_AGE_MS);
    }
  }

  const content = [
    pageHead('Streams', summary, !isRelay() && linkButton('New stream', '#/new', 'main')),
    totals,
    h('div', { class: 'toolbar' }, pager.searchField, filter, order),
    list,
  ];
  return { title: 'Streams', content, refresh };
}
