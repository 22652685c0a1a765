// What `<headwater-player>` does with equal settings, which buttons it shows, and what it does for iPhones.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { STREAM, newWorld } from './fakes/world.mjs';
// After the fakes, which define `HTMLElement`.
import { HeadwaterPlayer } from '../../origin/web/sdk/element.js';
import { PolicyWatch } from '../../origin/web/sdk/policy.js';
import { SpareVideos } from '../../origin/web/sdk/spare-videos.js';
import { Steering } from '../../origin/web/sdk/steering.js';

async function playing(world, properties = {}, broadcast = {}) {
  world.cluster.publish(STREAM, broadcast);
  const element = Object.assign(new HeadwaterPlayer(), { src: world.src, ...properties });
  element.setAttribute('autoplay', '');
  document.body.append(element);
  await world.clock.until('it plays', () => element.state === 'playing' && element.stats.codec);
  return element;
}

/** The names of the buttons that are not hidden. */
function buttonsOf(element) {
  if (element.hidden || element.localName === 'dialog') return [];
  if (element.localName === 'button') return [element.getAttribute('aria-label') ?? element.textContent];
  return (element.shadowRoot ?? element).children.flatMap(buttonsOf);
}

test('equal settings restart nothing, and keep the viewer’s choice of audio', async (t) => {
  const world = newWorld(t);
  const settings = () => ({
    src: world.src,
    token: async () => null,
    texts: { play: 'Los' },
    drm: { 'com.widevine.alpha': { url: '/licences', headers: { a: 'b' }, getLicence: async () => {} } },
  });
  const element = await playing(world, settings());
  const { player } = element;
  element.setAttribute('muted', '');
  element.muted = false;
  Object.assign(element, settings());
  element.setAttribute('muted', '');
  await world.clock.pass(1000);
  assert.deepEqual([element.player === player, element.muted], [true, false]);
  assert.equal(world.network.requests(/^POST .*whep\/show$/).length, 1);

  element.drm = { 'com.widevine.alpha': '/others' };
  await world.clock.pass(0);
  assert.notEqual(element.player, player, 'other servers need a new start');
});

test('a new token that comes with a new `src` is not sent for the old stream', async (t) => {
  const world = newWorld(t);
  const element = await playing(world, { token: 'first' });
  Object.assign(element, { src: `${world.src}-2`, token: 'second' });
  await world.clock.pass(1000);
  const sent = world.network.requests(/\/show\//).filter(({ url, body }) => `${url} ${body}`.includes('second'));
  assert.deepEqual(sent, []);
});

test('no button is shown that cannot work', async (t) => {
  const world = newWorld(t);
  assert.ok(!buttonsOf(new HeadwaterPlayer()).some((name) => /play/i.test(name)), 'without `src` nothing plays');
  assert.deepEqual(buttonsOf(await playing(world)), ['Pause', 'Mute', 'Full screen']);
  window.top = {};
  assert.deepEqual(buttonsOf(await playing(world, {}, { kinds: ['video'] })), ['Pause']);
});

test('in Safari’s engine the rate stays, and a rare seek does its work', () => {
  const steering = new Steering(true);
  assert.equal(steering.rate(300, true), 1);
  const steps = [
    [300, true, 0],
    [-500, false, 0],
    [500, false, 0],
    [500, false, 5000],
    [-500, true, 11_000],
  ];
  assert.deepEqual(
    steps.map((step) => steering.takeCorrection(...step)),
    [false, false, true, false, true],
  );
  assert.equal(new Steering().takeCorrection(500, true, 0), false);
});

test('one gesture is enough for any number of replays', (t) => {
  newWorld(t);
  const spares = new SpareVideos(4);
  const locked = spares.take();
  const loaded = t.mock.method(Object.getPrototypeOf(locked), 'load');
  spares.giveBack(locked);
  spares.unlock();
  const unlocked = loaded.mock.calls.map((call) => call.this);
  for (let replays = 0; replays < 20; replays += 1) {
    const video = spares.take();
    assert.ok(unlocked.includes(video) && video !== locked);
    spares.giveBack(video);
  }
});

test('only an enforced violation at the client’s own hosts is named, once', (t) => {
  newWorld(t);
  const reasons = [];
  const watch = new PolicyWatch(
    () => ['https://node.example/video'],
    (reason) => reasons.push(reason),
  );
  watch.start();
  for (const [disposition, effectiveDirective, blockedURI] of [
    ['report', 'connect-src', 'https://node.example/whep/a'],
    ['enforce', 'connect-src', 'https://tracker.example/'],
    ['enforce', 'script-src', 'inline'],
    ['enforce', 'img-src', 'data'],
    ['enforce', 'connect-src', 'wss://node.example/rooms/a?token=secret'],
    ['enforce', 'connect-src', 'https://node.example/whep/a'],
  ]) {
    const violation = { disposition, effectiveDirective, blockedURI };
    document.dispatchEvent(Object.assign(new Event('securitypolicyviolation'), violation));
  }
  assert.deepEqual(reasons, ['the Content-Security-Policy needs wss://node.example in connect-src']);
  assert.deepEqual(
    [watch.causeOf({ code: 'unreachable' }), watch.causeOf({ code: 'not-live' })],
    [reasons[0], undefined],
  );
});
