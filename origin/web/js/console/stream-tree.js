// The card with a stream's distribution tree, and what each node receives.
import { bitrate, milliseconds } from '../ui.js';
import { getIfPresent } from './api.js';
import { h, render } from './dom.js';
import { treePicture } from './tree.js';
import { card, note } from './widgets.js';

/** @import { Tree, TreeNode } from './types.js' */

/** Other nodes' byte counts may be a second old, so a bitrate is averaged over several polls. */
const SPAN_MIN_MS = 3000;
const SPAN_MAX_MS = 15_000;

/**
 * @param {TreeNode} node
 * @param {Tree} tree
 */
function pathLabels({ parent, coming }, tree) {
  if (!coming) return [];
  const labels = [];
  const sender = tree.nodes.find(({ id }) => id === coming.parent);
  if (coming.delay_ms !== null) {
    const upstream = sender?.coming?.delay_ms ?? null;
    if (upstream !== null) labels.push(`${milliseconds(Math.max(0, coming.delay_ms - upstream))} on this hop`);
    // The owner does not know the capture time of frames from SRT or RTMP.
    if (parent !== null || coming.delay_ms > 0) labels.push(`${milliseconds(coming.delay_ms)} behind the camera`);
  }
  if (coming.parent !== parent) {
    labels.push(coming.parent === null ? 'looking for a parent' : `now from ${sender?.name ?? coming.parent}`);
  }
  return labels;
}

/** @param {string} stream */
export function treeCard(stream) {
  const drawing = h('div', { id: 'tree-drawing' });
  const element = card('Distribution tree', drawing);
  element.hidden = true;
  /** @type {Map<number, {at: number, bytes: number}[]>} the last polls, by node id */
  const received = new Map();

  /** @param {TreeNode} node */
  function bitrateLabel({ id, coming }) {
    const now = { at: performance.now(), bytes: coming?.bytes ?? 0 };
    const polls = (received.get(id) ?? []).filter(({ at, bytes }) => now.at - at < SPAN_MAX_MS && bytes <= now.bytes);
    received.set(id, [...polls, now]);
    const [before] = polls;
    if (!before || now.at - before.at < SPAN_MIN_MS) return 'receiving';
    return bitrate(((now.bytes - before.bytes) * 8000) / (now.at - before.at));
  }

  /** @param {boolean} isOwned */
  async function refresh(isOwned) {
    /** @type {Tree | null} */
    const tree = isOwned ? await getIfPresent(`cluster/tree/${stream}?coming=all`) : null;
    element.hidden = !tree;
    if (!tree) return;
    const receivers = tree.nodes.filter(({ coming }) => coming);
    const labels = new Map(receivers.map((node) => [node.id, [bitrateLabel(node), ...pathLabels(node, tree)]]));
    const hops = tree.depth === 1 ? 'one hop' : `${tree.depth} hops`;
    render(
      drawing,
      treePicture(tree, drawing.clientWidth, labels),
      note(tree.nodes.length === 1 ? 'The cluster has no other node.' : `${tree.nodes.length} nodes, ${hops} at most.`),
    );
  }
  return { element, refresh };
}
