// The table of the nodes' load, CPU, memory, disk and version.
import { hasStatus } from '../../sdk/request.js';
import { bitrate, number } from '../ui.js';
import { get } from './api.js';
import { h } from './dom.js';
import { count } from './format.js';
import { note, row, table } from './widgets.js';

/** @import { Member, NodeLoad } from './types.js' */

const COLUMNS = ['Node', 'Load', 'Viewers', 'CPU', 'Memory', 'Free disk', 'Version'];
/** From here on a node sends new viewers to others. */
const FULL = 0.9;
const BUSY = 0.7;
const GIB = 2 ** 30;
const MIB = 2 ** 20;

/** @param {number} share */
const wholePercent = (share) => number(share * 100, 0, ' %');

/** @param {number | null} bytes */
function size(bytes) {
  if (bytes === null) return '–';
  return bytes < GIB ? number(bytes / MIB, 0, ' MiB') : number(bytes / GIB, bytes < 10 * GIB ? 1 : 0, ' GiB');
}

/**
 * @param {string} figure
 * @param {string} detail
 */
const cell = (figure, detail) => h('div', { class: 'usage' }, figure, note(detail));

/**
 * @param {Member} node
 * @param {NodeLoad} reported
 */
function loadRow({ id, name }, reported) {
  const { load } = reported;
  const meter = h('meter', { value: load, low: BUSY, high: FULL, optimum: 0, 'aria-label': `Load of ${name}` });
  return row(
    String(id),
    h('span', { class: 'name' }, name),
    h('div', { class: 'usage' }, meter, wholePercent(load)),
    cell(count(reported.viewers), bitrate(reported.bitrate)),
    h('div', { class: 'usage' }, wholePercent(reported.cpu)),
    cell(size(reported.memory_bytes), `of ${size(reported.memory_total_bytes)}`),
    cell(size(reported.disk_free_bytes), `of ${size(reported.disk_total_bytes)}`),
    reported.version,
  );
}

/**
 * Leaves out the nodes that are down, or of an older release.
 * @param {Member[]} nodes
 * @param {NodeLoad[]} loads
 */
export function loadTable(nodes, loads) {
  const byId = new Map(loads.map((load) => [load.id, load]));
  const rows = nodes.flatMap((node) => {
    const reported = byId.get(node.id);
    return reported && node.state !== 'down' ? [loadRow(node, reported)] : [];
  });
  return rows.length > 0 && table('Load', COLUMNS, rows);
}

/**
 * None at a relay without an origin, which the page's banner explains.
 * @returns {Promise<NodeLoad[]>}
 */
export async function readLoads() {
  try {
    return /** @type {{nodes: NodeLoad[]}} */ (await get('cluster/load')).nodes;
  } catch (error) {
    if (hasStatus(error, 503)) return [];
    throw error;
  }
}
