// A phone's troubles: a lost network, a pause by the system, and a decoder that gives no frames.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { DecoderWatch } from '../../origin/web/sdk/decoder-watch.js';
import { Room } from '../../origin/web/sdk/room.js';
import { delay } from './fakes/clock.mjs';
import { refuseConnection } from './fakes/network.mjs';
import { Viewer } from './fakes/viewer.mjs';
import { STREAM, newWorld } from './fakes/world.mjs';

const RETURN_MS = 3000;

function liveWorld(t, config) {
  const world = newWorld(t, config);
  return { ...world, broadcast: world.cluster.publish(STREAM, { sinceMs: 60_000, isRecorded: true }) };
}

function setOnline(onLine) {
  navigator.onLine = onLine;
  window.dispatchEvent(new Event(onLine ? 'online' : 'offline'));
}

/** By name: cuts the page off, and returns the function that ends this. */
const CUTS = {
  'a tunnel that the browser does not notice': ({ network, nodes }) => {
    // TCP tries again after 1, 3, 7, … seconds.
    network.intercept(/./, async (_, passOn) => {
      for (let waitMs = 1000; !nodes[0].isUp; waitMs *= 2) await delay(waitMs);
      return passOn();
    });
    for (const node of nodes) node.suspend();
    return () => nodes.forEach((node) => node.start());
  },
  'flight mode': ({ network, nodes }) => {
    const restore = network.intercept(/./, refuseConnection);
    for (const node of nodes) node.suspend();
    setOnline(false);
    return () => {
      restore();
      for (const node of nodes) node.start();
      setOnline(true);
    };
  },
};

for (const [situation, cut] of Object.entries(CUTS)) {
  for (const protocol of ['auto', 'http']) {
    for (const nodes of [1, 3]) {
      for (const lastsMs of [6000, 17_000, 30_000, 200_000]) {
        test(`after ${lastsMs} ms of ${situation}, ${protocol} with ${nodes} nodes is back within 3 s`, async (t) => {
          const world = liveWorld(t, { nodes });
          const viewer = new Viewer(world, { protocol });
          const room = new Room({ src: world.src, player: viewer.player });
          t.after(() => room.close());
          await viewer.plays();
          await world.clock.pass(2000);
          const before = viewer.player.stats.protocol;
          const restore = cut(world);
          await world.clock.pass(lastsMs);
          assert.equal(viewer.player.error.code, situation === 'flight mode' ? 'offline' : 'unreachable');
          assert.match(viewer.player.message, /offline/);
          restore();
          const deadline = performance.now() + RETURN_MS;
          await viewer.plays({ withinMs: RETURN_MS });
          await world.clock.until('the room is open', () => room.state === 'open', deadline - performance.now());
          assert.equal(viewer.player.stats.protocol, before);
          assert.ok(!viewer.seen.states.includes('away'), 'the stream was never blamed');
        });
      }
    }
  }
}

test('a player and its room send one probe at a time, and nothing else, while nothing answers', async (t) => {
  const world = liveWorld(t);
  const viewer = new Viewer(world);
  const room = new Room({ src: world.src });
  t.after(() => room.close());
  await viewer.plays();
  CUTS['a tunnel that the browser does not notice'](world);
  await world.clock.pass(5000);
  const since = performance.now();
  await world.clock.pass(25_000);
  const sent = world.network.requests(/./).filter(({ at }) => at > since);
  assert.deepEqual(
    sent.map(({ url }) => url.pathname),
    Array(5).fill('/healthz'),
  );
});

/** Makes the browser a Chromium, in which a knock ends when `isAnswered()`, or is refused without it. Lists the knocks. */
function beChromium(isAnswered) {
  const knocks = [];
  const ForMedia = globalThis.RTCPeerConnection;
  class Knock extends EventTarget {
    isClosed = false;
    createDataChannel() {}

    async setLocalDescription() {
      if (!isAnswered) throw new DOMException('this port is blocked', 'SyntaxError');
      this.#connect();
    }

    async #connect() {
      for (let waitMs = 1000; !this.isClosed && !isAnswered(); waitMs *= 2) await delay(waitMs);
      this.dispatchEvent(new Event('icecandidate'));
    }

    close() {
      this.isClosed = true;
    }
  }
  navigator.vendor = 'Google Inc.';
  globalThis.RTCPeerConnection = function connect(configuration) {
    if (configuration?.iceTransportPolicy !== 'relay') return new ForMedia(configuration);
    knocks.push(Object.assign(new Knock(), configuration.iceServers[0]));
    return knocks.at(-1);
  };
  return knocks;
}

