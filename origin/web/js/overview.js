// The overview page: the node's live streams and its publishing URLs.
import { NodeError, messageOf, validName } from '../sdk/request.js';
import { api, askToSignIn, isSigningIn, noteOperator, startSignIn } from './signin.js';
import { refreshThumbnails, thumbnailOf } from './thumbnails.js';
import { treePicture } from './tree.js';
import { Spark, bitrate, copy, element, find, lasted, milliseconds, number, showNote, showPill } from './ui.js';

/** @import { NodeInfo, Quality, Stream, Tree } from './types.js' */
/** @import { Tone } from './ui.js' */

const REFRESH_MS = 2000;
/** Two minutes. */
const CURVE_POINTS = 60;
/** The pages of the demo's streams. */
const EXAMPLES = [
  { name: 'demo', page: 'auction', label: 'Auction' },
  { name: 'match/main', page: 'match', label: 'Match' },
];
const list = find('#streams');
const empty = find('#empty');
const state = find('#state');
const errorNote = find('#trouble');
const nameInput = find('#name', HTMLInputElement);

const treeView = {
  section: find('#tree'),
  title: find('#tree-title'),
  drawing: find('#tree-drawing'),
  note: find('#tree-note'),
  /**
   * The stream whose tree is shown.
   * @type {string | null}
   */
  stream: null,
  /**
   * The previous poll: its time, and the bytes received by each node.
   * @type {{at: number, bytes: Map<number, number>} | null}
   */
  previous: null,
};

/** @type {{page: string, streams: Stream[], node: NodeInfo | null, tree: Tree | null}} */
const model = { page: 'overview', streams: [], node: null, tree: null };
window.headwater = model;

/** @type {Partial<Record<string, string>>} */
const CODECS = { h264: 'H.264', h265: 'H.265', opus: 'Opus' };
/** @type {Partial<Record<string, [string, Tone]>>} */
const STATES = { live: ['Live', 'bad'], waiting: ['Publisher away', 'busy'], ended: ['Ended', ''] };
/** @type {Partial<Record<string, string>>} */
const PROTOCOLS = { demo: 'Demo' };
/** @type {Partial<Record<string, string>>} */
const RENDITION_STATES = { running: 'transcoding', idle: 'on demand' };

/**
 * Labels for a stream's protocol, its published tracks and its renditions.
 * @param {Stream} stream
 */
function tagsOf(stream) {
  const tags = [];
  const protocol = stream.publisher?.protocol;
  if (protocol) tags.push(PROTOCOLS[protocol] ?? protocol.toUpperCase());
  for (const track of stream.tracks ?? []) {
    if (track.name !== track.kind || !track.codec) continue;
    const codec = track.codec.toLowerCase();
    const parts = [CODECS[codec] ?? codec.toUpperCase()];
    if (track.resolution) parts.push(`${track.resolution.width}×${track.resolution.height}`);
    if (track.kind === 'video' && track.bitrate > 0) parts.push(bitrate(track.bitrate));
    tags.push(parts.join(' '));
  }
  for (const { name, state: phase } of stream.renditions ?? []) {
    tags.push(`${name.replace('video-', '')} ${RENDITION_STATES[phase] ?? 'unavailable'}`);
  }
  const { publishers = [], links = 0 } = stream.redundancy ?? {};
  tags.push(...publishers.map(({ role, state: phase }) => `${role} ${phase.replace('-', ' ')}`));
  if (links > 0) tags.push(links === 1 ? '1 link' : `${links} links merged`);
  if (stream.recording?.state === 'recording') tags.push('recording');
  return tags;
}

/** @param {Stream} stream */
const hasVideo = ({ tracks }) => tracks?.some(({ kind }) => kind === 'video');

/** @param {Stream} stream */
function secondsLive(stream) {
  const since = Date.parse(stream.since ?? '');
  return Number.isFinite(since) ? (Date.now() - since) / 1000 : null;
}

