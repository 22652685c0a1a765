// Transcoded renditions in real players: repairs for WebRTC, and switches over a ladder, at a relay two hops away.
// `tests/run long goals` also fails on a freeze between running renditions, and tests two viewers on one link.
import assert from 'node:assert/strict';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { assertAdapts, assertShare } from '../lib/adaptation.mjs';
import { open, waitForFrames } from '../lib/browser.mjs';
import { publishAs, publishFile } from '../lib/encoders.mjs';
import { playAll, useFixture } from '../lib/fixture.mjs';
import { STRICT } from '../lib/options.mjs';
import { openPlayer, servePlayers } from '../lib/players.mjs';
import { startRelays } from '../lib/relays.mjs';
import { ffmpeg, scratchFolder } from '../lib/services.mjs';
import { summary } from '../lib/starts.mjs';
import { OUT, report, until } from '../lib/wait.mjs';

const X264 = '-c:v libx264 -preset veryfast -g 60 -sc_threshold 0 -threads 1 -rc-lookahead 5';
const LADDER_SOURCE = `${X264} -tune zerolatency -b:v 1200k -maxrate 1200k -bufsize 1200k`;

const fixture = useFixture('renditions', {
  // A node that is short of CPU suspends its renditions.
  favoured: true,
  env: { HEADWATER_RENDITIONS: '[{streams="ladder/*",ladder=["270p@550k","180p@220k"]}]' },
});
const ladderSource = `${scratchFolder()}/ladder.mp4`;
let players;
let relays;
before(async () => {
  ffmpeg(`-f lavfi -i testsrc2=s=640x360:r=30:d=10 -pix_fmt yuv420p ${LADDER_SOURCE} ${ladderSource}`);
  players = await servePlayers();
  relays = await startRelays('renditions', await until('the origin runs', () => fixture.node));
});
after(async () => {
  players?.stop();
  await Promise.all(relays?.nodes.map((node) => node.kill()) ?? []);
});

const publish = (stream, codec, options) =>
  fixture.keep(publishAs(`renditions-${stream.replace('/', '-')}`, fixture.node, stream, codec, options));
function publishForLadder(t, stream) {
  const encoder = publishFile(`renditions-${stream.replace('/', '-')}`, fixture.node, stream, ladderSource);
  t.after(() => encoder.kill());
  return encoder;
}
const states = async (stream) =>
  (await fixture.node.api(`/api/v1/streams/${stream}`)).renditions.map(({ state }) => state);

test('B-frames, H.265 and AV1 play by WHEP without any configuration', async () => {
  const h265 = '-c:v libx265 -preset ultrafast -x265-params keyint=60:log-level=error';
  const av1 = '-c:v libsvtav1 -preset 12 -g 60 -svtav1-params lp=1:pred-struct=1';
  const sources = [
    ['srt/b-frames', X264],
    ['rtmp/b-frames', X264],
    ['srt/h265', h265],
    ['rtmp/h265', h265],
    ['srt/av1', av1],
    ['rtmp/av1', av1],
  ];
  for (const [stream, codec] of sources) {
    const encoder = publish(stream, codec, { size: '320x180' });
    await fixture.node.live(stream);
    const { url } = await relays.leafOf(stream);
    const page = await playAll(
      { open: (name, route) => open(fixture.browser, `renditions-${name}`, url + route) },
      stream,
      { hls: false, size: [320, 180] },
    );
    assert.deepEqual(await states(stream), [stream.endsWith('av1') ? 'idle' : 'running'], 'Chromium plays AV1 itself');
    await page.context().close();
    await encoder.stop();
  }
});

test('HLS and DASH players switch down and up over a ladder', async (t) => {
  const runs = [['hls.js', 'hls'], ['shaka', 'hls'], ['dash.js', 'dash'], ...(STRICT ? [['shaka', 'dash']] : [])];
  for (const [player, format] of runs) {
    // A stream for each, so that every player has to start the middle rendition.
    const stream = `ladder/${player}-${format}`;
    const encoder = publishForLadder(t, stream);
    await fixture.node.live(stream);
    const page = await openPlayer(fixture.browser, players, player);
    const url = `${(await relays.leafOf(stream)).url}/${format}/${stream}/${format === 'hls' ? 'index.m3u8' : 'manifest.mpd'}`;
    t.after(() => page.context().close());
    await page.evaluate((given) => window.play(...given), [player, url]);
    const counts = () => page.evaluate(() => window.counts());
    // Chooses again now and then: on a busy machine a player may give up on a rendition.
    const show = (lines) =>
      until(
        `${player} shows ${lines}p`,
        async () => {
          await page.evaluate((height) => window.choose(height), lines);
          return until(`${lines}p`, async () => (await counts()).size.endsWith(`x${lines}`), 15_000);
        },
        90_000,
      );
    await until(`${player} plays`, async () => (await counts()).video > 60, 60_000);
    await show(360);
    const switchOver = async (what, sizes) => {
      await page.evaluate(() => {
        window.seen.frames.splice(0, window.seen.frames.length - 1);
      });
      for (const lines of sizes) await show(lines);
      const { freezes, errors } = summary(await page.evaluate(() => window.report()));
      report(`switches-${player}-${format}-${what}`, { freezes, errors });
      assert.deepEqual(
        errors.filter((error) => /fatal|^error|^media element/.test(error)),
        [],
      );
      return freezes;
    };
    const freezes = await switchOver('starting', [270, 180, 360]);
    if (STRICT) {
      freezes.push(...(await switchOver('running', [270, 180, 270, 360, 180, 360])));
      assert.deepEqual(freezes, []);
    }
    await page.context().close();
    await encoder.stop();
  }
});

test("a relay's WHEP viewer follows its link down and up the ladder", async (t) => {
  const stream = 'ladder/whep';
  publishForLadder(t, stream);
  await fixture.node.live(stream);
  const relay = await relays.leafOf(stream);
  const play = async (name) => {
    const page = await open(fixture.browser, `renditions-${name}`, `${relay.url}/play/${stream}?hls=0`);
    await waitForFrames(page, 'whep');
    return page;
  };
  const page = await play('whep');
  await assertAdapts('ladder', relay, page, [640, 320]);
  if (STRICT) await assertShare('ladder', relay, [page, await play('second')], 1500);

  const overview = await fixture.open('overview', `/#/streams/${stream}`);
  await overview.getByText('270p ').first().waitFor();
  await until('the thumbnail is shown', () =>
    overview.evaluate((name) => document.querySelector(`[data-stream="${name}"] img`).naturalWidth === 640, stream),
  );
  await overview.screenshot({ path: path.join(OUT, 'renditions.png') });
  assert.deepEqual(overview.failures, []);
});
