// A browser publishes several layers (simulcast), and a viewer chooses among them, or its link does.
import assert from 'node:assert/strict';
import path from 'node:path';
import { test } from 'node:test';
import { assertAdapts, assertShare, width } from '../lib/adaptation.mjs';
import { narrowDown } from '../lib/badlink.mjs';
import { read, waitForAudio, waitForFrames } from '../lib/browser.mjs';
import { choose } from '../lib/controls.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { WEBRTC_PORTS } from '../lib/node.mjs';
import { publishPattern, useFixture } from '../lib/fixture.mjs';
import { STRICT } from '../lib/options.mjs';
import { OUT, until } from '../lib/wait.mjs';

const fixture = useFixture('layers');

test('a viewer switches layers without reconnecting: by choice, and while its link is narrow', async () => {
  const publisher = await publishPattern(fixture, 'layered', { layers: '2', codec: 'VP8' });
  const player = await fixture.open('layered-play', '/play/layered?hls=0');
  await waitForFrames(player, 'whep');
  // The largest layer is the default.
  await width(player, 640);
  const choices = player.getByRole('menuitemradio', { includeHidden: true });
  await until('both layers are listed', async () => {
    await player.locator('headwater-player').hover();
    await player.mouse.move(0, 0);
    return (await choices.count()) === 3;
  });
  assert.deepEqual(await choices.allTextContents(), ['Auto: 360p', '360p', '180p']);
  await choose(player, 'Quality', '180p');
  await width(player, 320);
  await choose(player, 'Quality', 'Auto');
  await width(player, 640);
  assert.equal((await read(player, 'whep')).reconnects, 0);
  assert.deepEqual(player.failures, []);
  await player.screenshot({ path: path.join(OUT, 'layers.png') });

  await assertAdapts('simulcast', fixture.node, player, [640, 320]);
  if (STRICT) {
    const second = await fixture.open('layered-second', '/play/layered?hls=0');
    await waitForFrames(second, 'whep');
    await assertShare('simulcast', fixture.node, [player, second], 1500);
    await second.context().close();
  }
  await player.context().close();
  await publisher.context().close();
});

test('a viewer whose link cannot carry the only layer keeps its audio', async () => {
  const encoder = fixture.keep(publishRtmp('layers-single', fixture.node, 'live/single'));
  await fixture.node.live('live/single');
  const player = await fixture.open('single-play', '/play/live/single?hls=0');
  await waitForFrames(player, 'whep');
  const dropped = async () => {
    const { sessions } = await fixture.node.api('/api/v1/sessions?stream=live/single');
    return sessions.find(({ role }) => role === 'viewer').frames_dropped;
  };
  const { webrtc } = fixture.node.ports;
  const link = narrowDown(webrtc, webrtc + WEBRTC_PORTS - 1, 500);
  try {
    await until('the node drops video', async () => (await dropped()) > 1, 60_000);
    const before = (await read(player, 'whep')).stats;
    await waitForFrames(player, 'whep', { frames: 40 });
    const { lost, received } = (await read(player, 'whep')).stats;
    assert.ok(lost - before.lost <= 0.05 * (received - before.received), `the link lost ${lost - before.lost} packets`);
    await waitForAudio(player, 'whep');
  } finally {
    link.restore();
  }
  assert.equal((await read(player, 'whep')).reconnects, 0);
  await player.context().close();
  await encoder.stop();
});
