// Measures and checks glass-to-glass latency: of a loop inside the browser (the floor), of WHEP, and of LL-HLS in the
// built-in player, which seeks to the live position once. The goals are in the specs.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { read, sampleLatency, waitForFrames } from './browser.mjs';
import { loopInPage } from './pages.mjs';
import { playAll } from './fixture.mjs';
import { percentile } from './wait.mjs';

const OBSERVED_MS = process.env.E2E_QUIET ? 15_000 : 6_000;
/** A player's latency is fixed by its start, so watching it for longer adds little. */
const HLS_OBSERVED_MS = 4_000;
/** Players start at a random moment of a segment, which decides what hls.js has to load first. */
const SEGMENT_MS = 2000;
/** Number of consecutive starts. Published figures need many. */
const HLS_STARTS = process.env.E2E_QUIET ? 30 : 2;
/** How far a single start may exceed the goal for all frames together. */
const HLS_START_OVER_GOAL_SHARE = 0.25;
/**
 * Allowance on top of hold-back and startup time: the open part and a few frames, plus a share of the startup time
 * because the publisher's page is as slow as the player's.
 */
const HLS_OVER_START_MS = 300;
const HLS_OVER_START_SHARE = 0.25;
/** Allowance for each stall, from which hls.js recovers after a few seconds. Only an overloaded machine stalls. */
const HLS_STALL_MS = 3000;

/** Samples a player for `observedMs`, and until there are ten samples for each second of that. */
const watched = (page, which, observedMs) => sampleLatency(page, which, observedMs, observedMs / 100);

const figuresOf = (samples) => (
  { samples: samples.length, p50: percentile(samples, 0.5), p95: percentile(samples, 0.95) });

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

/** A player that keeps stalling is restarted, and has no startup time just then. */
const settled = ({ startupMs, targetMs }) => startupMs !== null && Number.isFinite(targetMs);

/** Starts LL-HLS pages one after another. Returns the figures of all frames, and those of each start. */
export async function measureHls(fixture, stream) {
  const starts = [];
  const frames = [];
  while (starts.filter(settled).length < HLS_STARTS) {
    assert.ok(starts.length < 2 * HLS_STARTS, `players keep restarting: ${JSON.stringify(starts)}`);
    await sleep(Math.random() * SEGMENT_MS);
    const page = await playAll(fixture, stream, { whep: false, audio: false, query: { hlsjs: 'tuned' } });
    const samples = await watched(page, 'hls', HLS_OBSERVED_MS);
    frames.push(...samples);
    const { stats, startupMs, stalls } = await read(page, 'hls');
    // The latency it started with: on a slow machine hls.js stalls later and falls behind.
    const log = await page.evaluate(() => window.headwater.hls.burntInClock.log.map(([, delay]) => delay));
    const initialMs = percentile(log, 0.1);
    starts.push({ ...figuresOf(samples), initialMs, targetMs: stats.targetMs, startupMs, stalls });
    await page.context().close();
  }
  return { ...figuresOf(frames), starts };
}

/** How far WHEP may exceed the floor: the goal on a quiet machine, else the floor again. */
export const allowedOverFloor = (floor, goalMs) => (process.env.E2E_QUIET ? goalMs : Math.max(200, floor.p50));

/**
 * Checks each start's latency against hold-back, startup time, stalls and `pathMs` from the publisher's node. With
 * `E2E_QUIET=1` (nothing else runs), also checks all frames against the goal.
 */
export function checkHls({ p95, starts }, goalMs, pathMs = 0) {
  for (const one of starts.filter(settled)) {
    const seen = JSON.stringify(one);
    const start = one.startupMs * (1 + HLS_OVER_START_SHARE) + HLS_OVER_START_MS;
    const explained = one.targetMs + start + one.stalls * HLS_STALL_MS + pathMs;
    assert.ok(one.initialMs <= explained, `unexplained: ${seen}`);
    const limitMs = process.env.E2E_QUIET ? goalMs * (1 + HLS_START_OVER_GOAL_SHARE) : Infinity;
    assert.ok(one.p95 <= limitMs, `over ${limitMs} ms: ${seen}`);
  }
  if (process.env.E2E_QUIET) assert.ok(p95 <= goalMs, `${p95} ms at p95 of all frames, over ${goalMs}`);
}
