// What the player does when a stream's past or a recording cannot be loaded.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { webhookFailed } from './fakes/problems.mjs';
import { Viewer } from './fakes/viewer.mjs';
import { STREAM, newWorld } from './fakes/world.mjs';

const RECORDINGS = /\/vod\//;
/** Covers the backoff between four attempts. */
const ATTEMPTS_MS = 15_000;

/** A viewer of a live stream of which a minute is recorded. */
async function watch(t, protocol) {
  const world = newWorld(t);
  world.cluster.publish(STREAM, { sinceMs: 60_000, isRecorded: true });
  const viewer = new Viewer(world, { protocol });
  await viewer.plays();
  return { ...world, viewer, player: viewer.player };
}

function assertPlaysAt({ live, mediaTime }, time) {
  assert.equal(live, false);
  assert.ok(mediaTime >= time - 500 && mediaTime < time + 1000, `${mediaTime - time} ms off`);
}

test('a viewer goes back by HTTP, and returns to live by WebRTC', async (t) => {
  const { viewer, player } = await watch(t, 'auto');
  const wanted = Date.now() - 30_000;
  player.seek(wanted);
  await viewer.plays();
  assertPlaysAt(player, wanted);
  player.goLive();
  await viewer.plays();
  assert.deepEqual([player.live, player.stats.protocol, player.stats.reconnects], [true, 'webrtc', 0]);
});

for (const [status, attempts] of [
  [403, 1],
  [503, 4],
]) {
  test(`a viewer whose past is refused with ${status} is told so, and plays live`, async (t) => {
    const { clock, network, viewer, player } = await watch(t, 'http');
    network.intercept(RECORDINGS, () => new Response(null, { status }));
    player.seek(Date.now() - 10_000);
    await clock.until('it gives up', () => viewer.seen.errors.includes('no-rewind'), ATTEMPTS_MS);
    await viewer.plays();
    assert.deepEqual([player.live, player.stats.protocol], [true, 'http']);
    assert.equal(network.requests(RECORDINGS).length, attempts);
  });
}

test('a viewer keeps the place while the webhook is down', async (t) => {
  const { network, viewer, player } = await watch(t, 'auto');
  const { start } = player.seekable;
  network.intercept(RECORDINGS, () => webhookFailed().toResponse(), { times: 4 });
  player.seek(start);
  await viewer.plays({ withinMs: ATTEMPTS_MS });
  assertPlaysAt(player, start);
  assert.deepEqual(viewer.seen.errors, ['access-unavailable']);
});

test('a viewer plays the buffer while the node is down, and then keeps the place', async (t) => {
  const { clock, nodes, viewer, player } = await watch(t, 'auto');
  const { start } = player.seekable;
  player.seek(start);
  await viewer.plays();
  nodes[0].kill();
  await viewer.reaches('reconnecting', 20_000);
  const { position } = player;
  assert.ok(position > start + 10_000, 'it has played from its buffer');
  await clock.pass(ATTEMPTS_MS);
  nodes[0].start();
  await viewer.plays();
  assertPlaysAt(player, position);
});

test('a recording that does not exist is a fatal error', async (t) => {
  const world = newWorld(t);
  const viewer = new Viewer(world, { src: `${world.nodes[0].url}/vod/${STREAM}/20200101T000000.000Z/index.m3u8` });
  await viewer.reaches('failed');
  assert.deepEqual(viewer.seen.errors, ['no-recording']);
});
