// What the publisher does when its session ends, its node fails, or its network changes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { delay } from './fakes/clock.mjs';
import { neverAnswer, refuseConnection } from './fakes/network.mjs';
import { Presenter } from './fakes/presenter.mjs';
import { streamBusy } from './fakes/problems.mjs';
import { STREAM, newWorld } from './fakes/world.mjs';

const OFFERS = /^POST .*\/whip\/show($|\?)/;
/** Several times the longest wait between two offers. */
const LONG_MS = 10_000;
const KICKED = { state: 'failed', message: 'An operator has ended this session.' };
const TAKEN_OVER = { state: 'failed', message: 'Someone else has taken the stream over.' };

const outcomeOf = ({ publisher: { state, message } }) => ({ state, message });

/** A presenter that has been live for a second. */
async function onAir(world, node = world.nodes[0]) {
  const presenter = await new Presenter(world, { src: `${node.url}/${STREAM}` }).goLive();
  await world.clock.pass(1000);
  return presenter;
}

/** Leaves the next request for the status, and the next for the end of a session, unanswered. */
function withholdFirstAnswers(network) {
  network.intercept(/^GET .*\/-\/status$/, neverAnswer, { times: 1 });
  network.intercept(/^DELETE /, neverAnswer, { times: 1 });
}

for (const failure of ['kill', 'suspend']) {
  test(`a publisher is live at another origin within two seconds of its own one's ${failure}`, async (t) => {
    const world = newWorld(t, { nodes: 3 });
    const { publisher, seen } = await onAir(world);
    world.nodes[0][failure]();
    await world.clock.pass(2000);
    assert.deepEqual(seen.states, ['connecting', 'live', 'reconnecting', 'live']);
    assert.equal(publisher.reconnects, 1);
    assert.ok(world.cluster.publisherOf(STREAM).hasSent);
  });
}

for (const count of [1, 3]) {
  for (const lastsMs of [20_000, 30_000, 45_000, 60_000, 120_000]) {
    test(`a publisher with ${count} origins is live within 5 s of the end of a tunnel of ${lastsMs} ms`, async (t) => {
      const world = newWorld(t, { nodes: count });
      const { publisher } = await onAir(world);
      // TCP tries again after 1, 3, 7, … seconds.
      world.network.intercept(/./, async (_, passOn) => {
        for (let waitMs = 1000; !world.nodes[0].isUp; waitMs *= 2) await delay(waitMs);
        return passOn();
      });
      for (const node of world.nodes) node.suspend();
      await world.clock.pass(lastsMs);
      for (const node of world.nodes) node.start();
      await world.clock.until('it is live', () => publisher.state === 'live', 5000);
    });
  }
}

test('a publisher that has lost its origin goes on trying while the next one says that the stream is busy', async (t) => {
  const world = newWorld(t, { nodes: 3 });
  const { publisher } = await onAir(world);
  const release = world.network.intercept(OFFERS, () => streamBusy(STREAM).toResponse());
  world.nodes[0].kill();
  await world.clock.pass(LONG_MS);
  assert.equal(publisher.state, 'reconnecting');
  release();
  await world.clock.until('it is live again', () => publisher.state === 'live');
});

test('a kicked publisher stays away', async (t) => {
  const world = newWorld(t, { nodes: 3 });
  const presenter = await onAir(world);
  world.cluster.publisherOf(STREAM).kick();
  await world.clock.pass(LONG_MS);
  assert.deepEqual(outcomeOf(presenter), KICKED);
  assert.equal(world.network.requests(OFFERS).length, 1);
});

test('a kicked publisher that hears no reason in time asks again, and stays away', async (t) => {
  const world = newWorld(t, { replaces: true });
  const presenter = await onAir(world);
  withholdFirstAnswers(world.network);
  world.cluster.publisherOf(STREAM).kick();
  await world.clock.pass(LONG_MS);
  assert.deepEqual(outcomeOf(presenter), KICKED);
  assert.equal(world.network.requests(OFFERS).length, 1);
});

for (const [situation, nextNode, prepare] of [
  ['at the same node', 0, () => {}],
  ['at another node', 1, () => {}],
  [
    'behind a proxy that blocks the status',
    0,
    (network) => network.intercept(/\/-\/status/, () => new Response('Forbidden', { status: 403 })),
  ],
]) {
  test(`a publisher stops at once when another takes over ${situation}, and stays away`, async (t) => {
    const world = newWorld(t, { nodes: 2, replaces: true });
    const first = await onAir(world);
    prepare(world.network);
    const second = await onAir(world, world.nodes[nextNode]);
    assert.deepEqual(outcomeOf(first), TAKEN_OVER);
    await world.clock.pass(LONG_MS);
    assert.deepEqual(outcomeOf(first), TAKEN_OVER);
    assert.deepEqual(second.seen.states, ['connecting', 'live']);
  });
}

