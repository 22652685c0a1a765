// The cameras and restreams, each with the state of its connections.
import { validName } from '../../sdk/request.js';
import { get } from './api.js';
import { h, render } from './dom.js';
import { listEntries, listSections, streamsOf } from './entries.js';
import { entryActions } from './entry-editor.js';
import { capitalized, counted } from './format.js';
import { select } from './forms.js';
import { Pager, noMatch } from './pager.js';
import { streamAddress } from './routes.js';
import { mayManage } from './session.js';
import { askForCamera, askForRestream } from './source-forms.js';
import { button, emptyState, note, pageHead, pending, pill, row, table, unreachableBanner } from './widgets.js';

/** @import { Tone } from '../ui.js' */
/** @import { Connection, Entry, Section, View } from './types.js' */
/** @typedef {{id: string, direction: string, streams: string[], url: string, connections: Connection[], entry?: Entry, section?: Section}} Source */

const CAUSES_SHOWN = 3;
const BY_NAME = new Intl.Collator('en', { numeric: true });

/**
 * The settings' entries with their connections. Without `admin`, only the connections are known.
 * @param {(Connection & {url: string})[]} connections
 */
async function sourcesOf(connections) {
  /** @type {Map<string, Source>} */
  const sources = new Map();
  const sections = mayManage() ? await listSections() : [];
  for (const section of sections.filter(({ name }) => ['pull', 'push'].includes(name))) {
    const { entries } = await listEntries(section.name);
    for (const entry of entries) {
      const url = String(entry.from ?? entry.to);
      sources.set(`${section.name}/${entry.id}`, {
        id: entry.id,
        direction: section.name,
        streams: streamsOf(entry),
        url,
        connections: [],
        entry,
        section,
      });
    }
  }
  for (const connection of connections) {
    const { id, direction, stream, url } = connection;
    let key = `${direction}/${id}`;
    // The origins' files may have different entries under one id.
    const named = sources.get(key)?.streams;
    if (named?.every(validName) && !named.includes(stream)) key += `/${stream}`;
    if (!sources.has(key)) sources.set(key, { id, direction, streams: [stream], url, connections: [] });
    sources.get(key)?.connections.push(connection);
  }
  return [...sources];
}

/**
 * @param {Source} source
 * @returns {{label: string, tone: Tone, causes: string[]}}
 */
function statusOf({ direction, entry, connections }) {
  if (entry?.problem) return { label: 'Not in force', tone: 'bad', causes: [entry.problem] };
  if (entry?.enabled === false) return { label: 'Off', tone: '', causes: [] };
  if (connections.length === 0) {
    const unpulled =
      entry?.when === 'watched'
        ? 'Connects when the stream has a viewer.'
        : 'Connects unless the stream has another publisher.';
    return { label: 'Idle', tone: '', causes: [direction === 'push' ? 'Connects when the stream is live.' : unpulled] };
  }
  const connected = connections.filter(({ state }) => state === 'connected');
  // A camera needs only one origin that reaches it.
  const relevant = direction === 'pull' && connected.length > 0 ? connected : connections;
  const troubled = relevant.filter(({ problem }) => problem);
  const hasSeveral = direction === 'push' && connections.length > 1;
  const texts = troubled.map(({ stream, problem }) =>
    hasSeveral ? `${stream}: ${problem}` : capitalized(problem ?? ''),
  );
  const causes = [...new Set(texts)];
  if (troubled.some(({ state }) => state !== 'connected')) return { label: 'Failing', tone: 'bad', causes };
  if (connected.length === 0) return { label: 'Connecting', tone: 'busy', causes };
  const sleepReason = connected.find(({ sleep_reason }) => sleep_reason)?.sleep_reason;
  if (sleepReason) {
    const cause = `Its first viewer waits for a keyframe, since ${sleepReason}`;
    return { label: 'Asleep', tone: 'warn', causes: [...causes, cause] };
  }
  return { label: 'Connected', tone: causes.length > 0 ? 'warn' : 'good', causes };
}

/**
 * A sentence for each failing camera and restream, by the name of its stream.
 * @param {Connection[]} connections
 */
