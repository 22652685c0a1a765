// hls.js with its defaults: its latency, its start on a busy machine beside MediaMTX, and a ladder on a narrow link.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch } from '../lib/browser.mjs';
import { publishFile, publishRtmp } from '../lib/encoders.mjs';
import { publishPattern, useFixture } from '../lib/fixture.mjs';
import { viewerLink } from '../lib/longlink.mjs';
import { FAVOUR, ports } from '../lib/node.mjs';
import { openPlayer, servePlayers } from '../lib/players.mjs';
import { Program, busyLoops } from '../lib/processes.mjs';
import { ffmpeg, scratchFolder } from '../lib/services.mjs';
import { startOnce } from '../lib/starts.mjs';
import { percentile, report, until } from '../lib/wait.mjs';

const LATENCY_P95_MS = 900;
/** How far the medians of two series of starts may differ by chance, and their worst starts. */
const SAME_WITHIN_MS = 100;
const WORST_SAME_WITHIN_MS = 200;
/** The time for a playlist to fill, and the length of a segment. */
const FILLED_MS = 7000;
const SEGMENT_MS = 2000;

const fixture = useFixture('stock', {
  favoured: true,
  env: { HEADWATER_RENDITIONS: '[{streams="ladder/*",ladder=["480p","360p","240p"]}]' },
});
let players;
before(async () => {
  players = await servePlayers();
});
after(() => players?.stop());

const playlistOf = (stream, base = fixture.node.url) => `${base}/hls/${stream}/index.m3u8`;

/** A player that starts at a random moment: its time to the first frame, and the latency of each in the first seconds. */
async function latenciesOf(player, stream) {
  const page = await openPlayer(fixture.browser, players, player);
  await sleep(Math.random() * SEGMENT_MS);
  const given = [player, playlistOf(stream), { observeMs: 3000, timeoutMs: 15_000 }];
  const { delays, frames, began } = await page.evaluate((all) => window.watch(...all), given);
  await page.context().close();
  assert.ok(delays.length > 0, `${player} shows frames`);
  return { delays, firstFrameMs: Math.round(frames[0][0] - began) };
}

function reportLatencies(name, starts) {
  const all = starts.flatMap(({ delays }) => delays);
  const [p50, p95] = [0.5, 0.95].map((share) => percentile(all, share));
  const latencies = starts.map(({ delays }) => percentile(delays, 0.5));
  report(name, { p50, p95, latencies, firstFrameMs: starts.map((start) => start.firstFrameMs) });
  return { p50, p95 };
}

test('hls.js plays a running stream in under 0.9 s', async (t) => {
  const publisher = await publishPattern(fixture, 'running');
  t.after(() => publisher.context().close());
  await sleep(FILLED_MS);
  const starts = { 'hls.js': [], shaka: [] };
  while (starts.shaka.length < 6) starts.shaka.push(await latenciesOf('shaka', 'running'));
  while (starts['hls.js'].length < 20) starts['hls.js'].push(await latenciesOf('hls.js', 'running'));
  reportLatencies('stock-shaka', starts.shaka);
  assert.ok(reportLatencies('stock-running', starts['hls.js']).p95 < LATENCY_P95_MS);
});

test("the first viewer of a browser's stream, who starts its transcoder, is as close as a later one", async () => {
  const starts = [];
  const secondStarts = [];
  while (starts.length < 12) {
    const stream = `first-${starts.length}`;
    const publisher = await publishPattern(fixture, stream);
    // Some viewers wait for the stream, and others come when it has a backlog.
    await sleep(starts.length % 3 === 0 ? 0 : FILLED_MS);
    starts.push(await latenciesOf('hls.js', stream));
    secondStarts.push(await latenciesOf('hls.js', stream));
    await publisher.context().close();
  }
  const later = reportLatencies('stock-second', secondStarts);
  const { p50, p95 } = reportLatencies('stock-first', starts);
  assert.ok(p50 < later.p50 + SAME_WITHIN_MS && p95 < later.p95 + WORST_SAME_WITHIN_MS);
});