for (const probe of ['answers', 'fails']) {
  test(`a replaced publisher that hears no reason in time leaves the stream alone, when its probe ${probe}`, async (t) => {
    const world = newWorld(t, { nodes: 2, replaces: true });
    const first = await onAir(world);
    withholdFirstAnswers(world.network);
    if (probe === 'fails') world.network.intercept(/healthz/, refuseConnection);
    const second = await onAir(world);
    await world.clock.pass(LONG_MS);
    assert.deepEqual(outcomeOf(first), TAKEN_OVER);
    assert.deepEqual(second.seen.states, ['connecting', 'live']);
  });
}

test('a publisher whose answer was lost does not mistake its own session for a takeover', async (t) => {
  const world = newWorld(t, { replaces: true });
  const { seen } = await onAir(world);
  world.network.intercept(OFFERS, (_, passOn) => passOn().then(refuseConnection), { times: 1 });
  world.cluster.publisherOf(STREAM).end();
  await world.clock.pass(3000);
  assert.equal(world.network.requests(OFFERS).length, 3);
  assert.deepEqual(seen.errors, ['unreachable']);
  assert.equal(seen.states.at(-1), 'live');
});

test('a publisher reconnects when its only node has restarted, although the browser never gives up', async (t) => {
  const world = newWorld(t);
  const [node] = world.nodes;
  world.webrtc.disconnectsAfterMs = Infinity;
  const { publisher } = await onAir(world);
  node.kill();
  await world.clock.pass(500);
  node.start();
  await world.clock.pass(3000);
  assert.deepEqual([publisher.state, publisher.reconnects], ['live', 1]);
  assert.ok(world.cluster.publisherOf(STREAM).hasSent);
});

test('a second publisher is told of the first, which stays live', async (t) => {
  const world = newWorld(t);
  const first = await onAir(world);
  const refusal = { code: 'stream-busy', fatal: true, message: /Another publisher/ };
  await assert.rejects(new Presenter(world).goLive(), refusal);
  assert.deepEqual(first.seen.states, ['connecting', 'live']);
});

test('a publisher whose network changes has a new session within a second', async (t) => {
  const world = newWorld(t);
  const { publisher, seen } = await onAir(world);
  world.webrtc.connections[0].isPathLost = true;
  navigator.connection.dispatchEvent(new Event('change'));
  await world.clock.pass(1000);
  assert.deepEqual(seen.states, ['connecting', 'live', 'reconnecting', 'live']);
  assert.equal(publisher.reconnects, 1);
});

test('a publisher that has lost only its WebRTC path makes a new session before the browser gives up', async (t) => {
  const world = newWorld(t);
  const { publisher } = await onAir(world);
  world.webrtc.connections[0].isPathLost = true;
  await world.clock.pass(4000);
  assert.deepEqual([publisher.state, publisher.reconnects], ['live', 1]);
});

test('while no origin answers, a publisher does not claim to be live, and keeps its session', async (t) => {
  const world = newWorld(t);
  const presenter = await onAir(world);
  const restoreHttp = world.network.intercept(/./, refuseConnection);
  world.network.carriesWebRtc = false;
  await presenter.reaches('reconnecting', 1000);
  await world.clock.pass(3000);
  restoreHttp();
  world.network.carriesWebRtc = true;
  await presenter.reaches('live', 1000);
  assert.equal(presenter.publisher.reconnects, 0);
  await world.clock.until('it sends again', () => presenter.publisher.stats.bitrate > 0);
});

test('a publisher reports when no media gets through, and goes on trying', async (t) => {
  const world = newWorld(t);
  const presenter = new Presenter(world);
  world.network.carriesWebRtc = false;
  presenter.publisher.start();
  await presenter.reaches('reconnecting', 16_000);
  assert.match(presenter.publisher.message, /no media gets through/);
  world.network.carriesWebRtc = true;
  await presenter.reaches('live');
});

test('sessions that fail at once are explained, and repeated ever more slowly', async (t) => {
  const world = newWorld(t);
  const { publisher, seen } = new Presenter(world);
  world.webrtc.failsAtOnce = true;
  publisher.start();
  await world.clock.pass(LONG_MS);
  assert.deepEqual(seen.errors, ['media-unreachable']);
  const offers = world.network.requests(OFFERS);
  assert.ok(offers.length < 10, `${offers.length} offers`);
  assert.ok(offers.at(-1).at - offers.at(-2).at > 1000);
});

test('a stop during the offer does not block the next start', async (t) => {
  const world = newWorld(t);
  const { publisher } = new Presenter(world);
  let second;
  const restartBeforeTheAnswer = async (_, passOn) => {
    const answer = await passOn();
    publisher.stop();
    second = publisher.start();
    return answer;
  };
  world.network.intercept(OFFERS, restartBeforeTheAnswer, { times: 1 });
  await assert.rejects(world.clock.settle(publisher.start()), { name: 'AbortError' });
  await world.clock.settle(second);
  assert.equal(publisher.state, 'live');
  assert.equal(world.nodes[0].sessions.length, 1);
});
