// A viewer by HTTP falls behind the parts that the playlist lists, and returns to the live edge.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { assertNoReconnect, open, read, reconnectCounts, waitForAudio, waitForFrames } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { viewerLink } from '../lib/longlink.mjs';
import { until } from '../lib/wait.mjs';

const HALT_MS = 9000;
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
