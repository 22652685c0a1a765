// Draws the cluster as SVG: a band for each region, with its origins before its relays.
import { shape } from './dom.js';
import { counted } from './format.js';

/** @import { Cluster, Member } from './types.js' */

const BOX = { width: 196, height: 52 };
const GAP = 16;
const ROW = BOX.height + 2 * GAP;
/** The space for the line that joins the regions. */
const TRUNK = 20;
const HEADING = 34;
const NAME_LENGTH_MAX = 18;

/**
 * Without a quorum no node is declared down, so a lost connection counts too.
 * @param {Member} node
 */
export const stateOf = ({ state, connected }) => (state !== 'down' && !connected ? 'unreachable' : state);

/** @param {Member} node */
function box(node) {
  const state = stateOf(node);
  const name = node.name.length > NAME_LENGTH_MAX ? `…${node.name.slice(1 - NAME_LENGTH_MAX)}` : node.name;
  const load = node.role === 'origin' ? counted(node.streams, 'stream') : '';
  const detail = state === 'up' ? load : state;
  return shape(
    'g',
    { class: `node ${state} ${node.leader ? 'leader' : ''}` },
    shape('title', {}, `${node.name} at ${node.address}`),
    shape('path', { class: 'edge', d: `M${BOX.width / 2} 0v${-GAP}` }),
    shape('rect', { ...BOX, rx: node.role === 'relay' ? BOX.height / 2 : 9 }),
    shape('circle', { cx: 20, cy: BOX.height / 2, r: 5 }),
    shape('text', { class: 'strong', x: 36, y: 22 }, name),
    shape(
      'text',
      { class: 'muted', x: 36, y: 39 },
      [node.leader ? 'leader' : node.role, detail].filter(Boolean).join(' · '),
    ),
  );
}

/**
 * @param {Cluster} cluster
 * @param {number} available width in CSS pixels
 */
export function clusterPicture({ nodes }, available) {
  const width = Math.max(available, TRUNK + BOX.width + 2 * GAP);
  const columns = Math.floor((width - TRUNK - GAP) / (BOX.width + GAP));
  const sorted = nodes.toSorted((a, b) => a.role.localeCompare(b.role));
  const regions = new Set(sorted.map(({ region }) => region));
  const bands = [];
  const links = [];
  const boxes = [];
  const isOneRow = regions.size === 1 && nodes.length <= columns;
  const trunk = isOneRow ? TRUNK + GAP + BOX.width / 2 : 2;
  let top = 0;
  for (const region of regions) {
    const members = sorted.filter((node) => node.region === region);
    const height = HEADING + Math.ceil(members.length / columns) * ROW;
    bands.push(
      shape('rect', { class: 'region', x: TRUNK, y: top, width: width - TRUNK, height, rx: 10 }),
      shape('text', { class: 'muted', x: TRUNK + GAP, y: top + 22 }, `Region ${region}`),
    );
    for (const [index, node] of members.entries()) {
      const x = TRUNK + GAP + (index % columns) * (BOX.width + GAP);
      const y = top + HEADING + Math.floor(index / columns) * ROW;
      links.push(shape('path', { class: 'edge', d: `M${trunk} ${HEADING}V${y}H${x + BOX.width / 2}` }));
      boxes.push(shape('g', { transform: `translate(${x} ${y + GAP})` }, box(node)));
    }
    top += height + GAP / 2;
  }
  const label = `${counted(nodes.length, 'node')} in ${counted(regions.size, 'region')}`;
  return shape(
    'svg',
    { class: 'diagram', viewBox: `0 0 ${width} ${top}`, role: 'img', 'aria-label': label },
    bands,
    links,
    boxes,
  );
}
