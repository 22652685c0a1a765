// What the player does when its node dies, restarts or drains.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { delay } from './fakes/clock.mjs';
import { Viewer } from './fakes/viewer.mjs';
import { STREAM, newWorld } from './fakes/world.mjs';

/** A viewer of the first of three nodes, who knows them in their order. */
async function watch(t, protocol, config = {}) {
  const world = newWorld(t, { nodes: 3, ...config });
  world.cluster.publish(STREAM);
  const viewer = new Viewer(world, { protocol, servers: world.nodes.map(({ url }) => url) });
  await viewer.plays({ node: world.nodes[0] });
  return { ...world, viewer };
}

const standbyAt = (clock, node) =>
  clock.until('a standby has connected', () => node.sessions.find((one) => one.isStandby && one.isConnected));

for (const failure of ['kill', 'suspend']) {
  test(`after its node's ${failure}, WebRTC holds the last frame and goes on at the next node`, async (t) => {
    const { clock, nodes, viewer } = await watch(t, 'webrtc');
    const isHeld = () => document.body.children.some(({ className }) => className === 'held');
    nodes[0][failure]();
    await clock.until('the last frame is held', isHeld);
    await viewer.plays({ node: nodes[1] });
    assert.ok(!isHeld());
    assert.ok(viewer.longestFreezeMs <= 1500, `${viewer.longestFreezeMs} ms`);
  });

  test(`after its node's ${failure}, HTTP goes on at the next node without a new start`, async (t) => {
    const { clock, nodes, viewer } = await watch(t, 'http');
    const source = viewer.video.src;
    nodes[0][failure]();
    await clock.pass(3000);
    await viewer.plays({ node: nodes[1] });
    assert.deepEqual([viewer.video.src, viewer.player.stats.reconnects], [source, 0]);
  });

  test(`after its node's ${failure}, WebRTC plays the session that stood by`, async (t) => {
    const { clock, nodes, viewer } = await watch(t, 'webrtc', { standby: true });
    const standby = await standbyAt(clock, nodes[1]);
    nodes[0][failure]();
    await viewer.plays({ node: nodes[1] });
    assert.deepEqual(nodes[1].sessions, [standby]);
    assert.equal(standby.isStandby, false);
    assert.ok(viewer.longestFreezeMs < 600, `${viewer.longestFreezeMs} ms`);
  });
}

test('a player whose standby is refused its media ends it, and opens a new session', async (t) => {
  const { clock, network, nodes, viewer } = await watch(t, 'webrtc', { standby: true });
  const standby = await standbyAt(clock, nodes[1]);
  network.intercept(/\/resume/, () => new Response(null, { status: 503 }));
  nodes[0].kill();
  await viewer.plays({ node: nodes[1] });
  assert.equal(standby.isOpen, false);
  assert.equal(nodes[1].sessions.length, 1);
});

test("HTTP waits for a node that holds a young stream's playlist until the second keyframe", async (t) => {
  const world = newWorld(t, { nodes: 3 });
  world.cluster.publish(STREAM);
  const keyframe = delay(23_000);
  world.network.intercept(/index\.m3u8/, (_, passOn) => keyframe.then(passOn));
  const viewer = new Viewer(world, { protocol: 'http', servers: world.nodes.map(({ url }) => url) });
  await viewer.plays({ node: world.nodes[0], withinMs: 26_000 });
  assert.deepEqual(viewer.seen.errors, []);
});

test("a player whose standby's node fails with its own goes on to a third", async (t) => {
  const { clock, nodes, viewer } = await watch(t, 'webrtc', { standby: true });
  await standbyAt(clock, nodes[1]);
  nodes[1].suspend();
  nodes[0].kill();
  await viewer.plays({ node: nodes[2], withinMs: 3000 });
});

test('a player opens a new session when its only node has restarted, although the browser never gives up', async (t) => {
  const { clock, nodes, webrtc, viewer } = await watch(t, 'webrtc', { nodes: 1 });
  const [node] = nodes;
  webrtc.disconnectsAfterMs = Infinity;
  node.kill();
  await clock.pass(500);
  node.start();
  await viewer.plays({ withinMs: 3000 });
  assert.equal(node.sessions.length, 1);
});

test('a player says so while no node answers, and plays from the first that returns', async (t) => {
  const { clock, nodes, viewer } = await watch(t, 'webrtc');
  for (const node of nodes) node.kill();
  await clock.pass(8000);
  assert.deepEqual([viewer.player.state, viewer.player.error.code], ['reconnecting', 'unreachable']);
  assert.deepEqual(viewer.seen.states, ['connecting', 'playing', 'reconnecting']);
  assert.deepEqual(viewer.seen.errors, ['unreachable']);
  nodes[2].start();
  await viewer.plays({ node: nodes[2] });
});

test('a player leaves a draining node without an interruption, and ends its session there', async (t) => {
  const { nodes, viewer } = await watch(t, 'webrtc');
  nodes[0].isDraining = true;
  await viewer.plays({ node: nodes[1] });
  assert.ok(viewer.player.route.moved.inOrder);
  assert.deepEqual(viewer.seen.states, ['connecting', 'playing']);
  assert.ok(viewer.longestFreezeMs <= 250, `${viewer.longestFreezeMs} ms`);
  assert.deepEqual(nodes[0].sessions, []);
});

test('a player stays at a draining node until another takes it', async (t) => {
  const { clock, nodes, viewer } = await watch(t, 'webrtc');
  nodes[0].isDraining = true;
  nodes[1].isFull = true;
  nodes[2].isDraining = true;
  await clock.pass(5000);
  await viewer.plays({ node: nodes[0], withinMs: 500 });
  nodes[2].isDraining = false;
  await viewer.plays({ node: nodes[2] });
  assert.deepEqual(viewer.seen.states, ['connecting', 'playing']);
});
