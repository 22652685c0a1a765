// The player in a stream's past and in recordings, its languages, and what else viewers take for granted.
// `tests/run long rewind` goes back ten minutes.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { choose } from '../lib/controls.mjs';
import { moreFrames, openCustomer, propertiesOf } from '../lib/customer.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { secondsOr } from '../lib/options.mjs';
import { SIZES, checkScreen } from '../lib/screens.mjs';
import { download, downloadText, ffmpeg, scratchFolder, send } from '../lib/services.mjs';
import { call, player, playsAt, playsLive, publishLanguages, speaks, untilRecorded } from '../lib/timeshift.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { until } from '../lib/wait.mjs';

const BACK_S = secondsOr(30);
const token = sign({ play: ['**'] });

const fixture = useFixture('rewind', {
  fullScale: true,
  env: { ...KEYS, HEADWATER_RECORD: `[{streams="**",to="${scratchFolder()}"}]` },
});

const publish = (stream) => fixture.keep(publishLanguages(fixture.node, stream));
const recorded = (stream, seconds) => untilRecorded(fixture.node, stream, seconds);

const watch = (t, name, path, attributes = 'autoplay muted', options = {}) =>
  openCustomer(
    t,
    fixture,
    `rewind-${name}`,
    `<headwater-player id="player" src="${fixture.node.url}${path}" token="${token}" ${attributes}></headwater-player>`,
    options,
  );

const errorsOf = (page) =>
  page.evaluate(() => window.seen.events.filter(({ type }) => type === 'error').map(({ code }) => code));

async function tabTo(page, label) {
  const focused = () =>
    page
      .locator('#player')
      .evaluate(({ shadowRoot: { activeElement } }) => activeElement?.ariaLabel ?? activeElement?.textContent);
  for (let presses = 0; presses < 30 && (await focused()) !== label; presses += 1) await page.keyboard.press('Tab');
  assert.equal(await focused(), label);
}

test('a player that waits shows the thumbnail, and takes a page’s texts and colours', async (t) => {
  publish('match');
  await recorded('match', 2);
  const page = await watch(
    t,
    'poster',
    '/match',
    'muted style="--headwater-accent: rgb(255, 200, 0)" media-title="The final"',
  );
  const poster = await until('it has a poster', () => page.locator('video').getAttribute('poster'));
  assert.equal((await fetch(poster)).headers.get('content-type'), 'image/jpeg');
  const fresh = sign({ play: ['match'] });
  await page.locator('#player').evaluate((element, given) => void (element.token = async () => given), fresh);
  await until('a token function is asked for it', async () =>
    (await page.locator('video').getAttribute('poster')).includes(fresh),
  );
  await page.locator('#player').evaluate((element) => (element.texts = { start: 'Abspielen', paused: 'Angehalten' }));
  const start = page.getByRole('button', { name: 'Abspielen' });
  assert.match(await start.evaluate((button) => getComputedStyle(button).boxShadow), /rgb\(255, 200, 0\)/);
  await checkScreen(page, 'poster');
  await start.click();
  await playsLive(page, 'webrtc');
  const session = () =>
    page.evaluate(() => [navigator.mediaSession.metadata?.title, navigator.mediaSession.playbackState]);
  assert.deepEqual(await session(), ['The final', 'playing']);
  await page.getByRole('button', { name: 'Picture in picture', exact: true }).click();
  await page.getByRole('button', { name: 'Leave picture in picture' }).waitFor();
  await page.keyboard.press('k');
  await page.getByText('Angehalten').waitFor();
  await page.locator('#player').evaluate((element) => element.remove());
  assert.deepEqual(await session(), [undefined, 'none']);
});

test('each protocol plays the chosen language', async (t) => {
  for (const protocol of ['webrtc', 'http']) {
    const page = await watch(t, protocol, '/match', `autoplay muted protocol="${protocol}" language="de-CH"`);
    await playsLive(page, protocol);
    await speaks(page, 'de');
    await choose(page, 'Audio language', 'English');
    await speaks(page, 'en');
    await page.context().close();
  }
});

