// Which protocol the player tries, and what it does when the stream is away, changes or ends.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { refuseConnection } from './fakes/network.mjs';
import { limitReached } from './fakes/problems.mjs';
import { Viewer } from './fakes/viewer.mjs';
import { STREAM, newWorld } from './fakes/world.mjs';

const OFFERS = /^POST .*\/whep\//;

function liveWorld(t, properties) {
  const world = newWorld(t);
  return { ...world, broadcast: world.cluster.publish(STREAM, properties) };
}

async function protocolOf(viewer) {
  await viewer.plays();
  return viewer.player.stats.protocol;
}

for (const [situation, prepare] of [
  [
    'its packets are blocked',
    ({ network }) => {
      network.carriesWebRtc = false;
    },
  ],
  ['a CDN has no WHEP path', ({ network }) => network.intercept(OFFERS, () => new Response('', { status: 404 }))],
  ['a CDN fails the preflight', ({ network }) => network.intercept(OFFERS, refuseConnection)],
  ['the browser lacks it', () => delete window.RTCPeerConnection],
]) {
  test(`HTTP takes over from WebRTC without an error if ${situation}`, async (t) => {
    const world = liveWorld(t);
    prepare(world);
    const viewer = new Viewer(world);
    assert.equal(await protocolOf(viewer), 'http');
    assert.deepEqual(viewer.seen.errors, []);
  });
}

test('a player waits as long as a node that is full for a moment asks it to, and then plays by WebRTC', async (t) => {
  const world = liveWorld(t);
  world.network.intercept(OFFERS, () => limitReached().toResponse(), { times: 2 });
  assert.equal(await protocolOf(new Viewer(world)), 'webrtc');
  const [first, second] = world.network.requests(OFFERS);
  assert.ok(second.at - first.at >= limitReached().retryAfter * 1000);
});

test('a player plays by HTTP if the node stays full', async (t) => {
  const world = liveWorld(t);
  world.nodes[0].isFull = true;
  assert.equal(await protocolOf(new Viewer(world)), 'http');
  assert.equal(world.network.requests(OFFERS).length, 3);
});

test('a kicked player stays away', async (t) => {
  const world = liveWorld(t);
  const viewer = new Viewer(world);
  await viewer.plays();
  world.nodes[0].sessions[0].kick();
  await viewer.reaches('failed');
  assert.deepEqual([viewer.seen.errors, viewer.player.running], [['kicked'], false]);
});

for (const protocol of ['webrtc', 'http']) {
  test(`by ${protocol}, a player waits for a stream, tells of its end, and plays the next`, async (t) => {
    const world = newWorld(t);
    const viewer = new Viewer(world, { protocol });
    await viewer.reaches('waiting');
    world.cluster.publish(STREAM);
    await viewer.plays();
    world.cluster.end(STREAM);
    await viewer.reaches('ended');
    assert.deepEqual(viewer.seen.errors, ['not-live', 'stream-ended']);
    world.cluster.publish(STREAM);
    await viewer.plays();
  });
}

test('a WebRTC player keeps its session while the publisher is away', async (t) => {
  const world = liveWorld(t);
  const viewer = new Viewer(world);
  await viewer.plays();
  world.broadcast.isSending = false;
  await world.clock.pass(10_000);
  world.broadcast.isSending = true;
  await viewer.plays();
  assert.deepEqual(viewer.seen.states, ['connecting', 'playing', 'away', 'playing']);
  assert.equal(world.network.requests(OFFERS).length, 1);
});

for (const [first, later] of [
  ['video', 'audio'],
  ['audio', 'video'],
]) {
  test(`an HTTP player picks up ${later} that appears later`, async (t) => {
    const world = liveWorld(t, { kinds: [first] });
    const viewer = new Viewer(world, { protocol: 'http' });
    await viewer.reaches('playing');
    world.broadcast.kinds = ['video', 'audio'];
    await world.clock.until('it has both', () => viewer.player.stats.codec && viewer.player.stats.audioCodec);
    await viewer.plays();
  });
}