export function failuresByStream(connections) {
  const pulled = new Set(
    connections
      .filter(({ direction, state }) => direction === 'pull' && state === 'connected')
      .map(({ stream }) => stream),
  );
  /** @type {Map<string, Set<string>>} */
  const failures = new Map();
  for (const { id, direction, stream, state, problem } of connections) {
    if (!problem || state === 'connected' || (direction === 'pull' && pulled.has(stream))) continue;
    const sentence = `${direction === 'pull' ? 'The camera' : `The restream ${id}`} fails: ${problem}`;
    const sentences = failures.get(stream) ?? new Set();
    sentences.add(sentence);
    failures.set(stream, sentences);
  }
  return failures;
}

/**
 * Cameras before restreams, each by the name of its stream.
 * @param {Source} a
 * @param {Source} b
 */
const compare = (a, b) => BY_NAME.compare(a.direction, b.direction) || BY_NAME.compare(a.streams[0], b.streams[0]);

/** @param {[string, Source]} keyed */
function sourceRow([key, source]) {
  const { id, direction, streams, url, connections, entry, section } = source;
  const { label, tone, causes } = statusOf(source);
  const nodes = new Set(connections.filter(({ state }) => state === 'connected').map(({ node }) => node));
  const links = streams.map((name) =>
    h(
      'div',
      {},
      validName(name) ? h('a', { class: 'name', href: streamAddress(name) }, name) : h('span', { class: 'name' }, name),
    ),
  );
  return row(
    key,
    [links, note(direction === 'pull' ? 'Camera' : `Restream ${id}`)],
    [h('span', { class: 'note' }, direction === 'pull' ? 'from ' : 'to '), h('code', {}, url)],
    h(
      'div',
      { class: 'status' },
      pill(label, tone),
      nodes.size > 0 && h('span', { class: 'note' }, ` on ${[...nodes].join(', ')}`),
      causes.slice(0, CAUSES_SHOWN).map((cause) => note(cause, tone)),
      causes.length > CAUSES_SHOWN && note(`and ${counted(causes.length - CAUSES_SHOWN, 'other')}`),
    ),
    section && entry && entryActions(section, entry),
  );
}

/** @returns {View} */
export function sourcesView() {
  const pager = new Pager('Search by stream or host', draw);
  const filter = pager.filter(
    'show',
    'Show',
    select({ '': 'All', pull: 'Cameras', push: 'Restreams', bad: 'Failing' }),
  );
  const trouble = h('div', { class: 'stack' });
  const list = pending();
  /** @type {[string, Source][] | null} */
  let sources = null;
  /** The one that was just added is listed first, so that its state is on screen. */
  let newest = '';

  /** @param {Source} source */
  const isWanted = (source) =>
    pager.matches(source.id, source.url, ...source.streams) &&
    ['', source.direction, statusOf(source).tone].includes(filter.value);

  /**
   * @param {Source} a
   * @param {Source} b
   */
  function compareNewestFirst(a, b) {
    if (a.id === newest && b.id !== newest) return -1;
    if (b.id === newest && a.id !== newest) return 1;
    return compare(a, b);
  }

  function draw() {
    if (!sources) return;
    const found = sources.filter(([, source]) => isWanted(source));
    found.sort(([, a], [, b]) => compareNewestFirst(a, b));
    if (sources.length === 0) {
      render(
        list,
        emptyState(
          'No cameras or restreams',
          mayManage()
            ? 'Add one, and this page shows whether it connects, or why it does not.'
            : 'Idle ones are shown only to admins, on an origin.',
        ),
      );
    } else if (found.length === 0) {
      render(list, noMatch());
    } else {
      render(
        list,
        table('Cameras and restreams', ['Stream', 'Address', 'State', ''], pager.pageOf(found).map(sourceRow)),
        pager.controls(found.length),
      );
    }
  }

  /** @param {string} id */
  function showAdded(id) {
    newest = id;
    for (const control of [pager.searchField, filter]) {
      control.value = '';
      control.dispatchEvent(new Event('input'));
    }
  }

  async function refresh() {
    /** @type {{sources: (Connection & {url: string})[], unreachable: string[]}} */
    const answer = await get('cluster/sources');
    sources = await sourcesOf(answer.sources);
    render(trouble, unreachableBanner(answer.unreachable));
    draw();
  }

  const title = 'Cameras and restreams';
  const content = [
    pageHead(
      title,
      'What the cluster pulls from cameras and servers, and pushes to other services.',
      mayManage() && [
        button('Add a camera', () => askForCamera(showAdded), 'main'),
        button('Add a restream', () => askForRestream(showAdded)),
      ],
    ),
    trouble,
    h('div', { class: 'toolbar' }, pager.searchField, filter),
    list,
  ];
  return { title, content, refresh };
}
