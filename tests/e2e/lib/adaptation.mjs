// Narrows the link of WHEP viewers, and watches what they get.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { narrowDown } from './badlink.mjs';
import { read, waitForFrames } from './browser.mjs';
import { WEBRTC_PORTS } from './node.mjs';
import { report, until } from './wait.mjs';

/** Waits until a page's WHEP player shows this width. Returns the milliseconds that it took. */
export async function width(page, wanted, timeoutMs = 90_000) {
  const began = Date.now();
  await until(
    `the video is ${wanted} pixels wide`,
    () => page.evaluate((pixels) => window.playerOf('whep').video.videoWidth === pixels, wanted),
    timeoutMs,
  );
  return Date.now() - began;
}

/** Starts recording the longest time between two presented frames. Returns a function that reads and resets it. */
async function watchFreezes(page) {
  await page.evaluate(() => {
    const { video } = window.playerOf('whep');
    let last = performance.now();
    window.longestFreeze = 0;
    const presented = (now) => {
      window.longestFreeze = Math.max(window.longestFreeze, now - last);
      last = now;
      video.requestVideoFrameCallback(presented);
    };
    video.requestVideoFrameCallback(presented);
  });
  return () =>
    page.evaluate(() => {
      const longest = Math.round(window.longestFreeze);
      window.longestFreeze = 0;
      return longest;
    });
}

const narrow = ({ ports: { webrtc } }, kbps) => narrowDown(webrtc, webrtc + WEBRTC_PORTS - 1, kbps);

/** Drops the link from `node` to 500 kb/s and lifts the limit again; the video must go from `large` to `small` and back. */
export async function assertAdapts(name, node, page, [large, small]) {
  await width(page, large);
  const freeze = await watchFreezes(page);
  const figures = {};
  const link = narrow(node, 500);
  try {
    figures.downMs = await width(page, small);
    await waitForFrames(page, 'whep', { frames: 60 });
    figures.freezeDownMs = await freeze();
    await waitForFrames(page, 'whep', { frames: 120 });
    figures.freezeNarrowMs = await freeze();
    assert.equal((await read(page, 'whep')).stats.width, small, 'it stays on the small layer');
  } finally {
    link.restore();
  }
  figures.upMs = await width(page, large);
  await waitForFrames(page, 'whep');
  figures.freezeUpMs = await freeze();
  report(`adapts-${name}`, figures);
  assert.equal((await read(page, 'whep')).reconnects, 0);
}

/** Two viewers behind one link of `kbps` must each get 30 % of what is received in a minute. */
export async function assertShare(name, node, pages, kbps) {
  const link = narrow(node, kbps);
  try {
    const received = pages.map(() => 0);
    for (let second = 0; second < 60; second += 1) {
      await sleep(1000);
      for (const [at, page] of pages.entries()) received[at] += (await read(page, 'whep')).stats.bitrate / 60_000;
    }
    report(`shares-${name}`, { linkKbps: kbps, receivedKbps: received.map(Math.round) });
    assert.ok(Math.min(...received) >= 0.3 * (received[0] + received[1]), `${received} kb/s`);
  } finally {
    link.restore();
  }
}