for (const [situation, answering, requestsMax, withinMs] of [
  ['keeps a connection free by knocking', ({ nodes }) => nodes[0].isUp, 5, RETURN_MS],
  ['finds a node that ignores knocks', () => false, 5, 55_000],
  ['asks by requests if it may not knock', null, 30, RETURN_MS],
]) {
  test(`in a long tunnel, Chromium ${situation}`, async (t) => {
    const world = liveWorld(t);
    const knocks = beChromium(answering && (() => answering(world)));
    const viewer = new Viewer(world);
    await viewer.plays();
    const restore = CUTS['a tunnel that the browser does not notice'](world);
    // Linux gives up a connection after this time.
    await world.clock.pass(131_000);
    assert.ok(world.network.requests(/healthz/).length <= requestsMax);
    restore();
    await viewer.plays({ withinMs });
    assert.equal(knocks[0].urls, `turn:${new URL(world.src).hostname}:443?transport=tcp`);
    assert.ok(knocks.every(({ isClosed }) => isClosed));
  });
}

test('probes that fail at once get rarer after ten minutes, and never knock', async (t) => {
  const world = liveWorld(t);
  const knocks = beChromium(() => true);
  const viewer = new Viewer(world);
  await viewer.plays();
  const restore = CUTS['flight mode'](world);
  const probesIn = async (ms) => {
    const before = world.network.requests(/healthz/).length;
    await world.clock.pass(ms);
    return world.network.requests(/healthz/).length - before;
  };
  const early = await probesIn(60_000);
  await world.clock.pass(550_000);
  const late = await probesIn(60_000);
  assert.ok(early >= 60 && late < early / 2, `${early} and then ${late}`);
  restore();
  await viewer.plays({ withinMs: RETURN_MS });
  assert.deepEqual(knocks, []);
});

for (const protocol of ['auto', 'http']) {
  test(`a player that starts in a tunnel by ${protocol} says so, and plays at its end`, async (t) => {
    const world = liveWorld(t);
    const restore = CUTS['a tunnel that the browser does not notice'](world);
    const viewer = new Viewer(world, { protocol });
    await world.clock.until('it says why', () => /offline/.test(viewer.player.message), 9000);
    await world.clock.pass(30_000);
    restore();
    await viewer.plays({ withinMs: RETURN_MS });
  });
}

test('a room stops looking connected soon after its player', async (t) => {
  const world = liveWorld(t);
  const viewer = new Viewer(world);
  const room = new Room({ src: world.src, player: viewer.player });
  t.after(() => room.close());
  await viewer.plays();
  CUTS['a tunnel that the browser does not notice'](world);
  await viewer.reaches('reconnecting');
  await world.clock.until('the room knows', () => room.state === 'reconnecting', 2500);
});

test('a room that was cut off is back within 3 s', async (t) => {
  const world = liveWorld(t);
  const restore = CUTS['a tunnel that the browser does not notice'](world);
  const room = new Room({ src: world.src });
  t.after(() => room.close());
  await world.clock.pass(60_000);
  assert.equal(room.state, 'reconnecting');
  restore();
  await world.clock.until('it is open', () => room.state === 'open', RETURN_MS);
});

test('a viewer who had gone back resumes at that position after an outage', async (t) => {
  const world = liveWorld(t);
  const viewer = new Viewer(world);
  await viewer.plays();
  await world.clock.until('it can seek', () => viewer.player.seekable);
  viewer.player.seek(Date.now() - 40_000);
  await viewer.plays();
  const restore = CUTS['a tunnel that the browser does not notice'](world);
  await world.clock.until('it has run dry', () => viewer.player.state !== 'playing', 60_000);
  await world.clock.until('it says why', () => /offline/.test(viewer.player.message), 4000);
  await world.clock.pass(10_000);
  const { position } = viewer.player;
  restore();
  await viewer.plays({ withinMs: RETURN_MS });
  assert.equal(viewer.player.live, false);
  assert.ok(Math.abs(viewer.player.position - position) < RETURN_MS);
});