/** @param {Stream} stream */
const viewersOf = (stream) => stream.quality?.viewers ?? stream.viewers + (stream.hls_viewers ?? 0);

/** @param {Stream} stream */
const bitrateOf = ({ tracks = [] }) =>
  tracks.filter(({ name, kind }) => name === kind).reduce((sum, track) => sum + track.bitrate, 0);

/**
 * The listed streams' polls since the page was opened, by name.
 * @type {Map<string, {viewers: number, bitrate: number, quality?: Quality | null}[]>}
 */
let history = new Map();

/** @param {Stream[]} streams */
function record(streams) {
  history = new Map(
    streams.map((stream) => [
      stream.name,
      [
        ...(history.get(stream.name) ?? []).slice(1 - CURVE_POINTS),
        { viewers: viewersOf(stream), bitrate: bitrateOf(stream), quality: stream.quality },
      ],
    ]),
  );
}

/**
 * @param {string} label
 * @param {(number | null)[]} values
 */
function curve(label, values) {
  const svg = document.createElementNS('http://www.w3.org/2000/svg', 'svg');
  new Spark(svg, CURVE_POINTS).show(values);
  return element('div', {}, element('div', { class: 'note' }, label), svg);
}

/** @param {number | null} ratio */
const percent = (ratio) => number(ratio === null ? null : ratio * 100, 1, ' %');

/**
 * What the stream's players report, in all and by region.
 * @param {Stream} stream
 */
function qualityOf({ name, quality }) {
  if (!quality?.reporting) return [];
  const polls = (history.get(name) ?? []).map((poll) => poll.quality);
  const regions = Object.entries(quality.regions ?? {});
  /** @param {[string, Quality]} region */
  const row = ([region, { viewers, latency_ms: latency, rebuffering_ratio: stalled }]) =>
    element(
      'p',
      { class: 'note' },
      `${region}: ${viewers} watching, ${milliseconds(latency)} behind, ${percent(stalled)} stalled`,
    );
  return [
    element(
      'div',
      { class: 'curves' },
      curve(
        `${milliseconds(quality.latency_ms)} latency`,
        polls.map((poll) => poll?.latency_ms ?? null),
      ),
      curve(
        `${percent(quality.rebuffering_ratio)} stalled`,
        polls.map((poll) => poll?.rebuffering_ratio ?? null),
      ),
    ),
    ...(quality.startup_ms === null
      ? []
      : [element('p', { class: 'note' }, `Players start in ${milliseconds(quality.startup_ms)}.`)]),
    ...(regions.length > 1 ? regions.map(row) : []),
  ];
}

/** @param {Stream} stream */
function problemsOf({ warnings = [], health, recording }) {
  const upload = recording?.upload?.problem ? [`Recording: ${recording.upload.problem}`] : [];
  return [...new Set([...(health?.problems ?? []).map(({ message }) => message), ...warnings, ...upload])];
}

/** @param {Stream} stream */
function card(stream) {
  const play = `/play/${stream.name}`;
  const since = secondsLive(stream);
  const [viewers, polls] = [viewersOf(stream), history.get(stream.name) ?? []];
  const [text, tone] = STATES[stream.state] ?? [stream.state, ''];
  return element(
    'li',
    { class: 'card pad stream', 'data-stream': stream.name },
    ...(hasVideo(stream) ? [element('div', { class: 'thumbnail' }, element('img', { alt: '' }))] : []),
    element(
      'div',
      { class: 'row' },
      element(
        'div',
        {},
        element('div', { class: 'name' }, element('a', { href: play }, stream.name)),
        element('div', { class: 'note' }, since === null ? '' : `live for ${lasted(since)}`),
      ),
      element('span', { class: `pill ${tone}`.trim() }, text),
    ),
    element('div', { class: 'tags' }, ...tagsOf(stream).map((tag) => element('span', { class: 'tag' }, tag))),
    element(
      'div',
      { class: 'curves' },
      curve(
        viewers === 1 ? '1 viewer' : `${viewers} viewers`,
        polls.map((poll) => poll.viewers),
      ),
      curve(
        `${bitrate(bitrateOf(stream))} in`,
        polls.map((poll) => poll.bitrate),
      ),
    ),
    ...qualityOf(stream),
    ...problemsOf(stream).map((warning) => element('p', { class: 'note warn' }, warning)),
    element(
      'div',
      { class: 'actions' },
      element('a', { class: 'button main small', href: play }, 'Play'),
      ...EXAMPLES.filter(({ name }) => name === stream.name).map(({ page, name, label }) =>
        element('a', { class: 'button small', href: `/examples/${page}/${name}` }, label),
      ),
      element('a', { class: 'button small', href: `/hls/${stream.name}/index.m3u8` }, 'Playlist'),
      element('button', { class: 'small', type: 'button', 'data-tree': stream.name }, 'Tree'),
    ),
  );
}

