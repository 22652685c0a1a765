// What `<headwater-player>` and `<headwater-publisher>` tell the user and the page when something is wrong.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PAGE } from './fakes/browser.mjs';
import { refuseConnection } from './fakes/network.mjs';
import { STREAM, newWorld } from './fakes/world.mjs';
// After the fakes, which define `HTMLElement`.
import { HeadwaterPlayer } from '../../origin/web/sdk/element.js';
import { HeadwaterPublisher } from '../../origin/web/sdk/publisher-element.js';

/** Puts an element on the page. Its `errors` are the details of its `error` events. */
function place(element, attributes) {
  const errors = [];
  element.addEventListener('error', ({ detail }) => errors.push(detail));
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  document.body.append(element);
  return Object.assign(element, { errors });
}

function placePlayer({ src, cluster }, attributes = {}) {
  cluster.publish(STREAM, { sinceMs: 60_000, isRecorded: true });
  return place(new HeadwaterPlayer(), { src, autoplay: '', muted: '', ...attributes });
}

/** Without a microphone, since the level meter needs Web Audio. */
const placePublisher = ({ src }) => place(new HeadwaterPublisher(), { src, microphone: 'none' });

const textsOf = (element, role) => element.withRole(role).flatMap(({ visibleTexts }) => visibleTexts);

/** Waits for the error event `code`, and checks that its message is on the screen, where it is announced. */
async function assertShown({ clock }, element, code, words) {
  const find = () => element.errors.find((error) => error.code === code);
  const error = await clock.until(`the error ${code}`, find, 30_000);
  assert.match(error.message, words);
  const texts = textsOf(element, element instanceof HeadwaterPlayer ? 'status' : 'alert');
  assert.ok(texts.includes(error.message), `it shows ${JSON.stringify(texts)}`);
  return error;
}

test('a player explains a name that is not valid', async (t) => {
  const world = newWorld(t);
  const player = placePlayer(world, { src: `${world.nodes[0].url}/not a name` });
  await assertShown(world, player, 'bad-address', /no stream at this address/);
});

test('a player explains a server that is no node', async (t) => {
  const world = newWorld(t);
  world.network.hosts.set(PAGE, { answer: () => new Response('Not found', { status: 404 }) });
  await assertShown(
    world,
    placePlayer(world, { src: `${PAGE}/${STREAM}` }),
    'bad-address',
    /no stream at this address/,
  );
});

test('a player explains a node that is down', async (t) => {
  const world = newWorld(t);
  world.nodes[0].kill();
  await assertShown(world, placePlayer(world), 'unreachable', /cannot be reached/);
});

test('a player tells of a wrong clock, and measures its latency by the node’s', async (t) => {
  const world = newWorld(t);
  world.cluster.clockAheadMs = -3_600_000;
  const player = placePlayer(world, { protocol: 'http' });
  const latencies = [];
  player.addEventListener('latency', ({ detail }) => latencies.push(detail.latency));
  await assertShown(world, player, 'wrong-clock', /clock is wrong/);
  const latency = await world.clock.until('it knows its latency', () => latencies[0]);
  assert.ok(latency > 0 && latency < 3000, `${latency} ms`);
});

test('a player tells of a proxy that holds data back', async (t) => {
  const world = newWorld(t);
  world.network.latencyMs = 900;
  await assertShown(world, placePlayer(world, { protocol: 'http' }), 'slow-connection', /connection is slow/);
});

test('a player explains that the page gets no token', async (t) => {
  const world = newWorld(t);
  const player = placePlayer(world);
  player.token = () => Promise.reject(new Error('the shop is down'));
  await assertShown(world, player, 'no-token', /This page cannot confirm your access/);
});

for (const status of [403, 503]) {
  test(`a player tells that its past is refused with ${status}`, async (t) => {
    const world = newWorld(t);
    const player = placePlayer(world);
    await world.clock.until('it plays', () => player.state === 'playing');
    world.network.intercept(/\/vod\//, () => new Response(null, { status }));
    player.seek(Date.now() - 10_000);
    await assertShown(world, player, 'no-rewind', /^This stream cannot be rewound now\.$/);
  });
}

test('a publisher explains a busy device, and then a missing one', async (t) => {
  const world = newWorld(t);
  const publisher = placePublisher(world);
  world.mediaDevices.devices['camera-1'].isBusy = true;
  publisher.start();
  await assertShown(world, publisher, 'device-busy', /Close the other program/);
  world.mediaDevices.unplug('camera-1', 'camera-2');
  publisher.start();
  await assertShown(world, publisher, 'device-missing', /was not found/);
});

test('a second publisher is told of the first', async (t) => {
  const world = newWorld(t);
  await world.clock.settle(placePublisher(world).start());
  const second = placePublisher(world);
  second.start();
  const { fatal } = await assertShown(world, second, 'stream-busy', /Another publisher/);
  assert.ok(fatal);
});

test('a publisher explains an overloaded CPU while it lasts', async (t) => {
  const world = newWorld(t);
  const publisher = placePublisher(world);
  world.webrtc.qualityLimitationReason = 'cpu';
  publisher.start();
  await assertShown(world, publisher, 'cpu-overloaded', /Close other programs/);
  world.webrtc.qualityLimitationReason = 'none';
  await world.clock.until('the message is gone', () => textsOf(publisher, 'alert').length === 0);
});

test('a publisher explains sessions that fail at once', async (t) => {
  const world = newWorld(t);
  const publisher = placePublisher(world);
  world.webrtc.failsAtOnce = true;
  publisher.start();
  await assertShown(world, publisher, 'media-unreachable', /no media gets through/);
});

test('a publisher shows that it is reconnecting while no origin answers', async (t) => {
  const world = newWorld(t);
  const publisher = placePublisher(world);
  await world.clock.settle(publisher.start());
  await world.clock.pass(1000);
  assert.deepEqual(textsOf(publisher, 'status'), ['Live']);
  world.network.intercept(/./, refuseConnection);
  world.network.carriesWebRtc = false;
  await world.clock.pass(2000);
  assert.deepEqual(textsOf(publisher, 'status'), ['Reconnecting']);
});
