// Measures and checks glass-to-glass latency: of a loop inside the browser (the floor), of WHEP, and of HTTP in the
// player library beside plain hls.js. The goals are in the specs.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { read, sampleLatency, waitForFrames } from './browser.mjs';
import { STRICT } from './options.mjs';
import { loopInPage } from './pages.mjs';
import { playAll } from './fixture.mjs';
import { openPlayer } from './players.mjs';
import { percentile, until } from './wait.mjs';

const OBSERVED_MS = STRICT ? 15_000 : 6_000;
/** A player's latency is fixed by its start, so watching it for longer adds little. */
const HLS_OBSERVED_MS = 4_000;
/** Players start at a random moment of a segment, which decides what they have to load first. */
const SEGMENT_MS = 2000;
/** Number of consecutive starts. Published figures need many. */
const HLS_STARTS = STRICT ? 20 : 2;

/** Samples a player for `observedMs`, and until there are ten samples for each second of that. */
const watched = (page, which, observedMs) => sampleLatency(page, which, observedMs, observedMs / 100);

const figuresOf = (samples) => ({
  samples: samples.length,
  p50: percentile(samples, 0.5),
  p95: percentile(samples, 0.95),
});

/** The browser's own latency, between two peer connections in one page. */
export async function measureFloor(fixture) {
  const page = await fixture.open('loop', '/play/loop?hls=0&log=1', { before: loopInPage });
  await waitForFrames(page, 'whep', { frames: 60 });
  const floor = figuresOf(await watched(page, 'whep', OBSERVED_MS));
  await page.context().close();
  return floor;
}

export async function measureWhep(fixture, stream) {
  const page = await playAll(fixture, stream, { hls: false, audio: false });
  const whep = figuresOf(await watched(page, 'whep', OBSERVED_MS));
  await page.context().close();
  return whep;
}

function peerLatencies(peer) {
  return until('hls.js reads the clock code', async () => {
    const delays = await peer.evaluate(() => window.report().delays);
    return delays.length > 0 && delays;
  });
}

/**
 * Starts the library by HTTP, again and again. With `players`, plain hls.js plays beside it each time. Returns the
 * figures of all frames, and those of each start.
 */
export async function measureHls(fixture, stream, players = null) {
  const starts = [];
  const frames = [];
  const peerFrames = [];
  while (starts.length < HLS_STARTS) {
    const peer = players && (await openPlayer(fixture.browser, players, 'hls.js'));
    const page = await fixture.open('http', `/play/${stream}?protocol=http&autoplay=0&log=1`);
    await sleep(Math.random() * SEGMENT_MS);
    await peer?.evaluate((url) => {
      window.play('hls.js', url);
    }, `${fixture.node.url}/hls/${stream}/index.m3u8`);
    await page.evaluate(() => window.playerOf('hls').element.play());
    await waitForFrames(page, 'hls');
    await watched(page, 'hls', HLS_OBSERVED_MS);
    const samples = await page.evaluate(() => window.playerOf('hls').burntInClock.log.map(([, latency]) => latency));
    const { startupMs, stalls } = await read(page, 'hls');
    frames.push(...samples);
    if (peer) peerFrames.push(...(await peerLatencies(peer)));
    starts.push({ ...figuresOf(samples), startupMs: Math.round(startupMs), stalls });
    await page.context().close();
    await peer?.context().close();
  }
  return { ...figuresOf(frames), hlsJs: figuresOf(peerFrames), starts };
}

/** How far WHEP may exceed the floor: the goal on a quiet machine, else the floor again. */
export const allowedOverFloor = (floor, goalMs) => (STRICT ? goalMs : Math.max(200, floor.p50));

/** In a strict run, checks all frames against the goal, and that no start stalled. */
export function checkHls({ p95, starts }, goalMs) {
  if (!STRICT) return;
  assert.ok(p95 <= goalMs, `${p95} ms at p95 of all frames, over ${goalMs}`);
  assert.deepEqual(
    starts.filter(({ stalls }) => stalls > 0),
    [],
  );
}