/**
 * Labels for each node's incoming bitrate and latency, by node id.
 * @param {Tree} tree
 */
function labelsOf(tree) {
  const now = performance.now();
  const seconds = (now - (treeView.previous?.at ?? now)) / 1000;
  /** @type {Map<number | null, string>} */
  const names = new Map(tree.nodes.map((node) => [node.id, node.name]));
  /** @type {Map<number | null, number | null>} */
  const delays = new Map(tree.nodes.map((node) => [node.id, node.coming?.delay_ms ?? null]));
  /** @type {Map<number, string[]>} */
  const labels = new Map();
  /** @type {Map<number, number>} */
  const bytes = new Map();
  for (const { id, parent, coming } of tree.nodes) {
    if (!coming) continue;
    const parts = [];
    const earlier = treeView.previous?.bytes.get(id);
    if (earlier !== undefined && earlier <= coming.bytes && seconds > 0) {
      parts.push(bitrate(((coming.bytes - earlier) * 8) / seconds));
    }
    if (coming.delay_ms !== null) {
      const upstream = delays.get(coming.parent) ?? null;
      if (upstream !== null) parts.push(`${milliseconds(Math.max(0, coming.delay_ms - upstream))} on this hop`);
      // The owner does not know the capture time of frames from SRT or RTMP.
      if (parent !== null || coming.delay_ms > 0) {
        parts.push(`${milliseconds(coming.delay_ms)} behind the camera`);
      }
    }
    if (coming.parent !== parent) {
      const from = names.get(coming.parent) ?? coming.parent;
      parts.push(from === null ? 'looking for a parent' : `now from ${from}`);
    }
    labels.set(id, parts);
    bytes.set(id, coming.bytes);
  }
  treeView.previous = { at: now, bytes };
  return labels;
}

async function showTree() {
  const stream = treeView.stream;
  treeView.section.hidden = stream === null;
  if (stream === null) return;
  try {
    const tree = /** @type {Tree} */ (await api(`/api/v1/cluster/tree/${stream}?coming=all`));
    if (treeView.stream !== stream) return;
    model.tree = tree;
    const hops = tree.depth === 1 ? 'one hop' : `${tree.depth} hops`;
    showNote(
      treeView.note,
      tree.nodes.length === 1 ? 'The cluster has no other node.' : `${tree.nodes.length} nodes, ${hops} at most.`,
      '',
    );
    treeView.drawing.replaceChildren(treePicture(tree, treeView.drawing.clientWidth || 320, labelsOf(tree)));
  } catch (error) {
    showNote(treeView.note, messageOf(error));
  }
}

/** @param {string} stream */
function openTree(stream) {
  treeView.stream = stream;
  treeView.previous = null;
  treeView.title.textContent = `Distribution tree of ${stream}`;
  treeView.drawing.replaceChildren();
  showNote(treeView.note, '');
  showTree();
  treeView.section.scrollIntoView({ block: 'nearest' });
}

list.addEventListener('click', ({ target }) => {
  const stream = target instanceof Element && target.closest('[data-tree]')?.getAttribute('data-tree');
  if (stream) openTree(stream);
});

