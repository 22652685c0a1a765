// A publisher is killed and reconnects within the reconnect window, or its link is down for a few seconds: viewers
// stay connected and play on, and new ones can start.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { deadLink } from '../lib/badlink.mjs';
import { assertNoReconnect, read, reconnectCounts, waitForAudio, waitForFrames } from '../lib/browser.mjs';
import { publishRtmp, publishSrt } from '../lib/encoders.mjs';
import { playAll, publishPattern, useFixture } from '../lib/fixture.mjs';
import { until } from '../lib/wait.mjs';

// On a busy machine an encoder may be slow to restart, and a player slow to start while a gap is still listed.
const env = { HEADWATER_INGEST__RECONNECT_WINDOW: '60s', HEADWATER_HLS__SEGMENTS: '60' };
const fixture = useFixture('reconnect', { env });

/** An encoder that retries when refused: the node may not have noticed yet that the last one died. */
function reconnecting({ keep, node }, publish) {
  let wanted = true;
  let program;
  const tries = (async () => {
    for (let n = 2; wanted && node.program.alive; n += 1) {
      program = keep(publish(n));
      await program.exited;
    }
  })();
  return {
    async stop() {
      wanted = false;
      await program.kill();
      await tries;
    },
  };
}

for (const [protocol, publish] of [
  ['SRT', publishSrt],
  ['RTMP', publishRtmp],
]) {
  test(`viewers stay connected when an ${protocol} publisher is killed and reconnects`, async () => {
    const stream = `reconnect/${protocol.toLowerCase()}`;
    const first = fixture.keep(publish(`reconnect-${protocol}-1`, fixture.node, stream));
    await fixture.node.live(stream);
    const page = await playAll(fixture, stream, { audio: false });
    const before = await reconnectCounts(page);
    await first.kill();
    await until('WHEP notices the silence', async () => (await read(page, 'whep')).phase === 'away');
    const again = reconnecting(fixture, (n) => publish(`reconnect-${protocol}-${n}`, fixture.node, stream));
    for (const which of ['whep', 'hls']) {
      await waitForFrames(page, which, { frames: 60 });
      await assertNoReconnect(page, which, before);
    }
    assert.deepEqual(page.failures, []);
    await page.context().close();
    await again.stop();
  });
}

// Concurrent: both mostly wait.
test('an LL-HLS player picks up a track that appears later', { concurrency: true }, (t) =>
  Promise.all(
    [
      ['audio', '-an', 'audioCodec', waitForAudio],
      ['video', '-vn', 'codec', waitForFrames],
    ].map(([what, lacking, codec, plays]) =>
      t.test(what, async () => {
        const stream = `reconnect/later${lacking}`;
        const first = fixture.keep(publishRtmp(`later${lacking}-1`, fixture.node, stream, { more: [lacking] }));
        await fixture.node.live(stream);
        const page = await fixture.open(`later${lacking}`, `/play/${stream}?whep=0`);
        await until('it plays', async () => (await read(page, 'hls')).phase === 'playing');
        await first.kill();
        const again = reconnecting(fixture, (n) => publishRtmp(`later${lacking}-${n}`, fixture.node, stream));
        await until(`the player has ${what}`, async () => (await read(page, 'hls')).stats[codec], 40_000);
        await plays(page, 'hls');
        assert.deepEqual(page.failures, []);
        await page.context().close();
        await again.stop();
      }),
    ),
  ),
);

/** The texts of a stream's video and audio playlists. */
function mediaPlaylists(stream) {
  const load = async (kind) => (await fetch(`${fixture.node.url}/hls/${stream}/-/${kind}/index.m3u8`)).text();
  return Promise.all(['video', 'audio'].map(load));
}

test("LL-HLS players keep playing, and new ones start, after the publisher's link was down for 3 s", async () => {
  const publisher = await publishPattern(fixture, 'dead-link');
  const early = await playAll(fixture, 'dead-link', { whep: false });
  /** For both playlists: the discontinuities listed now, the total so far, and the time at which the last resumes. */
  const discontinuities = async () => {
    const playlists = await mediaPlaylists('dead-link');
    return playlists.map((text) => {
      const listed = text.split('#EXT-X-DISCONTINUITY\n').length - 1;
      const gone = Number(text.match(/#EXT-X-DISCONTINUITY-SEQUENCE:(\d+)/)?.[1] ?? 0);
      const [, date] = text
        .split('#EXT-X-DISCONTINUITY\n')
        .at(-1)
        .match(/DATE-TIME:(.*)/);
      return { listed, all: listed + gone, at: Date.parse(date) };
    });
  };
  const before = await discontinuities();
  const connected = await reconnectCounts(early);
  // HTTP is down too: a publisher that still reaches the node by HTTP starts a new session.
  await publisher.route('**', (route) => route.abort());
  const link = deadLink();
  await sleep(3000);
  link.restore();
  await until('both playlists list a discontinuity', async () =>
    (await discontinuities()).every(({ all }, n) => all > before[n].all),
  );
  const [video, audio] = await discontinuities();
  assert.ok(video.at - audio.at < 1500, `the audio resumes ${video.at - audio.at} ms before the video`);
  const late = await playAll(fixture, 'dead-link', { whep: false, query: { late: '1' } });
  assert.ok(
    (await discontinuities()).every(({ listed }) => listed > 0),
    'it plays while the discontinuity is still listed',
  );
  await waitForFrames(early, 'hls', { frames: 60 });
  await assertNoReconnect(early, 'hls', connected);
  assert.deepEqual(early.failures, []);
  for (const page of [late, early, publisher]) await page.context().close();
});

test('LL-HLS players keep playing, and new ones start, after a publisher that lost only UDP made a new session', async () => {
  const publisher = await publishPattern(fixture, 'dead-path');
  const early = await playAll(fixture, 'dead-path', { whep: false });
  const connected = await reconnectCounts(early);
  const offered = publisher.waitForRequest((request) => request.method() === 'POST' && /\/whip\//.test(request.url()));
  const link = deadLink();
  await offered.finally(link.restore);
  await until('both playlists list a part after a gap', async () =>
    (await mediaPlaylists('dead-path')).every((text) => /#EXT-X-GAP\n.*#EXT-X-PART:/s.test(text)),
  );
  const late = await playAll(fixture, 'dead-path', { whep: false, query: { late: '1' } });
  await waitForFrames(early, 'hls', { frames: 60 });
  await assertNoReconnect(early, 'hls', connected);
  assert.deepEqual(early.failures, []);
  for (const page of [late, early, publisher]) await page.context().close();
});
