// Draws a stream's distribution tree as SVG: one row per node, indented under its parent.
import { shape } from './dom.js';

/** @import { Tree, TreeNode } from './types.js' */

const ROW = 56;
const BOX = 46;
const INDENT = 32;
/** Fits a node's longest label. */
const BOX_WIDTH_MIN = 420;
/** Leaf children beyond this number are collapsed into one row. */
const CHILDREN_SHOWN = 6;

/**
 * The rows from top to bottom. Each has a node, or the number of nodes omitted.
 * @param {Tree} tree
 */
function rowsOf(tree) {
  /** @type {Map<number, TreeNode[]>} */
  const children = new Map();
  for (const node of tree.nodes) {
    if (node.parent === null) continue;
    if (!children.has(node.parent)) children.set(node.parent, []);
    children.get(node.parent)?.push(node);
  }
  /** @type {{node?: TreeNode, omitted?: number, parentRow: number | null, level: number}[]} */
  const rows = [];
  /**
   * @param {TreeNode} node
   * @param {number | null} parentRow
   * @param {number} level
   */
  const add = (node, parentRow, level) => {
    const row = rows.length;
    rows.push({ node, parentRow, level });
    const below = children.get(node.id) ?? [];
    children.delete(node.id);
    // The node that serves the page is never collapsed.
    /** @param {TreeNode} child */
    const alwaysShown = (child) => child.children > 0 || child.id === tree.this;
    const leaves = below.filter((child) => !alwaysShown(child));
    const listed = leaves.length > CHILDREN_SHOWN + 1 ? leaves.slice(0, CHILDREN_SHOWN) : leaves;
    for (const child of below) {
      if (alwaysShown(child) || listed.includes(child)) add(child, row, level + 1);
    }
    const omitted = leaves.length - listed.length;
    if (omitted > 0) rows.push({ omitted, parentRow: row, level: level + 1 });
  };
  for (const node of tree.nodes) if (node.parent === null) add(node, null, 0);
  return rows;
}

/**
 * @param {TreeNode} node
 * @param {Map<number, string>} names
 */
function tooltipOf(node, names) {
  const parts = [node.reason];
  if (node.second !== null) parts.push(`fallback: ${names.get(node.second) ?? node.second}`);
  return parts.join('; ');
}

/**
 * @param {TreeNode} node
 * @param {boolean} isThis whether it serves the page
 * @param {string[]} measurements
 */
function captionOf(node, isThis, measurements) {
  const role = ['owner', 'gateway'].includes(node.place) && node.place;
  const facts = [node.region, role, isThis && 'this node'].filter(Boolean);
  return shape(
    'text',
    { x: 30, y: 19 },
    shape('tspan', { class: 'strong' }, node.name),
    shape('tspan', { class: 'muted', dx: 8 }, facts.join(' · ')),
    node.state !== 'up' && shape('tspan', { class: 'warn', dx: 8 }, node.state),
    shape('tspan', { class: 'muted', x: 30, dy: 17 }, measurements.join(' · ')),
  );
}

/**
 * @param {Tree} tree
 * @param {number} available width in CSS pixels
 * @param {Map<number, string[]>} labels measurements of the nodes that receive the stream, by node id
 */
export function treePicture(tree, available, labels) {
  const rows = rowsOf(tree);
  const names = new Map(tree.nodes.map((node) => [node.id, node.name]));
  const width = Math.max(available, BOX_WIDTH_MIN + tree.depth * INDENT);
  const groups = rows.map(({ node, parentRow, level, omitted }, row) => {
    const left = level * INDENT + 1;
    const activity = node && labels.has(node.id) ? 'active' : 'idle';
    const classes = node ? `${node.place} ${node.state} ${activity}` : 'more';
    return shape(
      'g',
      { class: `node ${classes}`, transform: `translate(${left} ${row * ROW + 1})` },
      parentRow !== null &&
        shape('path', { class: 'edge', d: `M${-INDENT / 2} ${(parentRow - row) * ROW + BOX}V${BOX / 2}H0` }),
      node
        ? [
            shape('title', {}, tooltipOf(node, names)),
            shape('rect', { width: width - left - 1, height: BOX, rx: 9 }),
            shape('circle', { cx: 16, cy: BOX / 2, r: 5 }),
            captionOf(node, node.id === tree.this, labels.get(node.id) ?? ['does not receive the stream now']),
          ]
        : shape('text', { class: 'muted', x: 8, y: BOX / 2 + 4 }, `and ${omitted} more`),
    );
  });
  const label = `${tree.nodes.length} nodes receive ${tree.stream} in at most ${tree.depth} hops`;
  return shape(
    'svg',
    { class: 'diagram tree', viewBox: `0 0 ${width} ${rows.length * ROW}`, role: 'img', 'aria-label': label },
    groups,
  );
}
