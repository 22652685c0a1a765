// The overview page: the node's live streams and its publishing URLs.
import { json, validName } from './api.js';
import { treePicture } from './tree.js';
import { bitrate, copy, element, lasted, milliseconds, showNote, showPill } from './ui.js';

/** @import { NodeInfo, Stream, Tree } from './types.js' */
/** @import { Tone } from './ui.js' */

const REFRESH_MS = 2000;
const list = document.querySelector('#streams');
const empty = document.querySelector('#empty');
const state = document.querySelector('#state');
const trouble = document.querySelector('#trouble');

const spread = {
  section: document.querySelector('#tree'),
  title: document.querySelector('#tree-title'),
  picture: document.querySelector('#tree-picture'),
  note: document.querySelector('#tree-note'),
  /**
   * The stream whose tree is shown.
   * @type {string | null}
   */
  stream: null,
  /**
   * The previous poll: its time, and the bytes received by each node.
   * @type {{at: number, bytes: Map<number, number>} | null}
   */
  before: null,
};

window.headwater = { page: 'overview', streams: [], node: null, tree: null };

/** @type {Partial<Record<string, string>>} */
const CODECS = { h264: 'H.264', h265: 'H.265', opus: 'Opus' };
/** @type {Partial<Record<string, [string, Tone]>>} */
const STATES = { live: ['Live', 'bad'], waiting: ['Publisher away', 'busy'], ended: ['Ended', ''] };
/** @type {Partial<Record<string, string>>} */
const PROTOCOLS = { demo: 'Demo' };

/**
 * Labels for a stream's protocol and tracks, without the tracks that the node derives.
 * @param {Stream} stream
 */
function tagsOf(stream) {
  const tags = [];
  const protocol = stream.publisher?.protocol;
  if (protocol) tags.push(PROTOCOLS[protocol] ?? protocol.toUpperCase());
  for (const track of stream.tracks ?? []) {
    if (track.name !== track.kind || !track.codec) continue;
    const codec = track.codec.toLowerCase();
    const words = [CODECS[codec] ?? codec.toUpperCase()];
    if (track.resolution) words.push(`${track.resolution.width}×${track.resolution.height}`);
    if (track.kind === 'video' && track.bitrate > 0) words.push(bitrate(track.bitrate));
    tags.push(words.join(' '));
  }
  return tags;
}

/** @param {Stream} stream */
function sinceOf(stream) {
  const since = Date.parse(stream.since ?? '');
  return Number.isFinite(since) ? (Date.now() - since) / 1000 : null;
}

/** @param {Stream} stream */
function card(stream) {
  const play = `/play/${stream.name}`;
  const facts = [];
  const since = sinceOf(stream);
  if (since !== null) facts.push(`live for ${lasted(since)}`);
  if (Number.isFinite(stream.viewers)) {
    const viewers = stream.viewers + (stream.hls_viewers ?? 0);
    facts.push(viewers === 1 ? '1 viewer' : `${viewers} viewers`);
  }
  const [text, mood] = STATES[stream.state] ?? [stream.state, ''];
  return element('li', { class: 'card pad stream' },
    element('div', { class: 'row' },
      element('div', {},
        element('div', { class: 'name' }, element('a', { href: play }, stream.name)),
        element('div', { class: 'note' }, facts.join(' · '))),
      element('span', { class: `pill ${mood}`.trim() }, text)),
    element('div', { class: 'tags' },
      ...tagsOf(stream).map((tag) => element('span', { class: 'tag' }, tag))),
    ...(stream.warnings ?? []).map((warning) => element('p', { class: 'note warn' }, warning)),
    element('div', { class: 'actions' },
      element('a', { class: 'button main small', href: play }, 'Play'),
      element('a', { class: 'button small', href: `/hls/${stream.name}/index.m3u8` }, 'Playlist'),
      element('button', { class: 'small', type: 'button', 'data-tree': stream.name }, 'Tree')));
}

/**
 * Labels for each node's incoming bitrate and latency, by node id.
 * @param {Tree} tree
 */
