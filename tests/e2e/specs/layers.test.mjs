// A browser publishes several layers (simulcast), and a viewer chooses among them.
import assert from 'node:assert/strict';
import path from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { lossyDown } from '../lib/badlink.mjs';
import { read, waitForFrames } from '../lib/browser.mjs';
import { WEBRTC_PORTS } from '../lib/node.mjs';
import { publishPattern, useFixture } from '../lib/fixture.mjs';
import { OUT, until } from '../lib/wait.mjs';

const fixture = useFixture('layers');

// A stall of the browser also counts as a bad link, and the node then waits a while before it switches up again.
const width = (player, wanted, timeoutMs = 90_000) => until(`the video is ${wanted} pixels wide`, async () => {
  const { stats, phase } = await read(player, 'whep');
  assert.equal(phase, 'playing');
  return stats.width === wanted;
}, timeoutMs);

test('a viewer switches layers without reconnecting: by choice, and while its link is bad', async () => {
  const publisher = await publishPattern(fixture, 'layered', { layers: '2', codec: 'VP8' });
  const player = await fixture.open('layered-play', '/play/layered?hls=0');
  await waitForFrames(player, 'whep');
  // The largest layer is the default.
  await width(player, 640);
  await until('both layers are listed', async () => {
    await player.getByRole('heading', { name: 'WebRTC' }).hover();
    await player.mouse.move(0, 0);
    return (await player.getByLabel('Quality').locator('option').count()) === 3;
  });
  const layers = await player.evaluate(() => window.headwater.whep.layers());
  assert.deepEqual(layers.map(({ rid, height }) => [rid, height]), [['video', 360], ['video-180p', 180]]);
  await player.getByLabel('Quality').selectOption('video-180p');
  await width(player, 320);
  await player.getByLabel('Quality').selectOption('');
  await width(player, 640);
  assert.equal((await read(player, 'whep')).reconnects, 0);
  assert.deepEqual(player.failures, []);
  await player.screenshot({ path: path.join(OUT, 'layers.png') });

  const { webrtc } = fixture.node.ports;
  const link = lossyDown(webrtc, webrtc + WEBRTC_PORTS - 1, 25);
  try {
    await width(player, 320);
  } finally {
    link.restore();
  }
  await width(player, 640, 180_000);
  assert.equal((await read(player, 'whep')).reconnects, 0);
  await player.context().close();
  await publisher.context().close();
});

test('a viewer whose link cannot carry video gets only keyframes until the link recovers', async () => {
  const publisher = await publishPattern(fixture, 'thin', { codec: 'VP8' });
  const player = await fixture.open('thin-play', '/play/thin?hls=0');
  await width(player, 640);
  const sent = async () => {
    const { sessions } = await fixture.node.api('/api/v1/sessions');
    return sessions.find(({ role, stream }) => role === 'viewer' && stream === 'thin').frames_out;
  };
  const perSecond = async () => {
    const [before, since] = [await sent(), Date.now()];
    await sleep(2000);
    return ((await sent() - before) * 1000) / (Date.now() - since);
  };
  const usual = await perSecond();
  const { webrtc } = fixture.node.ports;
  const link = lossyDown(webrtc, webrtc + WEBRTC_PORTS - 1, 60);
  try {
    // The count includes audio frames, which continue; video accounts for 30 per second.
    await until('delta frames are dropped', async () => await perSecond() < usual - 20, 60_000);
    const decoded = async () => (await read(player, 'whep')).stats.frames;
    const before = await decoded();
    await until('keyframes are decoded', async () => await decoded() >= before + 3, 60_000);
    await until('the page shows a notice', () => player.getByText('Keyframes only', { exact: true }).isVisible());
    await player.screenshot({ path: path.join(OUT, 'still.png') });
  } finally {
    link.restore();
  }
  await until('all frames are sent again', async () => await perSecond() > usual - 10, 90_000);
  await waitForFrames(player, 'whep');
  await until('the page hides the notice', () => player.getByText('Keyframes only', { exact: true }).isHidden());
  assert.equal((await read(player, 'whep')).reconnects, 0);
  await player.context().close();
  await publisher.context().close();
});
