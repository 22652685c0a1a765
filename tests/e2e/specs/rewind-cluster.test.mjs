// Languages and the past at relays, through a failover, with encryption, and after a stream's end.
import assert from 'node:assert/strict';
import { before, test } from 'node:test';
import { choose } from '../lib/controls.mjs';
import { moreFrames, openCustomer, untilElement } from '../lib/customer.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { startNode } from '../lib/node.mjs';
import { scratchFolder } from '../lib/services.mjs';
import { call, player, playsAt, playsLive, publishLanguages, speaks, untilRecorded } from '../lib/timeshift.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { until } from '../lib/wait.mjs';

const RECORD = { HEADWATER_RECORD: `[{streams="**",to="${scratchFolder()}"}]` };
const token = sign({ play: ['**'] });
const fixture = useFixture('rewind-cluster', {
  env: { ...KEYS, ...RECORD, HEADWATER_DRM: '[{streams="locked",rotate="5s"}]' },
});
let encoder;
before(async () => {
  await until('the origin runs', () => fixture.node, 60_000);
  [encoder] = ['match', 'locked'].map((stream) => fixture.keep(publishLanguages(fixture.node, stream)));
  await untilRecorded(fixture.node, 'match', 2);
});

async function startRelay(t, name, env = {}) {
  const options = { join: fixture.node, relay: true, args: ['--name', name], env: { ...RECORD, ...env } };
  const relay = await startNode(`rewind-cluster-${name}`, options);
  t.after(() => relay.kill());
  return relay;
}

function watch(t, name, src, attributes = 'autoplay') {
  const tag = `<headwater-player id="player" src="${src}" token="${token}" muted ${attributes}></headwater-player>`;
  return openCustomer(t, fixture, `rewind-cluster-${name}`, tag);
}

test('a language that a node cannot convert is refused by WHEP, and plays by HTTP', async (t) => {
  const relay = await startRelay(t, 'full', { HEADWATER_LIMITS__AUDIO_BRIDGES: '0' });
  const page = await watch(t, 'full', `${relay.url}/match`);
  await playsLive(page, 'webrtc');
  const [refusal] = await Promise.all([
    page.waitForResponse((response) => response.url().includes('language=de')),
    choose(page, 'Audio language', 'Deutsch'),
  ]);
  assert.equal(refusal.status(), 422);
  assert.match((await refusal.json()).detail, /cannot be converted to Opus/);
  await playsLive(page, 'http');
  await speaks(page, 'de');
});

test('a relay plays a further language by WebRTC, and its loss costs neither the place nor the language', async (t) => {
  const relay = await startRelay(t, 'lost');
  const page = await watch(t, 'lost', `${relay.url}/match`, 'autoplay language="de"');
  assert.equal((await playsLive(page, 'webrtc')).stats.node, 'lost');
  await speaks(page, 'de');
  const start = Date.parse((await untilRecorded(fixture.node, 'match', 8)).start);
  await call(page, 'seek', start);
  await playsAt(page, start);
  await relay.program.kill();
  const bufferedTo = await page
    .locator('#player')
    .evaluate(({ mediaTime, video }) => mediaTime + 1000 * (video.buffered.end(0) - video.currentTime));
  const { live, stats } = await playsAt(page, bufferedTo + 1500);
  assert.deepEqual([live, stats.reconnects, stats.node === 'lost'], [false, 0, false]);
  await speaks(page, 'de');
  await call(page, 'goLive');
  await playsLive(page, 'webrtc');
  await speaks(page, 'de');
  assert.deepEqual(page.failures, []);
});

test('an encrypted stream rewinds to keys that have been rotated, and returns to live', async (t) => {
  const start = Date.parse((await untilRecorded(fixture.node, 'locked', 16)).start);
  const page = await watch(t, 'locked', `${fixture.node.url}/locked`);
  await playsLive(page, 'http');
  const keys = new Set();
  page.on('request', (request) => {
    if (request.url().includes('/drm/clearkey')) keys.add(request.postDataJSON().kids[0]);
  });
  await call(page, 'seek', start);
  await playsAt(page, start);
  await playsAt(page, start + 7000);
  assert.ok(keys.size > 1);
  await call(page, 'goLive');
  assert.equal((await playsLive(page, 'http')).stats.reconnects, 0);
  await moreFrames(page, 'player');
  assert.deepEqual(page.failures, []);
});

test('an encrypted recording shows its length, and gets no licence before it plays', async (t) => {
  const { playlist, start } = await untilRecorded(fixture.node, 'locked', 4);
  const page = await watch(t, 'preload', fixture.node.url + playlist, '');
  await player(page, 'has a length', ({ seekable }) => seekable);
  assert.equal(await page.locator('#player').evaluate((element) => element.player.thumbnail()), null);
  assert.equal(await page.evaluate(() => performance.getEntries().some(({ name }) => name.includes('/drm/'))), false);
  await call(page, 'play');
  await playsAt(page, Date.parse(start));
});

test('the time bar ends with the stream, and grows again when that returns', async (t) => {
  const start = Date.parse((await untilRecorded(fixture.node, 'match', 14)).start);
  const pages = [];
  for (const name of ['at-live', 'rewound']) pages.push(await watch(t, name, `${fixture.node.url}/match`));
  for (const page of pages) await playsLive(page, 'webrtc');
  const [atLive, rewound] = pages;
  await call(rewound, 'seek', start);
  await playsAt(rewound, start);
  await call(rewound, 'pause');
  await encoder.kill();
  const { mediaTime: last } = await player(atLive, 'has ended', ({ state }) => state === 'ended');
  const allEnd = (what, isWanted) =>
    Promise.all(pages.map((page) => untilElement(page, 'player', what, ({ seekable }) => isWanted(seekable.end))));
  await allEnd('ends at the last frame', (end) => Math.abs(end - last) < 2500);
  await atLive.getByRole('slider', { name: 'Time' }).press('ArrowLeft');
  await playsAt(atLive, last - 10_000);
  await call(atLive, 'goLive');

  fixture.keep(publishLanguages(fixture.node, 'match'));
  const { mediaTime: again } = await playsLive(atLive, 'webrtc');
  await allEnd('follows live again', (end) => end > again + 8000);
  await call(rewound, 'seek', again + 1000);
  await call(rewound, 'play');
  assert.equal((await playsAt(rewound, again + 1000)).live, false);
});