test('a silent publisher is still an interruption, and costs its node one probe', async (t) => {
  const world = liveWorld(t);
  const viewer = new Viewer(world);
  await viewer.plays();
  world.broadcast.isSending = false;
  await viewer.reaches('away');
  await world.clock.pass(30_000);
  assert.deepEqual([viewer.seen.errors, world.network.requests(/healthz/).length], [[], 1]);
});

test('a player that is stopped during an outage probes no more', async (t) => {
  const world = liveWorld(t);
  const viewer = new Viewer(world);
  await viewer.plays();
  world.nodes[0].kill();
  await world.clock.pass(10_000);
  viewer.player.stop();
  const probes = world.network.requests(/healthz/).length;
  await world.clock.pass(10_000);
  assert.equal(world.network.requests(/healthz/).length, probes);
});

function setHidden(hidden) {
  document.hidden = hidden;
  document.dispatchEvent(new Event('visibilitychange'));
}

const rewind = ({ player }) => player.seek(Date.now() - 40_000);
const hide = () => setHidden(true);
const pauseVideo = ({ video }) => video.pause();
const pausePlayer = ({ player }) => player.pause();

for (const [situation, steps, state] of [
  ['the system paused it while the page was hidden', [hide, pauseVideo], 'playing'],
  ['the system paused it just before the page was hidden', [pauseVideo, hide], 'playing'],
  ['the system paused the past', [rewind, hide, pauseVideo], 'playing'],
  ['it was paused long before', [pauseVideo, () => {}, () => {}, hide], 'paused'],
  ['the viewer paused it', [hide, pausePlayer], 'paused'],
  ['the viewer paused the past', [rewind, pausePlayer, hide], 'paused'],
]) {
  test(`when the page returns, the player is ${state} if ${situation}`, async (t) => {
    const world = liveWorld(t);
    const viewer = new Viewer(world);
    await viewer.plays();
    await world.clock.until('it can seek', () => viewer.player.seekable);
    for (const step of steps) {
      step(viewer);
      await world.clock.pass(1000);
    }
    assert.equal(viewer.player.state, 'paused');
    setHidden(false);
    await world.clock.pass(2000);
    assert.equal(viewer.player.state, state);
  });
}

test('a video that a call has paused plays on when the page gets the focus back', async (t) => {
  const viewer = new Viewer(liveWorld(t));
  await viewer.plays();
  window.dispatchEvent(new Event('blur'));
  viewer.video.pause();
  window.dispatchEvent(new Event('focus'));
  await viewer.plays();
});

test('a video plays on after an iPhone’s own full screen, which pauses it late', async (t) => {
  const world = liveWorld(t);
  const viewer = new Viewer(world);
  await viewer.plays();
  viewer.video.dispatchEvent(new Event('webkitendfullscreen'));
  await world.clock.pass(300);
  viewer.video.pause();
  await viewer.plays();
});

for (const [protocol, outcome] of [
  ['auto', ({ player }) => player.state === 'playing' && player.stats.protocol === 'http'],
  ['webrtc', ({ player }) => /decodes none/.test(player.error?.reason)],
]) {
  test(`a decoder without frames is noticed with protocol ${protocol}`, async (t) => {
    const world = liveWorld(t);
    world.webrtc.decodesVideo = false;
    const viewer = new Viewer(world, { protocol });
    await world.clock.until('it is noticed', () => outcome(viewer));
  });
}

test('a decoder has failed only if whole frames keep arriving in a visible page', () => {
  const hasFailedWith = (isHidden, framesOf) => {
    const watch = new DecoderWatch();
    for (let step = 1; step < 60; step += 1) {
      watch.note(step * 500, isHidden, { packetsReceived: step, framesReceived: framesOf(step), framesDecoded: 1 });
    }
    return watch.hasFailed;
  };
  const arriving = (step) => step;
  const staticScreen = () => 1;
  assert.deepEqual(
    [hasFailedWith(false, arriving), hasFailedWith(true, arriving), hasFailedWith(false, staticScreen)],
    [true, false, false],
  );
});
