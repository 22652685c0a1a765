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
