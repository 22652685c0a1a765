// Polling, reports and percentiles.
import fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

export const OUT = path.resolve(import.meta.dirname, '../../out');
fs.mkdirSync(OUT, { recursive: true });

const POLL_MS = 50;
/** A wait that takes this share of its limit is printed: a slower machine may fail it. */
const CLOSE_CALL = 0.6;

/** Polls until `probe` returns something truthy, and returns that. On timeout, fails with the last result. */
export async function until(what, probe, timeoutMs = 20_000) {
  const deadline = Date.now() + timeoutMs;
  let last;
  while (Date.now() < deadline) {
    try {
      last = await probe();
      const takenMs = timeoutMs - (deadline - Date.now());
      if (last && takenMs > CLOSE_CALL * timeoutMs) console.log(`close call, ${takenMs} of ${timeoutMs} ms: ${what}`);
      if (last) return last;
    } catch (error) {
      last = error;
    }
    await sleep(POLL_MS);
  }
  const seen = last instanceof Error ? last.message : JSON.stringify(last);
  throw new Error(`not within ${timeoutMs / 1000} s: ${what} (last seen: ${seen})`);
}

/** Writes a report beside the logs and prints it. */
export function report(name, figures) {
  fs.writeFileSync(path.join(OUT, `${name}.json`), `${JSON.stringify(figures, null, 2)}\n`);
  console.log(`${name}: ${JSON.stringify(figures)}`);
}

export function percentile(values, fraction) {
  const sorted = values.slice().sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * fraction))] ?? null;
}
