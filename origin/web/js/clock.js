// Tracks the node's wall clock. Latency is measured against timestamps from nodes, and the viewer's
// own clock may be off by seconds.
import { pause } from './servers.js';

const TRIES = 3;
const AGAIN_MS = 60_000;
/** Offsets below this, or below half the round-trip time, are measurement noise. */
const OFF_MS = 200;
let aheadMs = 0;

/** Unix time in milliseconds by the node's clock; by the local clock until the first sync. */
export const nodeTime = () => Date.now() + aheadMs;

/** @param {string} url the node's base URL */
async function ask(url) {
  const sent = Date.now();
  const response = await fetch(`${url}/readyz`, { cache: 'no-store', credentials: 'omit' });
  const came = Date.now();
  const { time } = await response.json();
  return { tookMs: came - sent, aheadMs: Date.parse(time) - (sent + came) / 2 };
}

/**
 * Syncs with the node's clock periodically, using the sample with the shortest round trip.
 * @param {string} url the node's base URL
 */
export async function followClock(url) {
  for (;;) {
    const answers = [];
    for (let i = 0; i < TRIES; i += 1) {
      const answer = await ask(url).catch(() => null);
      if (Number.isFinite(answer?.aheadMs)) answers.push(answer);
    }
    answers.sort((a, b) => a.tookMs - b.tookMs);
    const [best] = answers;
    const slackMs = Math.max(OFF_MS, (best?.tookMs ?? 0) / 2);
    if (best && Math.abs(best.aheadMs - aheadMs) > slackMs) {
      aheadMs = Math.abs(best.aheadMs) > slackMs ? best.aheadMs : 0;
    }
    await pause(AGAIN_MS);
  }
}
