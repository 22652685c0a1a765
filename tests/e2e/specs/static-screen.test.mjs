// A browser sends a static screen at about one frame per second. Players must keep playing it, and its audio.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { read, waitForFrames } from '../lib/browser.mjs';
import { publishPattern, useFixture } from '../lib/fixture.mjs';

const fixture = useFixture('static');
const STATIC_S = 10;

/** Runs in the publisher page: limits the pattern to one frame per `window.everyMs`. */
function throttleFrames() {
  window.everyMs = 0;
  let last = 0;
  const { prototype } = CanvasCaptureMediaStreamTrack;
  const real = prototype.requestFrame;
  prototype.requestFrame = function requestFrame() {
    const now = performance.now();
    if (now - last < window.everyMs) return;
    last = now;
    real.call(this);
  };
}

test('a static screen and its audio keep playing', async () => {
  const stream = 'static';
  const publisher = await publishPattern(fixture, stream, {}, { before: throttleFrames });
  const page = await fixture.open('play', `/play/${stream}?protocol=http&log=1`);
  await waitForFrames(page, 'hls', { frames: 60 });
  const whep = await fixture.open('whep', `/play/${stream}?hls=0`);
  await waitForFrames(whep, 'whep');
  const time = () => page.evaluate(() => window.playerOf('hls').video.currentTime);
  await publisher.evaluate(() => {
    window.everyMs = 1000;
  });
  const before = await time();
  await sleep(STATIC_S * 1000);
  const played = (await time()) - before;
  const { phase, stats } = await read(whep, 'whep');
  assert.ok(
    phase === 'playing' && !stats.keyframesOnly && stats.fps < 2,
    `a static screen is not a bad link: ${JSON.stringify({ phase, stats })}`,
  );
  const list = await (await fetch(`${fixture.node.url}/hls/${stream}/-/video/index.m3u8`)).text();
  const target = Number(/PART-TARGET=([\d.]+)/.exec(list)[1]);
  const parts = [...list.matchAll(/PART:DURATION=([\d.]+)/g)].map(([, seconds]) => Number(seconds));
  assert.ok(parts.length > 3 && parts.every((seconds) => seconds <= target), `${parts} of ${target}`);
  assert.ok(played > STATIC_S / 2, `${played} s of ${STATIC_S} were played`);
  await publisher.evaluate(() => {
    window.everyMs = 0;
  });
  await waitForFrames(page, 'hls', { frames: 60 });
  for (const player of [page, whep]) {
    assert.deepEqual(player.failures, []);
    await player.context().close();
  }
  await publisher.context().close();
});