find('#tree-close').addEventListener('click', () => {
  /** @type {HTMLElement | null} */
  const opener = list.querySelector(`[data-tree="${CSS.escape(treeView.stream ?? '')}"]`);
  treeView.stream = null;
  model.tree = null;
  showTree();
  opener?.focus();
});

let shownHtml = '';
/** The names of the listed streams, in order. */
let shownNames = '';

/** Whether the primary pointer button is down in the list. */
let pressed = false;
list.addEventListener('pointerdown', ({ button }) => {
  pressed = button === 0;
});
for (const type of ['pointerup', 'pointercancel']) {
  // Deferred, because `click` fires after `pointerup`.
  window.addEventListener(type, () =>
    setTimeout(() => {
      pressed = false;
    }),
  );
}

/** Maximum time for which user interaction postpones an update of the list. */
const IN_USE_MAX_MS = 10_000;
/** @type {number | null} */
let usedSince = null;

/** Whether replacing the cards would lose a click or a text selection. */
function inUse() {
  const selection = document.getSelection();
  const used = pressed || (selection !== null && !selection.isCollapsed && list.contains(selection.anchorNode));
  usedSince = used ? (usedSince ?? performance.now()) : null;
  return usedSince !== null && performance.now() - usedSince < IN_USE_MAX_MS;
}

/**
 * Updates `old` to match `fresh` with minimal changes, so a screen reader keeps its position.
 * @param {ChildNode} old
 * @param {ChildNode} fresh
 */
function patch(old, fresh) {
  if (old.isEqualNode(fresh) || old instanceof HTMLImageElement) return;
  const [oldChildren, newChildren] = [[...old.childNodes], [...fresh.childNodes]];
  const sameShape = oldChildren.length === newChildren.length && old.cloneNode().isEqualNode(fresh.cloneNode());
  if (old instanceof Text && fresh instanceof Text) old.data = fresh.data;
  else if (!sameShape) old.replaceWith(fresh);
  else oldChildren.forEach((one, at) => patch(one, newChildren[at]));
}

/**
 * Updates the cards that changed, and preserves the focus.
 * @param {Stream[]} streams
 */
function show(streams) {
  model.streams = streams;
  record(streams);
  empty.hidden = streams.length > 0;
  const fresh = streams.map(card);
  const html = fresh.map((one) => one.outerHTML).join('');
  if (html === shownHtml || inUse()) return;
  shownHtml = html;
  const names = streams.map(({ name }) => name).join(' ');
  const focused = document.activeElement?.closest('#streams :is(a, button)');
  if (names === shownNames) fresh.forEach((one, at) => patch(list.children[at], one));
  else list.replaceChildren(...fresh);
  shownNames = names;
  if (!focused || focused.isConnected) return;
  /** @type {NodeListOf<HTMLElement>} */
  const controls = list.querySelectorAll('a, button');
  [...controls].find((control) => control.isEqualNode(focused))?.focus({ preventScroll: true });
}

/** Puts the thumbnails into the cards. Returns the streams whose cards are on screen. */
function showThumbnails() {
  const onScreen = [];
  for (const item of list.children) {
    const [stream, image] = [item.getAttribute('data-stream') ?? '', item.querySelector('img')];
    const url = thumbnailOf(stream);
    if (image && url && image.src !== url) image.src = url;
    const { top, bottom } = item.getBoundingClientRect();
    if (bottom > 0 && top < window.innerHeight) onScreen.push(stream);
  }
  return onScreen;
}

