// The player's paywall, its ads and its slate.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { timeRanges } from './fakes/media-source.mjs';
import { Viewer } from './fakes/viewer.mjs';
import { STREAM, newWorld } from './fakes/world.mjs';

const OFFER = { reason: 'A ticket costs 5 €.', url: 'https://shop.example/pay' };
const BREAKS = /\/-\/breaks/;

function liveWorld(t, status) {
  const world = newWorld(t);
  world.cluster.publish(STREAM);
  world.cluster.status = status;
  return world;
}

for (const protocol of ['webrtc', 'http']) {
  test(`by ${protocol}, a preview ends with the offer, and the stream goes on after the payment`, async (t) => {
    const world = liveWorld(t, { preview: { ...OFFER, left_ms: 3000 } });
    const viewer = new Viewer(world, { protocol });
    await viewer.reaches('locked', 4000);
    const { message, error } = viewer.player;
    assert.deepEqual([message, error.url, error.fatal], [OFFER.reason, OFFER.url, false]);
    const framesShown = viewer.video.frameTimes.length;
    await world.clock.pass(10_000);
    assert.equal(viewer.video.frameTimes.length, framesShown);

    world.cluster.status = {};
    await viewer.plays({ withinMs: 3000 });
    assert.deepEqual(viewer.seen.states, ['connecting', 'playing', 'locked', 'connecting', 'playing']);
    assert.deepEqual(viewer.seen.errors, ['payment-required']);
    assert.equal(viewer.player.stats.reconnects, 0);
  });
}

test('a refusal with an offer locks the player, which asks no more once it is stopped', async (t) => {
  const world = liveWorld(t, {});
  world.network.intercept(/./, () => Response.json({ type: 'not-allowed', offer: OFFER }, { status: 403 }));
  const viewer = new Viewer(world);
  await viewer.reaches('locked');
  viewer.player.stop();
  const requestsMade = world.network.requests(/./).length;
  await world.clock.pass(10_000);
  assert.deepEqual(viewer.seen.states, ['connecting', 'locked', 'idle']);
  assert.equal(world.network.requests(/./).length, requestsMade);
});

/** A viewer who is shown an ad. */
async function watchAd(t) {
  const world = liveWorld(t, { has_ads: true });
  const trackers = [['click', 'https://ads.example/click']];
  const ad = { duration_ms: 5000, mp4: 'https://ads.example/ad.mp4', link: 'https://brand.example', trackers };
  const timeIn = (milliseconds) => new Date(Date.now() + milliseconds).toISOString();
  const breaks = [{ id: 'first', start: timeIn(2000), end: timeIn(7000), ads: [ad] }];
  world.network.intercept(BREAKS, () => Response.json({ version: '1', breaks }));
  const created = t.mock.method(document, 'createElement').mock;
  const viewer = new Viewer(world);
  const events = viewer.collect('ad');
  const findAdVideo = () => created.calls.find(({ result }) => result.src === ad.mp4)?.result;
  const adVideo = await world.clock.until('the ad is being loaded', findAdVideo);
  Object.assign(adVideo, { readyState: adVideo.HAVE_FUTURE_DATA, played: timeRanges([]) });
  await world.clock.until('the ad is on screen', () => viewer.player.ad);
  return { ...world, viewer, adVideo, eventNames: () => events.map(({ event }) => event) };
}

test('an ad plays over the muted stream, reports a click, and ends with its break', async (t) => {
  const { clock, network, viewer, adVideo, eventNames } = await watchAd(t);
  assert.equal(viewer.player.ad.video, adVideo);
  assert.deepEqual([viewer.video.muted, adVideo.muted], [true, false]);
  viewer.player.reportAdClick();
  assert.equal(network.requests(/ads\.example\/click/).length, 1);
  await clock.until('the ad is over', () => !viewer.player.ad);
  assert.deepEqual(eventNames(), ['begin', 'click', 'end']);
  assert.equal(viewer.video.muted, false);
});

test('a pause ends the ad and the requests for breaks, which begin again with the next start', async (t) => {
  const { clock, network, viewer, eventNames } = await watchAd(t);
  viewer.player.pause();
  assert.deepEqual([viewer.player.ad, eventNames()], [null, ['begin', 'end']]);
  const requestsMade = network.requests(BREAKS).length;
  await clock.pass(5000);
  assert.equal(network.requests(BREAKS).length, requestsMade);
  viewer.player.play();
  await clock.until('it asks for breaks again', () => network.requests(BREAKS).length > requestsMade);
});

test('the slate is shown only while the stream is not live', async (t) => {
  const world = newWorld(t);
  const slate = 'https://shop.example/slate.mp4';
  world.cluster.status = { slate };
  const isShown = () => document.body.children.some(({ src }) => src === slate);
  const viewer = new Viewer(world);
  await world.clock.until('the slate is shown', isShown);
  world.cluster.publish(STREAM);
  await viewer.plays();
  assert.ok(!isShown());
});
