// Tracks the node's wall clock. Latency is measured against timestamps from nodes, and the viewer's
// own clock may be off by seconds.
import { pause } from '../sdk/waiting.js';

const SAMPLES = 3;
const SYNC_INTERVAL_MS = 60_000;
/** Offsets below this, or below half the round-trip time, are measurement noise. */
const TOLERANCE_MS = 200;
let offsetMs = 0;

/** Unix time in milliseconds by the node's clock; by the local clock until the first sync. */
export const nodeTime = () => Date.now() + offsetMs;

/** @param {string} url the node's base URL */
async function measureOffset(url) {
  const sent = Date.now();
  const response = await fetch(`${url}/readyz`, { cache: 'no-store', credentials: 'omit' });
  const received = Date.now();
  /** @type {{time: string}} */
  const { time } = await response.json();
  return { rttMs: received - sent, offsetMs: Date.parse(time) - (sent + received) / 2 };
}

/**
 * Syncs with the node's clock periodically, using the sample with the shortest round trip.
 * @param {string} url the node's base URL
 */
export async function followClock(url) {
  for (;;) {
    const samples = [];
    for (let i = 0; i < SAMPLES; i += 1) {
      const sample = await measureOffset(url).catch(() => null);
      if (sample && Number.isFinite(sample.offsetMs)) samples.push(sample);
    }
    samples.sort((a, b) => a.rttMs - b.rttMs);
    const [best] = samples;
    const toleranceMs = Math.max(TOLERANCE_MS, (best?.rttMs ?? 0) / 2);
    if (best && Math.abs(best.offsetMs - offsetMs) > toleranceMs) {
      offsetMs = Math.abs(best.offsetMs) > toleranceMs ? best.offsetMs : 0;
    }
    await pause(SYNC_INTERVAL_MS);
  }
}
