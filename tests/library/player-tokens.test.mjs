// How players and rooms get fresh tokens, and what they do when a token or a pass is refused.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Room } from '../../origin/web/sdk/room.js';
import { sign } from './fakes/access.mjs';
import { passExpired, webhookFailed } from './fakes/problems.mjs';
import { Viewer } from './fakes/viewer.mjs';
import { STREAM, newWorld, record } from './fakes/world.mjs';

const TOKEN_S = 4;
const PROTOCOLS = ['webrtc', 'http'];

const annsToken = (seconds = TOKEN_S) => sign({ play: [STREAM], sub: 'ann' }, seconds);

function protectedWorld(t) {
  const world = newWorld(t, { needsTokens: true });
  world.cluster.publish(STREAM);
  return world;
}

/** A page's token function, which counts its calls and fails while its shop is down. */
function newShop(makeToken = annsToken) {
  const shop = {
    isDown: false,
    asked: 0,
    async token() {
      shop.asked += 1;
      if (shop.isDown) throw new Error('the shop is down');
      return makeToken();
    },
  };
  return shop;
}

function joinRoom(t, { src }, token) {
  const room = new Room({ src, token });
  t.after(() => room.close());
  return { room, seen: record(room) };
}

for (const protocol of PROTOCOLS) {
  test(`by ${protocol}, a player stops when its token expires, and starts again with a new one`, async (t) => {
    const world = protectedWorld(t);
    const viewer = new Viewer(world, { protocol, token: annsToken() });
    await viewer.plays();
    await viewer.reaches('failed');
    assert.deepEqual(viewer.seen.errors, ['token-expired']);
    viewer.player.token = annsToken();
    await viewer.plays();
  });

  test(`by ${protocol}, a player tells a missing token from one for another stream`, async (t) => {
    const world = protectedWorld(t);
    const viewers = [null, sign({ play: ['other'] })].map((token) => new Viewer(world, { protocol, token }));
    for (const viewer of viewers) await viewer.reaches('failed');
    const errors = viewers.map(({ seen }) => seen.errors);
    assert.deepEqual(errors, [['token-required'], ['not-allowed']]);
  });

  test(`by ${protocol}, a renewal that fails once is repeated in time`, async (t) => {
    const world = protectedWorld(t);
    const shop = newShop(() => annsToken(8));
    const viewer = new Viewer(world, { protocol, token: shop.token });
    await viewer.plays();
    shop.isDown = true;
    await world.clock.until('a renewal has failed', () => shop.asked === 2);
    shop.isDown = false;
    await world.clock.pass(5000);
    await viewer.plays();
    assert.deepEqual(viewer.seen.states, ['connecting', 'playing']);
  });
}

test('a refused pass is renewed, but only once', async (t) => {
  const world = protectedWorld(t);
  const viewer = new Viewer(world, { protocol: 'http', token: annsToken(3600) });
  const passesRequested = () => world.network.requests(/\/hls\/show\/index\.m3u8/).length;
  await viewer.plays();
  const before = passesRequested();
  world.network.intercept(/\/-\/~/, () => passExpired().toResponse());
  await viewer.reaches('failed');
  assert.match(viewer.player.error.reason, /the pass in this address has expired/);
  assert.equal(passesRequested() - before, 1);
});

test('while the page gets no token, a player and a room say so, and go on afterwards', async (t) => {
  const world = protectedWorld(t);
  const shop = newShop();
  shop.isDown = true;
  const viewer = new Viewer(world, { protocol: 'http', token: shop.token });
  const { room, seen } = joinRoom(t, world, shop.token);
  for (const outage of [1, 2]) {
    shop.isDown = true;
    const haveReported = () => viewer.seen.errors.length === outage && seen.errors.length === outage;
    await world.clock.until('both report the outage', haveReported);
    assert.match(viewer.player.message, /This page cannot confirm your access/);
    shop.isDown = false;
    await viewer.plays();
    await world.clock.until('the room is open', () => room.state === 'open');
  }
  assert.deepEqual([...viewer.seen.errors, ...seen.errors], Array(4).fill('no-token'));
});

test('behind a cache that passes only media, the token’s own expiry counts', async (t) => {
  const world = protectedWorld(t);
  world.network.intercept(/\/-\/status/, () => new Response('', { status: 404 }));
  const shop = newShop();
  const viewer = new Viewer(world, { protocol: 'http', token: shop.token });
  const { seen } = joinRoom(t, world, shop.token);
  await world.clock.until('the player and the room have had four each', () => shop.asked >= 8);
  await viewer.plays();
  assert.equal(viewer.player.stats.reconnects, 0);
  assert.deepEqual(seen.states, ['open']);
});

test('a function whose tokens are refused is asked once by a player and once by a room', async (t) => {
  const world = protectedWorld(t);
  const shop = newShop(() => sign({ play: ['other'] }));
  const { player } = new Viewer(world, { token: shop.token });
  const { room } = joinRoom(t, world, shop.token);
  await world.clock.pass(10_000);
  assert.deepEqual([player.state, room.state, shop.asked], ['failed', 'failed', 2]);
});

test('a room connects again for the token of another subject', async (t) => {
  const world = protectedWorld(t);
  const { room, seen } = joinRoom(t, world, annsToken());
  await world.clock.until('the room is open', () => room.state === 'open');
  room.token = sign({ play: [STREAM], sub: 'bob' });
  await world.clock.until('the room is bob’s', () => room.client.subject === 'bob', 1000);
  assert.deepEqual(seen.states, ['open', 'reconnecting', 'open']);
});

test('a player that the node refuses while its webhook is down keeps trying', async (t) => {
  const world = protectedWorld(t);
  const restoreWebhook = world.network.intercept(/token=/, () => webhookFailed().toResponse());
  const viewer = new Viewer(world, { token: annsToken(3600) });
  await world.clock.pass(10_000);
  assert.deepEqual([viewer.player.state, viewer.seen.errors], ['reconnecting', ['access-unavailable']]);
  restoreWebhook();
  await viewer.plays();
});
