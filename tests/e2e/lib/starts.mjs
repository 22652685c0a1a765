// Starts players at random moments of a segment and evaluates each start.
import { setTimeout as sleep } from 'node:timers/promises';
import { openPlayer } from './players.mjs';
import { percentile } from './wait.mjs';

/** Covers the first three segment boundaries, where players have stalled in the past. */
const OBSERVED_MS = 7000;
const TIMEOUT_MS = 15_000;
const SEGMENT_MS = 2000;
/** The frame rate is measured from this long after the first frame, once the start has settled. */
const SETTLED_MS = 2000;
/** A gap between frames that a viewer notices. */
const FREEZE_MS = 250;
/** Longest pause between media requests. A player that loads whole segments makes one every two seconds. */
const SILENT_MS = 3500;
/** Share of the source's frames that must be presented: frames within one display refresh may be skipped. */
const FULL_RATE = 0.93;

/** Summarizes the page's record of one start. */
export function summary({ began, now, frames, requests, errors, delays, control }) {
  const [first] = frames;
  if (!first) return { played: false, errors, silentMs: longestGap(requests, began, now) };
  const shown = frames.map(([at]) => at);
  const settledAt = first[0] + SETTLED_MS;
  const steps = shown.map((at, i) => (shown[i + 1] ?? now) - at);
  return {
    played: true,
    startupMs: Math.round(first[0] - began),
    fps: frameRate(frames, settledAt, now),
    controlFps: control ? frameRate(control, settledAt, now) : null,
    freezes: steps.filter((step) => step > FREEZE_MS).map(Math.round),
    silentMs: Math.round(longestGap(requests, first[0], now)),
    latencyMs: percentile(delays.slice(-60), 0.5),
    errors,
  };
}

function frameRate(frames, from, until) {
  const later = frames.filter(([at]) => at >= from);
  const presented = later.length ? later.at(-1)[1] - later[0][1] : 0;
  return presented / ((until - from) / 1000);
}

/** The longest time without a media request in flight. */
function longestGap(requests, from, until) {
  let quietSince = from;
  let longest = 0;
  for (const [began, ended] of requests.slice().sort(([a], [b]) => a - b)) {
    longest = Math.max(longest, began - quietSince);
    quietSince = Math.max(quietSince, ended);
  }
  return Math.max(longest, until - quietSince);
}

/** What is wrong with a start, or null. */
export function fault(start, sourceFps) {
  if (!start.played) return 'no frame';
  if (!Number.isFinite(start.fps + start.silentMs)) return 'not measured';
  if (start.silentMs > SILENT_MS) return 'stopped requesting media';
  if (start.controlFps === 0) return 'the control did not play';
  if (start.fps < Math.min(sourceFps, start.controlFps ?? sourceFps) * FULL_RATE) return 'low frame rate';
  return null;
}

export function formatStart(player, source, start, sourceFps, expectedFps = sourceFps) {
  const named = `${player.padEnd(19)} ${source.padEnd(16)}`;
  const errors = start.errors.length ? `; errors: ${[...new Set(start.errors)].join(', ')}` : '';
  const judged = (fault(start, expectedFps) ?? 'ok').padEnd(24);
  if (!start.played) return `${named} ${judged} ${errors}`;
  const control = start.controlFps === null ? '' : ` (control ${start.controlFps.toFixed(1)})`;
  return (
    `${named} ${judged} ${start.fps.toFixed(1)} of ${sourceFps} fps${control}, ` +
    `latency ${start.latencyMs ?? '?'} ms, first frame after ${start.startupMs} ms, ` +
    `freezes [${start.freezes}] ms, longest request pause ${start.silentMs} ms${errors}`
  );
}

/**
 * Starts `player` once on a fresh page, at a random moment of a segment. `withControl`, a file plays meanwhile, in a
 * page of its own: Chromium refreshes a page with two videos at only 30 Hz, and then keeps dropping frames of a video
 * whose phase to the refresh is unlucky.
 */
export async function startOnce(browser, players, player, url, { withControl }) {
  const page = await openPlayer(browser, players, player);
  let controlPage;
  try {
    controlPage = withControl ? await openPlayer(browser, players, 'native') : null;
    await controlPage?.evaluate(() => window.playControl());
    await sleep(Math.random() * SEGMENT_MS);
    const options = { observeMs: OBSERVED_MS, timeoutMs: TIMEOUT_MS };
    const seen = await page.evaluate((given) => window.watch(...given), [player, url, options]);
    const controlFrames = await controlPage?.evaluate(() => window.controlFrames);
    const control = controlFrames?.map(([at, count]) => [at - seen.timeOrigin, count]).filter(([at]) => at <= seen.now);
    return summary({ ...seen, control });
  } finally {
    await Promise.all([page.context().close(), controlPage?.context().close()]);
  }
}
