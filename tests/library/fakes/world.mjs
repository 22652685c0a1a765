// A page and a cluster in virtual time: where a test of the library begins.
import { leavePage, openPage } from './browser.mjs';
import { Clock } from './clock.mjs';
import { Cluster } from './cluster.mjs';
import { Network } from './network.mjs';

export const STREAM = 'show';

/** It lasts until the test ends. `config` is the cluster's, and `src` is the address of `STREAM` at its first node. */
export function newWorld(t, config) {
  const clock = new Clock();
  const network = new Network();
  const cluster = new Cluster(network, config);
  const { webrtc, mediaDevices } = openPage(network);
  for (const level of ['info', 'warn']) t.mock.method(console, level, () => {});
  t.after(async () => {
    leavePage();
    await clock.pass(0);
    clock.uninstall();
  });
  const { nodes } = cluster;
  return { clock, network, cluster, nodes, webrtc, mediaDevices, src: `${nodes[0].url}/${STREAM}` };
}

/** Lists the `state`, `error` and `quality` events of a player, a publisher or a room, as they come. */
export function record(client) {
  const seen = { states: [], errors: [], qualities: [] };
  client.addEventListener('state', ({ detail }) => seen.states.push(detail.state));
  client.addEventListener('error', ({ detail }) => seen.errors.push(detail.code));
  client.addEventListener('quality', ({ detail }) => seen.qualities.push(detail));
  return seen;
}