function figuresOf(tree) {
  const now = performance.now();
  const seconds = (now - spread.before?.at) / 1000;
  const names = new Map(tree.nodes.map((node) => [node.id, node.name]));
  const delays = new Map(tree.nodes.map((node) => [node.id, node.coming?.delay_ms ?? null]));
  /** @type {Map<number | null, string>} */
  const figures = new Map();
  /** @type {Map<number | null, number | null>} */
  for (const { id, parent, coming } of tree.nodes) {
    if (!coming) continue;
    const words = [];
    const earlier = spread.before?.bytes.get(id);
    if (earlier <= coming.bytes && seconds > 0) words.push(bitrate(((coming.bytes - earlier) * 8) / seconds));
    if (coming.delay_ms !== null) {
      const before = delays.get(coming.parent) ?? null;
      if (before !== null) words.push(`${milliseconds(Math.max(0, coming.delay_ms - before))} by this hop`);
      // The owner does not know the capture time of frames from SRT or RTMP.
      if (parent !== null || coming.delay_ms > 0) {
        words.push(`${milliseconds(coming.delay_ms)} behind the camera`);
      }
    }
    if (coming.parent !== parent) {
      const from = names.get(coming.parent) ?? coming.parent;
      words.push(from === null ? 'looks for a node to take it from' : `now from ${from}`);
    }
    figures.set(id, words);
  }
  const bytes = tree.nodes.filter(({ coming }) => coming).map(({ id, coming }) => [id, coming.bytes]);
  spread.before = { at: now, bytes: new Map(bytes) };
  return figures;
}

async function showTree() {
  const stream = spread.stream;
  spread.section.hidden = stream === null;
  if (stream === null) return;
  try {
    const tree = await json(`/api/v1/cluster/tree/${stream}?coming=all`);
    if (spread.stream !== stream) return;
    window.headwater.tree = tree;
    const hops = tree.depth === 1 ? 'one hop' : `${tree.depth} hops`;
    showNote(spread.note, tree.nodes.length === 1 ? 'The cluster has no other node.'
      : `${tree.nodes.length} nodes, ${hops} at most.`, '');
    spread.picture.replaceChildren(treePicture(tree, spread.picture.clientWidth || 320, figuresOf(tree)));
  } catch (error) {
    showNote(spread.note, error.message);
  }
}

/** @param {string} stream */
function openTree(stream) {
  spread.stream = stream;
  spread.before = null;
  spread.title.textContent = `How ${stream} spreads`;
  spread.picture.replaceChildren();
  showNote(spread.note, '');
  showTree();
  spread.section.scrollIntoView({ block: 'nearest' });
}

list.addEventListener('click', (event) => {
  const stream = event.target.closest?.('[data-tree]')?.dataset.tree;
  if (stream !== undefined) openTree(stream);
});

document.querySelector('#tree-close').addEventListener('click', () => {
  const opener = list.querySelector(`[data-tree="${CSS.escape(spread.stream ?? '')}"]`);
  spread.stream = null;
  window.headwater.tree = null;
  showTree();
  opener?.focus();
});

let shown = '';
/** The names of the listed streams, in order. */
let listed = '';

/** Whether the primary pointer button is down in the list. */
let pressed = false;
list.addEventListener('pointerdown', ({ button }) => { pressed = button === 0; });
for (const over of ['pointerup', 'pointercancel']) {
  // Deferred, because `click` fires after `pointerup`.
  window.addEventListener(over, () => setTimeout(() => { pressed = false; }));
}

/** Maximum time for which user interaction postpones an update of the list. */
const IN_USE_MAX_MS = 10_000;
/** @type {number | null} */
let usedSince = null;

/** Whether replacing the cards would lose a click or a text selection. */
function inUse() {
  const marked = document.getSelection();
  const used = pressed || (!marked.isCollapsed && list.contains(marked.anchorNode));
  usedSince = used ? usedSince ?? performance.now() : null;
  return used && performance.now() - usedSince < IN_USE_MAX_MS;
}

/**
 * Updates `old` to match `fresh` with minimal changes, so a screen reader keeps its position.
 * @param {ChildNode} old
 * @param {ChildNode} fresh
 */
function renew(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  const [was, is] = [[...old.childNodes], [...fresh.childNodes]];
  if (old.nodeType === Node.TEXT_NODE && fresh.nodeType === Node.TEXT_NODE) old.data = fresh.data;
  else if (was.length !== is.length || !old.cloneNode().isEqualNode(fresh.cloneNode())) old.replaceWith(fresh);
  else was.forEach((one, at) => renew(one, is[at]));
}

/**
 * Updates the cards that changed, and preserves the focus.
 * @param {Stream[]} streams
 */