async function startMediaMtx(t) {
  const rtmp = await ports();
  const hls = await ports();
  const file = `${scratchFolder()}/mediamtx.yml`;
  const off = ['rtsp', 'webrtc', 'srt'].map((protocol) => `${protocol}: no`);
  const settings = [`rtmpAddress: 127.0.0.1:${rtmp}`, `hlsAddress: 127.0.0.1:${hls}`, 'hlsAlwaysRemux: yes'];
  fs.writeFileSync(file, [...off, ...settings, 'paths: { all_others: }'].join('\n'));
  const program = new Program('stock-mediamtx', FAVOUR, ['mediamtx', file]);
  t.after(() => program.stop());
  await until('MediaMTX listens', () => fetch(`http://127.0.0.1:${hls}/`));
  return { rtmp, url: `http://127.0.0.1:${hls}` };
}

test('on a busy machine hls.js fares no worse than with MediaMTX', async (t) => {
  const peer = await startMediaMtx(t);
  const stream = 'live/busy';
  const encoder = publishRtmp('stock-busy', fixture.node, stream, { clock: true, alsoToPort: peer.rtmp });
  t.after(() => encoder.kill());
  await sleep(2 * FILLED_MS);
  t.after(busyLoops('stock'));
  const browser = await launch({ nice: true });
  t.after(() => browser.close());
  const urls = { headwater: playlistOf(stream), mediamtx: `${peer.url}/${stream}/index.m3u8` };
  const starts = { headwater: [], mediamtx: [] };
  for (let round = 0; round < 12; round += 1) {
    const start = async ([name, url]) => starts[name].push(await startOnce(browser, players, 'hls.js', url, {}));
    await Promise.all(Object.entries(urls).map(start));
  }
  const figuresOf = (all) => ({
    frozenMs: all.flatMap(({ freezes }) => freezes).reduce((sum, freeze) => sum + freeze, 0),
    latencyMs: percentile(
      all.map(({ latencyMs }) => latencyMs ?? Infinity),
      0.5,
    ),
    starts: all.map(({ startupMs, freezes, latencyMs }) => `${startupMs} ms, [${freezes}], ${latencyMs} ms behind`),
  });
  const ours = figuresOf(starts.headwater);
  const theirs = figuresOf(starts.mediamtx);
  report('stock-busy', { headwater: ours, mediamtx: theirs });
  assert.ok(ours.frozenMs <= theirs.frozenMs && ours.latencyMs <= theirs.latencyMs);
});

test('with a ladder hls.js starts within 3 s on 500 kb/s, and climbs within 10 s once the link is free', async (t) => {
  const stream = 'ladder/narrow';
  const file = `${scratchFolder()}/720p.mp4`;
  const x264 = '-c:v libx264 -preset veryfast -tune zerolatency -g 60 -b:v 2400k -maxrate 2400k -bufsize 2400k';
  ffmpeg(`-f lavfi -i testsrc2=s=1280x720:r=30:d=10 -pix_fmt yuv420p ${x264} ${file}`);
  const encoder = publishFile('stock-ladder', fixture.node, stream, file);
  t.after(() => encoder.kill());
  await sleep(FILLED_MS);
  const runs = [];
  for (const kbps of [500, 500, 500, 0]) {
    const link = { delayMs: 10, kbps };
    const proxy = await viewerLink(fixture.node, link);
    const page = await openPlayer(fixture.browser, players, 'hls.js');
    await sleep(Math.random() * SEGMENT_MS);
    const given = ['hls.js', playlistOf(stream, proxy.url), { observeMs: kbps ? 2000 : 0, timeoutMs: 20_000 }];
    const { began, frames, sizes } = await page.evaluate((all) => window.watch(...all), given);
    link.kbps = 0;
    const freedAt = Date.now();
    const hasClimbed = () => page.evaluate(() => document.querySelector('video').videoHeight > 240);
    await until('hls.js climbs', hasClimbed, 90_000);
    runs.push({
      kbps,
      firstFrameMs: Math.round(frames[0][0] - began),
      first: sizes[0][1],
      climbMs: Date.now() - freedAt,
    });
    await page.context().close();
    proxy.stop();
  }
  report('stock-ladder', runs);
  for (const { firstFrameMs, climbMs } of runs) assert.ok(firstFrameMs <= 3000 && climbMs <= 10_000);
});