async function refresh() {
  if (!document.hidden && !isSigningIn()) {
    try {
      const { streams } = /** @type {{streams: Stream[]}} */ (await api('/api/v1/streams'));
      noteOperator();
      const live = streams.filter(({ state: phase }) => phase === 'live').length;
      show(streams.slice().sort((a, b) => a.name.localeCompare(b.name)));
      const withVideo = streams.filter(hasVideo).map(({ name }) => name);
      refreshThumbnails(
        withVideo,
        showThumbnails().filter((name) => withVideo.includes(name)),
        showThumbnails,
      );
      showPill(state, live === 0 ? 'Ready' : `${live} live`, 'good');
      showNote(errorNote, '');
      if (treeView.stream !== null) await showTree();
    } catch (error) {
      const refused = error instanceof NodeError && error.status !== 0;
      if (askToSignIn(error)) showPill(state, 'Signed out');
      else showPill(state, refused ? 'Refused' : 'Unreachable', 'bad');
      // Keep the last list while the node is unreachable.
      if (refused) show([]);
      empty.hidden = true;
      showNote(errorNote, isSigningIn() ? '' : messageOf(error));
    }
    if (errorNote.parentElement) errorNote.parentElement.hidden = errorNote.hidden;
  }
}

async function keepRefreshing() {
  await refresh();
  setTimeout(keepRefreshing, REFRESH_MS);
}

function showAddresses() {
  const host = window.location.hostname;
  const shownHost = host.includes(':') ? `[${host.replace(/[[\]]/g, '')}]` : host;
  const listeners = model.node?.listeners ?? {};
  /**
   * @param {string} name
   * @param {number} fallback
   */
  const portOf = (name, fallback) => listeners[name]?.toString().split(':').pop() ?? fallback;
  // The API reports a disabled listener as null or an empty list.
  /** @param {string} name */
  const isDisabled = (name) => listeners[name] === null || listeners[name]?.length === 0;
  const wanted = nameInput.value.trim();
  const name = validName(wanted) ? wanted : 'studio';
  // RTMP encoders take an application and a stream key; together they form the stream name.
  const [application, key] = name.includes('/')
    ? [name.slice(0, name.lastIndexOf('/')), name.slice(name.lastIndexOf('/') + 1)]
    : ['live', name];
  const rows = [
    ['srt', 'SRT', `srt://${shownHost}:${portOf('srt', 8890)}?streamid=publish:${name}`],
    ['rtmp', 'RTMP: server', `rtmp://${shownHost}:${portOf('rtmp', 1935)}/${application}`],
    ['rtmp', name.includes('/') ? 'RTMP: stream key' : `RTMP: stream key (plays as live/${name})`, key],
    ['webrtc', 'WHIP', `${window.location.origin}/whip/${name}`],
  ]
    .filter(([name]) => !isDisabled(name))
    .map(([, ...row]) => row);
  find('#addresses').replaceChildren(
    ...rows.map(([what, address]) => {
      const button = element('button', { class: 'small', type: 'button', 'aria-label': `Copy ${what}` }, 'Copy');
      button.addEventListener('click', () => copy(address, button));
      return element(
        'div',
        { class: 'copy' },
        element('span', { class: 'what' }, what),
        element('code', { tabindex: 0 }, address),
        button,
      );
    }),
  );
}

async function showNodeInfo() {
  try {
    const info = /** @type {NodeInfo} */ (await api('/api/v1/node'));
    model.node = info;
    const name = info.name ?? info.id ?? '';
    find('#node').textContent = `${info.role ?? 'node'} ${name}`.trim();
    find('#version').textContent = `Headwater ${info.version ?? ''}`.trim();
    showAddresses();
  } catch {
    // `refresh` reports an unreachable node.
  }
}

find('#publish').addEventListener('submit', (event) => {
  event.preventDefault();
  const name = nameInput.value.trim();
  const note = find('#name-note');
  if (validName(name)) {
    window.location.href = `/publish/${name}`;
  } else {
    showNote(note, 'Letters, digits and . _ ~ - only, in up to 8 segments separated by /.');
    nameInput.focus();
  }
});
nameInput.addEventListener('input', showAddresses);
document.addEventListener('visibilitychange', () => {
  if (!document.hidden) showNodeInfo();
});
startSignIn(() => {
  showNodeInfo();
  refresh();
});
showAddresses();
showNodeInfo();
keepRefreshing();
