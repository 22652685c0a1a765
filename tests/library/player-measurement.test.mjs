// What the player measures, and what it tells the page and the node.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Viewer } from './fakes/viewer.mjs';
import { STREAM, newWorld } from './fakes/world.mjs';

async function watch(t, options, config) {
  const world = newWorld(t, config);
  world.cluster.publish(STREAM);
  const viewer = new Viewer(world, options);
  await viewer.plays();
  return { ...world, viewer, player: viewer.player };
}

test('twice a second the player tells its latency and then its time', async (t) => {
  const { clock, player } = await watch(t);
  const types = [];
  // By then the status, which also tells the time, is polled rarely.
  await clock.pass(40_000);
  for (const type of ['latency', 'time']) player.addEventListener(type, () => types.push(type));
  await clock.pass(1000);
  assert.deepEqual(types, ['latency', 'time', 'latency', 'time']);
  assert.equal(player.stats.latencyMs, player.latency);
});

test('without frame callbacks the player still plays, and knows its latency', async (t) => {
  const world = newWorld(t);
  world.cluster.publish(STREAM);
  const viewer = new Viewer(world, { protocol: 'http' });
  viewer.video.requestVideoFrameCallback = () => {};
  await viewer.plays();
  await world.clock.pass(1000);
  const { latency, mediaTime } = viewer.player;
  assert.ok(latency > 0 && latency < 3000, `${latency} ms`);
  assert.ok(Math.abs(Date.now() - latency - mediaTime) < 200);
});

test('the node is told the start-up time once, and the end of the run', async (t) => {
  const { clock, network, player } = await watch(t);
  await clock.pass(10_000);
  const reports = network.requests(/\/-\/status/).map(({ url }) => url.searchParams.get('CMCD'));
  assert.equal(reports.filter((report) => report.includes('msd=')).length, 1);
  assert.match(reports.at(-1), /cid="show".*sta=p/);
  const beacons = t.mock.method(navigator, 'sendBeacon').mock;
  player.stop();
  assert.match(beacons.calls[0].arguments[1], /sta=q/);
});

test('the report of each minute counts stalls and reconnects, and a new run counts anew', async (t) => {
  const { clock, nodes, viewer, player } = await watch(t);
  const reports = viewer.collect('report');
  nodes[0].sessions[0].end();
  await clock.pass(61_000);
  assert.equal(reports.length, 1);
  assert.deepEqual([reports[0].reconnects, reports[0].stalls], [1, 0]);
  assert.match(reports[0].cmcd, /bsa=\(1\)/);
  player.pause();
  player.play();
  assert.deepEqual([player.stats.reconnects, player.stats.startupMs], [0, null]);
});

test('a connection that stalls often is called slow, once', async (t) => {
  const { clock, viewer, player } = await watch(t, { protocol: 'http' });
  const stallsBefore = player.stats.stalls;
  for (let stall = 0; stall < 4; stall += 1) viewer.video.dispatchEvent(new Event('waiting'));
  assert.equal(player.stats.stalls, stallsBefore + 4);
  await clock.pass(3000);
  assert.deepEqual([viewer.seen.errors, player.error], [['slow-connection'], null]);
});

test('an event fires with its frame, and a stop takes its state down', async (t) => {
  const { clock, webrtc, viewer, player } = await watch(t);
  const events = viewer.collect('data');
  const due = Date.now() + 1000;
  const message = { id: 1, track: 'score', state: true, data: '1:0', at: due, due };
  webrtc.connections[0].channel.onmessage({ data: JSON.stringify(message) });
  await clock.pass(800);
  assert.deepEqual(events, []);
  await clock.pass(500);
  assert.deepEqual(player.data, { score: '1:0' });
  player.stop();
  assert.deepEqual(player.data, {});
});

test('a stream that is gone after an outage is interrupted at first, and has ended later', async (t) => {
  const { clock, cluster, nodes, viewer, player } = await watch(t, {}, { nodes: 2 });
  for (const node of nodes) node.kill();
  await clock.pass(10_000);
  cluster.end(STREAM);
  nodes[0].start();
  await viewer.reaches('away');
  assert.equal(player.error, null);
  await clock.until('it has ended', () => player.state === 'ended', 30_000);
});
