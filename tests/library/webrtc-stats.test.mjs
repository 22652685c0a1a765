// What the library makes of a WebRTC connection's counters.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { WebRtcStats } from '../../origin/web/sdk/webrtc-stats.js';

test('the bitrate is steady between keyframes, and follows a change', async (t) => {
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const video = { type: 'inbound-rtp', kind: 'video', bytesReceived: 0 };
  const meter = new WebRtcStats({ connectionState: 'connected', getStats: () => new Map([['video', video]]) });
  assert.equal((await meter.measure()).stats.bitrate, null);
  for (const scale of [1, 3]) {
    for (let step = 0; step < 16; step += 1) {
      now += 500;
      video.bytesReceived += scale * (step % 4 === 0 ? 97_000 : 1000);
      const { stats } = await meter.measure();
      if (step >= 8) assert.equal(stats.bitrate, scale * 400_000);
    }
  }
});

/** The measurements, of 40, at which the link counts as narrow. `advance` changes the video's counters before each. */
async function narrowSteps(t, packetsLost, advance) {
  let now = 0;
  t.mock.method(performance, 'now', () => now);
  const video = { type: 'inbound-rtp', kind: 'video', framesDecoded: 0, freezeCount: 0, packetsLost: 0 };
  const meter = new WebRtcStats({ connectionState: 'connected', getStats: () => new Map([['video', video]]) });
  await meter.measure();
  now += 10_000;
  video.packetsLost = packetsLost;
  const steps = [];
  for (let step = 0; step < 40; step += 1) {
    now += 500;
    advance(video, step);
    await meter.measure();
    if (meter.isLinkNarrow) steps.push(step);
  }
  return steps;
}

test('a link is narrow while its video keeps stopping after a loss, and for five seconds more', async (t) => {
  const isStop = (step) => step % 6 === 0 && step < 20;
  const standsStill = (video, step) => {
    if (!isStop(step)) video.framesDecoded += 5;
  };
  const freezesBriefly = (video, step) => {
    video.framesDecoded += 5;
    if (isStop(step)) video.freezeCount += 1;
  };
  const flows = (video) => {
    video.framesDecoded += 15;
  };
  const untilItWidens = [...Array(28).keys()];
  assert.deepEqual(await narrowSteps(t, 70, standsStill), untilItWidens);
  assert.deepEqual(await narrowSteps(t, 70, freezesBriefly), untilItWidens);
  assert.deepEqual(await narrowSteps(t, 70, flows), [], 'a loss that is over');
  assert.deepEqual(await narrowSteps(t, 0, standsStill), [], 'slides, or a slow publisher');
});
