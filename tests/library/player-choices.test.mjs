// What the player does when the viewer, the page or the browser pauses it, seeks, or chooses a language or a quality.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Player } from '../../origin/web/sdk/player.js';
import { Viewer } from './fakes/viewer.mjs';
import { STREAM, newWorld, record } from './fakes/world.mjs';

const isFrameHeld = () => document.body.children.some(({ className }) => className === 'held');

/** A viewer of a live stream of which a minute is recorded. */
async function watch(t, options, status = {}) {
  const world = newWorld(t);
  world.cluster.publish(STREAM, { sinceMs: 60_000, isRecorded: true });
  world.cluster.status = status;
  const viewer = new Viewer(world, options);
  await viewer.plays();
  return { ...world, viewer, player: viewer.player };
}

/** A world in which `src` names a clip of about six seconds. */
function clipWorld(t) {
  const world = newWorld(t);
  world.cluster.publish(STREAM, { sinceMs: 6000, isRecorded: true });
  world.network.intercept(/(video|audio)\.m3u8/, async (_, passOn) => {
    const playlist = await passOn();
    return new Response(`${await playlist.text()}#EXT-X-ENDLIST\n`);
  });
  const range = { start: Date.now() - 6000, end: Date.now() };
  const query = new URLSearchParams({
    from: new Date(range.start).toISOString(),
    to: new Date(range.end).toISOString(),
  });
  return { ...world, range, src: `${world.nodes[0].url}/vod/${STREAM}/clip.m3u8?${query}` };
}

test('a pause of a live stream ends its session and holds the frame, and a stop clears the screen', async (t) => {
  const { clock, nodes, viewer, player } = await watch(t);
  player.pause();
  await clock.pass(1000);
  assert.deepEqual([player.running, player.latency, isFrameHeld(), nodes[0].sessions], [false, null, true, []]);
  player.play();
  await viewer.plays();
  player.stop();
  assert.deepEqual([player.mediaTime, player.stats.protocol, isFrameHeld()], [null, null, false]);
  assert.deepEqual(viewer.seen.states, ['connecting', 'playing', 'paused', 'connecting', 'playing', 'idle']);
});

test('a pause in the past keeps the place, also through a seek, until the viewer returns to live', async (t) => {
  const { clock, viewer, player } = await watch(t);
  player.seek(Date.now() - 20_000);
  await viewer.plays();
  player.pause();
  const wanted = Date.now() - 50_000;
  player.seek(wanted);
  await clock.pass(3000);
  assert.deepEqual([player.state, player.running, viewer.video.paused], ['paused', true, true]);
  assert.ok(Math.abs(player.position - wanted) < 10);
  player.goLive();
  await viewer.plays();
  assert.equal(player.live, true);
});

test('a seek within the buffer keeps the media source, and one that is no time throws', async (t) => {
  const { viewer, player } = await watch(t);
  player.seek(Date.now() - 40_000);
  await viewer.plays();
  const source = viewer.video.src;
  const times = viewer.collect('time');
  const wanted = player.position + 3000;
  player.seek(wanted);
  assert.deepEqual([times[0].position, times[0].live], [wanted, false]);
  await viewer.plays();
  assert.equal(viewer.video.src, source);
  assert.throws(() => player.seek('soon'), TypeError);
});

test('a media key that pauses the video pauses the player', async (t) => {
  const { viewer, player } = await watch(t);
  viewer.video.pause();
  assert.deepEqual([player.state, player.running], ['paused', true]);
  player.play();
  await viewer.plays();
});

test('a page that is left and shown again plays again', async (t) => {
  const { viewer, player } = await watch(t);
  window.dispatchEvent(new Event('pagehide'));
  assert.deepEqual([player.state, player.running], ['paused', false]);
  window.dispatchEvent(new Event('pageshow'));
  await viewer.plays();
});

test('a browser that blocks autoplay with audio plays muted, and one that blocks all is reported', async (t) => {
  const world = newWorld(t);
  world.cluster.publish(STREAM);
  const block = () => Promise.reject(new DOMException('no gesture', 'NotAllowedError'));
  const muted = new Viewer(world);
  t.mock.method(muted.video, 'play', block, { times: 1 });
  const blocked = new Viewer(world);
  t.mock.method(blocked.video, 'play', block);
  await muted.plays();
  assert.deepEqual([muted.video.muted, muted.seen.errors], [true, []]);
  assert.deepEqual([blocked.player.state, blocked.seen.errors], ['paused', ['autoplay-blocked']]);
});

test('another language makes a new session, which is no reconnect; one that the stream lacks does not', async (t) => {
  const { network, viewer, player } = await watch(t, {}, { languages: ['en', 'de'] });
  const events = viewer.collect('language');
  player.language = 'fr';
  assert.equal(player.language, 'en');
  player.language = 'de';
  await viewer.reaches('buffering');
  await viewer.plays();
  assert.deepEqual(events, [{ language: 'de', languages: ['en', 'de'] }]);
  const offered = network.requests(/^POST .*\/whep\//).map(({ url }) => url.searchParams.get('language'));
  assert.deepEqual(offered, [null, 'de']);
  assert.equal(player.stats.reconnects, 0);
});

test('the quality event says why the video is no larger', async (t) => {
  const { viewer, player } = await watch(t, { protocol: 'http' });
  assert.deepEqual([player.quality, player.qualities.length], ['auto', 1]);
  player.qualities = [{ height: 720 }, { height: 360 }];
  player.quality = '480p';
  assert.equal(player.quality, '480p');
  player.quality = 'auto';
  const reasons = viewer.seen.qualities.map(({ reason }) => reason);
  assert.deepEqual(reasons, ['highest', 'chosen', 'connection']);
});

test('a clip ends at its end, and starts again', async (t) => {
  const world = clipWorld(t);
  const viewer = new Viewer(world);
  await viewer.reaches('ended');
  assert.equal(viewer.player.position, world.range.end);
  viewer.player.play();
  assert.equal(viewer.player.position, world.range.start);
});

test('a preload lists a clip once, without playing it', async (t) => {
  const { clock, network, src, range } = clipWorld(t);
  const player = new Player(document.createElement('video'), { src });
  const announced = [];
  player.addEventListener('time', ({ detail }) => announced.push(detail.seekable));
  await clock.settle(Promise.all([player.preload(), player.preload()]));
  assert.deepEqual([player.state, announced], ['idle', [range]]);
  assert.equal(network.requests(/clip\.m3u8/).length, 1);
});

test('a preload that fails is an error, which a new token and another preload overcome', async (t) => {
  const { clock, network, src, range } = clipWorld(t);
  network.intercept(/clip\.m3u8/, () => new Response(null, { status: 404 }), { times: 1 });
  const player = new Player(document.createElement('video'), { src });
  const seen = record(player);
  await clock.settle(player.preload());
  assert.deepEqual([player.state, player.error.fatal, seen.errors], ['idle', true, ['no-recording']]);
  player.token = 'new';
  await clock.settle(player.preload());
  assert.deepEqual([player.error, player.message, player.seekable], [null, '', range]);
});

test('a live stream has a thumbnail, and a bad address has none', async (t) => {
  const { nodes, src } = newWorld(t);
  const thumbnailOf = (options) => new Player(document.createElement('video'), options).thumbnail();
  const expected = `${nodes[0].url}/api/v1/streams/${STREAM}/-/thumbnail.jpg?token=abc`;
  assert.equal(await thumbnailOf({ src, token: () => 'abc' }), expected);
  assert.equal(await thumbnailOf({ src: '' }), null);
});