test('a recording plays over a pause to its end, seeks, and plays again', async (t) => {
  const encoder = publish('talk');
  await recorded('talk', 4);
  await send(fixture.node, 'POST', '/api/v1/streams/talk/-/record/pause');
  await sleep(5000);
  await send(fixture.node, 'POST', '/api/v1/streams/talk/-/record');
  const { id, playlist, start } = await recorded('talk', 12);
  const page = await watch(t, 'recording', playlist);
  const first = Date.parse(start);
  const { seekable } = await playsAt(page, first);
  await player(page, 'plays what was recorded after its start', ({ mediaTime }) => mediaTime > seekable.end + 500);
  await send(fixture.node, 'DELETE', '/api/v1/streams/talk/-/record');
  await encoder.kill();
  assert.equal((await player(page, 'has ended', ({ state }) => state === 'ended')).stats.reconnects, 0);
  await page.getByRole('button', { name: 'Play again' }).click();
  await playsAt(page, first);

  await call(page, 'pause');
  await call(page, 'seek', new Date(first + 3000).toISOString());
  await player(
    page,
    'shows that frame',
    ({ state, mediaTime }) => state === 'paused' && Math.abs(mediaTime - first - 3000) < 150,
  );
  await choose(page, 'Audio language', 'Deutsch');
  await sleep(1000);
  assert.equal((await propertiesOf(page, 'player', 'state')).state, 'paused');
  await checkScreen(page, 'recording');
  await page.setViewportSize(SIZES.desk);
  await call(page, 'play');
  await playsAt(page, first + 3000);
  await speaks(page, 'de');

  await page.getByLabel('Volume').click();
  await page.keyboard.press(' ');
  const listed = await downloadText(`${fixture.node.url}/vod/talk/-/video.m3u8?recording=${id}&token=${token}`);
  const resumedAt = Date.parse(/DISCONTINUITY\n[^]*?DATE-TIME:(.*)/.exec(listed)[1]);
  const shows = (what, isWanted) =>
    player(page, what, ({ state, mediaTime }) => state === 'paused' && isWanted(mediaTime));
  await call(page, 'seek', resumedAt + 500);
  await shows('is just past the gap', (time) => Math.abs(time - resumedAt - 500) < 150);
  await call(page, 'seek', resumedAt - 1000);
  await shows('has stepped back across it', (time) => time < resumedAt - 2000);

  await page.locator('#player').evaluate((element) => {
    element.removeAttribute('autoplay');
    element.src += '?again';
  });
  assert.equal((await propertiesOf(page, 'player', 'state')).state, 'idle', 'a new src does not end a pause');
});

test('a clip plays from its first frame to its last, past a missing segment', async (t) => {
  const { from, path } = await clipOfMatch();
  const page = await watch(t, 'clip', path, 'muted preload="none"');
  let segments = 0;
  await page.route(/video.*\.m4s/, (route) =>
    (segments += 1) === 2
      ? route.fulfill({ status: 404, headers: { 'access-control-allow-origin': '*' } })
      : route.continue(),
  );
  // A busy page is not told of every frame, so the video stands still until the player has seen the first.
  await page.locator('#player').evaluate((element) => {
    const note = () => {
      window.first = element.mediaTime;
      element.video.playbackRate = 1;
    };
    element.video.defaultPlaybackRate = 0;
    element.video.requestVideoFrameCallback(() => setTimeout(note));
  });
  await call(page, 'play');
  const { seekable, stats } = await player(page, 'has ended', ({ state }) => state === 'ended');
  for (const error of [
    (await page.evaluate(() => window.first)) - from,
    seekable.start - from,
    seekable.end - from - 6000,
  ])
    assert.ok(Math.abs(error) < 200, `${error} ms off`);
  assert.deepEqual([segments > 2, stats.reconnects], [true, 0]);

  const missing = await watch(t, 'missing', '/vod/match/20200101T000000.000Z/index.m3u8');
  await missing.getByText('This recording is not available.').waitFor();
  const idle = await watch(t, 'missing-idle', '/vod/match/20200101T000000.000Z/index.m3u8', '');
  await idle.getByText('This recording is not available.', { exact: true }).waitFor();
  assert.deepEqual(await errorsOf(idle), ['no-recording']);
});

/** Six seconds of `match`, from within a segment. */
async function clipOfMatch() {
  const from = Date.parse((await recorded('match', 14)).start) + 3000;
  const query = new URLSearchParams({ from: new Date(from).toISOString(), to: new Date(from + 6000).toISOString() });
  return { from, path: `/vod/match/clip.m3u8?${query}` };
}

test('a clip that comes into view shows its first frame, its length and its languages', async (t) => {
  const { from, path } = await clipOfMatch();
  const page = await watch(t, 'preload', path, 'muted style="margin-top: 200vh"');
  const fetched = (text) =>
    page.evaluate((part) => performance.getEntries().filter(({ name }) => name.includes(part)).length, text);
  await sleep(500);
  assert.equal(await fetched('/vod/'), 0);
  await page.locator('#player').evaluate((element) => element.removeAttribute('style'));
  await page.getByText('0:00 / 0:06').waitFor();
  const poster = await until('it has a poster', () => page.locator('video').getAttribute('poster'));
  assert.deepEqual([await fetched('.m4s'), (await propertiesOf(page, 'player', 'state')).state], [1, 'idle']);

  const folder = scratchFolder();
  fs.writeFileSync(`${folder}/poster.jpg`, await download(poster));
  // The 15 frames around the clip's start, which lies between two of them.
  const [before, after] = [from - 500, from + 500].map((time) => new Date(time).toISOString());
  const around = await download(`${fixture.node.url}/vod/match/clip.mp4?from=${before}&to=${after}&token=${token}`);
  fs.writeFileSync(`${folder}/clip.mp4`, around);
  const compared = ffmpeg(`-i ${folder}/clip.mp4 -i ${folder}/poster.jpg -an -lavfi psnr=stats_file=- -f null -`);
  const likeness = [...compared.matchAll(/psnr_y:(\S+)/g)].map(([, decibels]) => Number(decibels));
  const closest = likeness.indexOf(Math.max(...likeness));
  assert.ok(Math.abs(closest - 7.5) < 2, `ffmpeg finds it most like the frames in the middle: ${likeness}`);
  await checkScreen(page, 'preloaded');

  await choose(page, 'Audio language', 'Deutsch');
  await call(page, 'seek', from + 1000);
  await page.getByRole('button', { name: 'Start playing' }).click();
  await playsAt(page, from + 1000);
});

