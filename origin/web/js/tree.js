// Draws a stream's distribution tree as SVG: one row per node, indented under its parent.

/** @import { Tree, TreeNode } from './types.js' */

const SVG_NAMESPACE = 'http://www.w3.org/2000/svg';
const ROW = 30;
const INDENT = 18;
const DOT = 5;
/** Leaf children beyond this number are collapsed into one row. */
const CHILDREN_SHOWN = 6;

/**
 * @param {string} name
 * @param {Record<string, string | number>} attributes
 * @param {string} [text]
 */
function shape(name, attributes, text) {
  const created = document.createElementNS(SVG_NAMESPACE, name);
  for (const [key, value] of Object.entries(attributes)) created.setAttribute(key, String(value));
  if (text !== undefined) created.textContent = text;
  return created;
}

/**
 * The rows from top to bottom. Each has a node, or the number of nodes omitted.
 * @param {Tree} tree
 */
export function rowsOf(tree) {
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
    /** @param {TreeNode} one */
    const alwaysShown = (one) => one.children > 0 || one.id === tree.this;
    const leaves = below.filter((one) => !alwaysShown(one));
    const listed = leaves.length > CHILDREN_SHOWN + 1 ? leaves.slice(0, CHILDREN_SHOWN) : leaves;
    for (const one of below) {
      if (alwaysShown(one) || listed.includes(one)) add(one, row, level + 1);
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
 * @param {Map<number, string[]>} [labels]
 */
function labelOf(node, labels) {
  return (labels?.get(node.id) ?? []).join(' · ');
}

/**
 * Draws the tree.
 * @param {Tree} tree
 * @param {number} width in CSS pixels
 * @param {Map<number, string[]>} [labels] measurements to show, by node id
 */
export function treePicture(tree, width, labels) {
  const rows = rowsOf(tree);
  const names = new Map(tree.nodes.map((node) => [node.id, node.name]));
  const height = rows.length * ROW;
  const svg = shape('svg', {
    class: 'tree',
    viewBox: `0 0 ${width} ${height}`,
    width,
    height,
    role: 'img',
    'aria-label': `${tree.nodes.length} nodes receive ${tree.stream} in at most ${tree.depth} hops`,
  });
  /** @param {number} row */
  const middle = (row) => row * ROW + ROW / 2;
  /** @param {number} level */
  const left = (level) => DOT + 2 + level * INDENT;
  rows.forEach(({ node, parentRow, level, omitted }, row) => {
    const [x, y] = [left(level), middle(row)];
    if (parentRow !== null) {
      const from = left(level - 1);
      svg.append(shape('path', { class: 'edge', d: `M${from} ${middle(parentRow) + DOT}V${y}H${x - DOT}` }));
    }
    const group = shape('g', { class: `node ${node?.place ?? 'more'} ${node?.state ?? ''}`.trim() });
    if (node) {
      group.append(shape('title', {}, tooltipOf(node, names)));
      if (node.id === tree.this) group.append(shape('circle', { class: 'this', cx: x, cy: y, r: DOT + 3 }));
      group.append(shape('circle', { cx: x, cy: y, r: DOT }));
      const text = shape('text', { x: x + 14, y: y + 4 }, node.name);
      text.append(shape('tspan', { class: 'muted', dx: 6 }, node.region));
      if (node.state !== 'up') text.append(shape('tspan', { class: 'warn', dx: 6 }, node.state));
      const label = labelOf(node, labels);
      if (label) text.append(shape('tspan', { class: 'muted', dx: 6 }, label));
      group.append(text);
    } else {
      group.append(shape('text', { class: 'muted', x, y: y + 4 }, `and ${omitted} more`));
    }
    svg.append(group);
  });
  return svg;
}