function show(streams) {
  window.headwater.streams = streams;
  empty.hidden = streams.length > 0;
  const fresh = streams.map(card);
  const html = fresh.map((one) => one.outerHTML).join('');
  if (html === shown || inUse()) return;
  shown = html;
  const names = streams.map(({ name }) => name).join(' ');
  // A card has two links to the same page, so the text is compared too.
  const focused = document.activeElement?.closest?.('#streams :is(a, button)');
  /** @param {Element} link */
  const same = (link) => link.getAttribute('href') === focused.getAttribute('href')
    && link.dataset.tree === focused.dataset.tree
    && link.textContent === focused.textContent;
  if (names === listed) fresh.forEach((one, at) => renew(list.children[at], one));
  else list.replaceChildren(...fresh);
  listed = names;
  if (focused && !focused.isConnected) [...list.querySelectorAll('a, button')].find(same)?.focus({ preventScroll: true });
}

async function refresh() {
  if (!document.hidden) {
    try {
      const { streams } = await json('/api/v1/streams');
      const live = streams.filter(({ state: phase }) => phase === 'live').length;
      show(streams.slice().sort((a, b) => a.name.localeCompare(b.name)));
      showPill(state, live === 0 ? 'Ready' : `${live} live`, 'good');
      showNote(trouble, '');
      if (spread.stream !== null) await showTree();
    } catch (error) {
      showPill(state, error.status ? 'Refused' : 'Out of reach', 'bad');
      // Keep the last list while the node is unreachable.
      if (error.status) show([]);
      empty.hidden = true;
      showNote(trouble, error.message);
    }
    trouble.parentElement.hidden = trouble.hidden;
  }
  setTimeout(refresh, REFRESH_MS);
}

function addresses() {
  const host = window.location.hostname;
  const shownHost = host.includes(':') ? `[${host.replace(/[[\]]/g, '')}]` : host;
  const listeners = window.headwater.node?.listeners ?? {};
  /**
   * @param {string} name
   * @param {number} fallback
   */
  const portOf = (name, usual) => listeners[name]?.split(':').pop() ?? usual;
  // The API reports a disabled listener as null or an empty list.
  /** @param {string} name */
  const off = (name) => listeners[name] === null || listeners[name]?.length === 0;
  const wanted = document.querySelector('#name').value.trim();
  const name = validName(wanted) ? wanted : 'studio';
  // RTMP encoders take an application and a stream key; together they form the stream name.
  const [application, key] = name.includes('/')
    ? [name.slice(0, name.lastIndexOf('/')), name.slice(name.lastIndexOf('/') + 1)] : ['live', name];
  const rows = [
    ['srt', 'SRT', `srt://${shownHost}:${portOf('srt', 8890)}?streamid=publish:${name}`],
    ['rtmp', 'RTMP: server', `rtmp://${shownHost}:${portOf('rtmp', 1935)}/${application}`],
    ['rtmp', name.includes('/') ? 'RTMP: stream key' : `RTMP: stream key (plays as live/${name})`, key],
    ['webrtc', 'WHIP', `${window.location.origin}/whip/${name}`],
  ].filter(([name]) => !off(name)).map(([, ...row]) => row);
  document.querySelector('#addresses').replaceChildren(...rows.map(([what, address]) => {
    const button = element('button', { class: 'small', type: 'button', 'aria-label': `Copy ${what}` }, 'Copy');
    button.addEventListener('click', () => copy(address, button));
    return element('div', { class: 'copy' },
      element('span', { class: 'what' }, what), element('code', { tabindex: 0 }, address), button);
  }));
}

async function node() {
  try {
    const answer = await json('/api/v1/node');
    window.headwater.node = answer;
    const name = answer.name ?? answer.id ?? '';
    document.querySelector('#node').textContent = `${answer.role ?? 'node'} ${name}`.trim();
    document.querySelector('#version').textContent = `Headwater ${answer.version ?? ''}`.trim();
    addresses();
  } catch {
    // `refresh` reports an unreachable node.
  }
}

document.querySelector('#publish').addEventListener('submit', (event) => {
  event.preventDefault();
  const name = document.querySelector('#name').value.trim();
  const note = document.querySelector('#name-note');
  if (validName(name)) {
    window.location.href = `/publish/${name}`;
  } else {
    showNote(note, 'Letters, digits and . _ ~ - in up to 8 parts, with / between them.');
    document.querySelector('#name').focus();
  }
});
document.querySelector('#name').addEventListener('input', addresses);
document.addEventListener('visibilitychange', () => { if (!document.hidden) node(); });
addresses();
node();
refresh();
