// The cluster's nodes, and their draining.
import { send } from './api.js';
import { clusterPicture, stateOf } from './cluster-picture.js';
import { ask } from './dialog.js';
import { h, render } from './dom.js';
import { capitalized, count } from './format.js';
import { loadTable, readLoads } from './node-load.js';
import { notify } from './notice.js';
import { mayManage, session } from './session.js';
import { actions, banner, note, pageHead, pending, pill, row, rowButton, table } from './widgets.js';

/** @import { Tone } from '../ui.js' */
/** @import { Member, View } from './types.js' */

/** @type {Partial<Record<string, Tone>>} */
const TONES = { up: 'good', draining: 'warn' };

/**
 * By name where that is unambiguous, since the audit log shows the path.
 * @param {Member} node
 */
function drainPath({ id, name }) {
  const namesakes = session.cluster.nodes.filter((node) => node.name === name);
  const isPlain = namesakes.length === 1 && /^[a-z][\w.-]*$/i.test(name);
  return `cluster/nodes/${isPlain ? name : `id:${id}`}/drain`;
}

/** @param {Member} node */
function askToDrain(node) {
  const hasOtherOrigin = session.cluster.nodes.some(
    (other) => other.id !== node.id && other.role === 'origin' && stateOf(other) === 'up',
  );
  ask(`Drain ${node.name}?`, {
    content: [
      note(
        'The node refuses new publishers, and tells load balancers that it is not ready. Its cameras move to other origins, with a pause of a few seconds. Its other sessions go on, and the built-in player moves to other nodes. New viewers are sent on to others.',
      ),
      !hasOtherOrigin && banner('warn', 'No other origin is up, so the cluster will refuse all new publishers.'),
    ],
    action: 'Drain',
    isDestructive: true,
    async submit() {
      await send('PUT', drainPath(node));
      notify(`${node.name} is draining`);
    },
  });
}

/** @param {Member} node */
async function endDrain(node) {
  await send('DELETE', drainPath(node));
  notify(`${node.name} is back in service`);
}

/** @param {Member} node */
function nodeRow(node) {
  const state = stateOf(node);
  const faults = session.cluster.room_faults.filter((fault) => fault.node === node.id);
  const isTrusted = session.cluster.trusted_relays.includes(node.id);
  const control =
    node.state === 'draining'
      ? rowButton('End drain', `of ${node.name}`, () => endDrain(node))
      : rowButton('Drain', node.name, () => askToDrain(node));
  return row(
    String(node.id),
    [h('span', { class: 'name' }, node.name), note([node.address, node.id === session.cluster.this && ' · this node'])],
    [
      capitalized(node.role),
      node.leader && ', leader',
      node.role === 'origin' && !node.voter && ', no vote',
      isTrusted && ', trusted',
    ],
    node.region,
    h(
      'div',
      { class: 'status' },
      pill(capitalized(state), TONES[state] ?? 'bad'),
      node.error && note(node.error, 'bad'),
      faults.map(({ fault }) => note(fault, 'bad')),
    ),
    node.role === 'origin' || isTrusted ? count(node.streams) : '–',
    actions(mayManage() && node.state !== 'down' && control),
  );
}

/** @returns {View} */
export function clusterView() {
  const drawing = h('div');
  const list = pending();
  async function refresh() {
    const loads = await readLoads();
    const { cluster } = session;
    render(drawing, clusterPicture(cluster, drawing.clientWidth));
    render(
      list,
      cluster.warning && banner('warn', cluster.warning),
      cluster.layout_warnings.map((warning) => note(capitalized(warning), 'warn')),
      table('Nodes', ['Node', 'Role', 'Region', 'State', 'Streams', ''], cluster.nodes.map(nodeRow)),
      loadTable(cluster.nodes, loads),
    );
  }
  const content = [
    pageHead(
      'Cluster',
      'Origins take publishers and keep the settings. Relays serve viewers, and trusted ones may take publishers too.',
    ),
    h('div', { class: 'card pad' }, drawing),
    list,
  ];
  return { title: 'Cluster', content, refresh };
}
