// A viewer by HTTP falls behind the parts that the playlist lists, or is too far away for parts, and returns to the
// live edge.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { assertNoReconnect, open, read, reconnectCounts, waitForAudio, waitForFrames } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { viewerLink } from '../lib/longlink.mjs';
import { until } from '../lib/wait.mjs';

const HALT_MS = 9000;
/** Part by part, a player on a satellite link would have skipped ahead by then. */
const UNBROKEN_SECONDS = 12;
// No segment expires, which would move the player on too.
const fixture = useFixture('behind', { env: { HEADWATER_HLS__SEGMENTS: '60' } });

test('a page that stood still skips ahead, on a link whose round trip is longer than a part', async (t) => {
  fixture.keep(publishRtmp('behind-encoder', fixture.node, 'show'));
  await fixture.node.live('show');
  const link = await viewerLink(fixture.node, { delayMs: 150 });
  t.after(() => link.stop());
  const page = await open(fixture.browser, 'behind', `${link.url}/play/show?protocol=http`);
  await waitForFrames(page, 'hls', { frames: 60 });
  const connected = await reconnectCounts(page);

  const devtools = await page.context().newCDPSession(page);
  await devtools.send('Debugger.enable');
  await devtools.send('Debugger.pause');
  await sleep(HALT_MS);
  await devtools.send('Debugger.disable');

  await until('it has made up for most of the halt', async () => {
    const behindMs = await page.evaluate(() => Date.now() - window.playerOf('hls').element.mediaTime);
    assert.ok(behindMs < HALT_MS / 2, JSON.stringify(await read(page, 'hls')));
    return true;
  });
  await waitForFrames(page, 'hls');
  await waitForAudio(page, 'hls');
  await assertNoReconnect(page, 'hls', connected);
  assert.deepEqual(page.failures, []);
});

test('on a link too long for parts it loads whole segments, and parts again once the link is short', async (t) => {
  fixture.keep(publishRtmp('satellite-encoder', fixture.node, 'satellite'));
  await fixture.node.live('satellite');
  const settings = { delayMs: 350 };
  const link = await viewerLink(fixture.node, settings);
  t.after(() => link.stop());
  const page = await open(fixture.browser, 'satellite', `${link.url}/play/satellite?protocol=http`);
  t.after(() => page.context().close());
  const media = [];
  page.on('request', (request) => media.push(...(/[\d.]+\.m4s/.exec(request.url()) ?? [])));
  const isPart = (name) => name.split('.').length === 3;
  await page.evaluate(() => {
    window.states = [];
    window.playerOf('hls').player.addEventListener('state', ({ detail }) => window.states.push(detail.state));
  });
  const buffered = () =>
    page.evaluate(() => {
      const { buffered: ranges } = window.playerOf('hls').video;
      return { ranges: ranges.length, seconds: ranges.length > 0 ? ranges.end(0) - ranges.start(0) : 0 };
    });

  await until('the video is loaded without a hole', async () => (await buffered()).seconds >= UNBROKEN_SECONDS, 40_000);
  assert.deepEqual(media.filter(isPart), []);
  await waitForFrames(page, 'hls');

  settings.delayMs = 0;
  await until('it loads parts', () => media.filter(isPart).length > 20);
  await waitForFrames(page, 'hls');
  await waitForAudio(page, 'hls');
  assert.equal((await buffered()).ranges, 1);
  assert.ok(!(await page.evaluate(() => window.states)).includes('away'), 'the publisher is not blamed');
  assert.equal((await read(page, 'hls')).reconnects, 0);
  assert.deepEqual(page.failures, []);
});

test("the wait for a segment's end survives a failed request and a lost publisher", async (t) => {
  const encoder = fixture.keep(publishRtmp('lost-encoder', fixture.node, 'lost'));
  await fixture.node.live('lost');
  const link = await viewerLink(fixture.node, { delayMs: 350 });
  t.after(() => link.stop());
  const page = await open(fixture.browser, 'lost', `${link.url}/play/lost?protocol=http`);
  t.after(() => page.context().close());
  await waitForFrames(page, 'hls');

  const faults = [(route) => route.abort(), (route) => route.fulfill({ status: 503 })];
  await page.route(/_HLS_part=0$/, (route) => (faults.shift() ?? (() => route.continue()))(route));
  await until('both faults have struck', () => faults.length === 0);
  // More than the player had buffered.
  await waitForFrames(page, 'hls', { frames: 150 });
  assert.equal((await read(page, 'hls')).reconnects, 0);

  await encoder.kill();
  await until('it tells of the interruption', async () => ['away', 'ended'].includes((await read(page, 'hls')).phase));
  fixture.keep(publishRtmp('returned-encoder', fixture.node, 'lost'));
  await waitForFrames(page, 'hls', { frames: 60 });
  await waitForAudio(page, 'hls');
  assert.deepEqual(page.failures, []);
});