test('a clip that is not preloaded still plays, and takes no session from the live player', async (t) => {
  const { from, path } = await clipOfMatch();
  const single = sign({ play: ['match'], sub: 'ann', max_sessions: 1 });
  const tags = `<headwater-player id="live" src="${fixture.node.url}/match" token="${single}" protocol="http" autoplay muted>
    </headwater-player><headwater-player id="player" token="${single}" muted></headwater-player>`;
  const page = await openCustomer(t, fixture, 'rewind-single', tags);
  await moreFrames(page, 'live');
  const set = (properties) =>
    page.locator('#player').evaluate((one, given) => void Object.assign(one, given), properties);
  const [refusal] = await Promise.all([page.waitForResponse(/clip\.m3u8/), set({ src: fixture.node.url + path })]);
  assert.equal(refusal.status(), 409);
  await moreFrames(page, 'live');
  assert.equal((await propertiesOf(page, 'live', 'stats')).stats.reconnects, 0);

  await page.route(/vod.*\.m4s/, (route) => route.abort(), { times: 1 });
  await Promise.all([page.waitForEvent('requestfailed', (request) => request.url().includes('/vod/')), set({ token })]);
  await page.getByText('0:00 / 0:06').waitFor();
  await call(page, 'play');
  await playsAt(page, from);
  assert.deepEqual(page.failures, []);
});

test('by keyboard alone, a viewer goes back, changes the language and returns to live', async (t) => {
  await recorded('match', BACK_S + 5);
  const page = await watch(t, 'keys', '/match');
  await playsLive(page, 'webrtc');
  await tabTo(page, 'Time');
  const presses = BACK_S % 60 === 0 ? Array(BACK_S / 60).fill('PageDown') : Array(BACK_S / 10).fill('ArrowLeft');
  const wanted = Date.now() - BACK_S * 1000;
  for (const key of presses) await page.keyboard.press(key);
  await playsAt(page, wanted);
  assert.match(
    await page.getByRole('slider', { name: 'Time' }).getAttribute('aria-valuetext'),
    /^\d+ (second|minute)s.* behind live$/,
  );
  await speaks(page, 'en');

  await tabTo(page, 'Audio language');
  for (const key of ['Enter', 'ArrowDown', 'Escape', 'Enter', 'ArrowDown', 'Enter']) await page.keyboard.press(key);
  await speaks(page, 'de');
  const { mediaTime, live } = await propertiesOf(page, 'player', 'mediaTime', 'live');
  assert.ok(!live && Date.now() - mediaTime > (BACK_S - 2) * 1000, 'it has kept its place');
  await checkScreen(page, 'rewound');

  await tabTo(page, 'Back to live');
  await page.keyboard.press('Enter');
  await playsLive(page, 'webrtc');
  await speaks(page, 'de');
  await page.keyboard.press('j');
  await player(page, 'has kept the focus', (now) => !now.live && now.state === 'playing');
  await page.keyboard.press('End');
  assert.equal((await playsLive(page, 'webrtc')).stats.reconnects, 0);
});

test('a viewer keeps the place through a restart of the node, and the past after the stream’s end', async (t) => {
  const page = await watch(t, 'restart', '/match');
  const { seekable } = await player(page, 'has a past', (now) => now.state === 'playing' && now.seekable);
  await call(page, 'seek', seekable.start + 2000);
  await playsAt(page, seekable.start + 2000);
  const atLive = await watch(t, 'restart-live', '/match', 'autoplay muted protocol="http"');
  await playsLive(atLive, 'http');
  await fixture.node.program.kill();
  await atLive.getByText('The server cannot be reached').waitFor();
  await page.getByText('The server cannot be reached').waitFor();
  const { mediaTime } = await propertiesOf(page, 'player', 'mediaTime');
  assert.ok(mediaTime > seekable.start + 3000, 'it has played from its buffer');
  await fixture.node.restart();
  // Its publisher might come back.
  await Promise.all([playsAt(page, mediaTime), atLive.getByText('The stream is interrupted').waitFor()]);

  await call(page, 'goLive');
  await player(page, 'has left the past', ({ live, state }) => live && state !== 'playing');
  await call(page, 'seek', seekable.start + 2000);
  await playsAt(page, seekable.start + 2000);
  await player(atLive, 'gives up on the publisher', ({ state }) => state === 'ended');
});

test('the recordings page plays an operator’s recording with the library', async (t) => {
  const page = await fixture.open('page', '/recordings');
  t.after(() => page.context().close());
  await page.getByRole('button', { name: 'Play' }).first().click();
  await until('it plays', () => page.locator('headwater-player').evaluate(({ state }) => state === 'playing'));
  await checkScreen(page, 'recordings');
});
