// 8,000 sales of 200 lots come to an origin while bids go on. Then a second origin joins.
// Each bid waits for the disk. With TMPDIR=/dev/shm there is none, so what remains is the node's own delay.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { startNode } from '../e2e/lib/node.mjs';
import { countOr } from '../e2e/lib/options.mjs';
import { percentile, until } from '../e2e/lib/wait.mjs';
import { GUESTS, PATIENT, bid, change, end, goal } from './tools.mjs';

const SALES = countOr(8_000);
const DESCRIPTION = 'A plain oak chair with a woven seat. '.repeat(7).trim();
const rows = Array.from({ length: 200 }, (_, lot) => `${lot + 1},Chair ${lot + 1},${DESCRIPTION},10\n`);
const catalogue = `lot,title,description,start\n${rows.join('')}`;

const env = { ...PATIENT, ...GUESTS, HEADWATER_AUTH__OPEN: 'true' };
const origin = await startNode('crowd-origin', { env });
await change(origin, 'PUT', 'auction/-/lots/1', {});
let amount = 0;

const probe = await fs.promises.open(path.join(origin.data, 'probe'), 'w');

/** The floor of a bid: writes one block beside the node's files, and returns how many milliseconds its sync took. */
async function bareSync() {
  const start = performance.now();
  await probe.write(Buffer.alloc(4096), { position: 0 });
  await probe.datasync();
  return performance.now() - start;
}

/** Collects the results of `measure` until `signal` aborts. */
async function repeat(measure, pauseMs, signal) {
  const times = [];
  while (!signal.aborted) {
    times.push(await measure());
    if (pauseMs) await sleep(pauseMs);
  }
  return times;
}

const p99AndMost = (times) => [0.99, 1].map((share) => Math.round(percentile(times, share)));

/** Bids until `work` is done. */
async function bidDuring(what, work, pauseMs = 10) {
  const start = performance.now();
  const working = new AbortController();
  const [result, bids, syncs] = await Promise.all([
    work().finally(() => working.abort()),
    repeat(() => bid(origin, 'auction', (amount += 1)), pauseMs, working.signal),
    repeat(bareSync, 10, working.signal),
  ]);
  const seconds = Math.round((performance.now() - start) / 1000);
  const [p99, most] = p99AndMost(bids);
  const [bareP99, bareMost] = p99AndMost(syncs);
  goal(`${what} in ${seconds} s; ${bids.length} bids meanwhile: p99 ${p99} ms, at most ${most} ms`, most <= 100);
  console.log(`  bare syncs on the same disk: p99 ${bareP99} ms, at most ${bareMost} ms`);
  console.log(`  syncs of the log so far that took over 50 ms: ${await slowSyncs()}`);
  return result;
}

async function metric(name) {
  const lines = (await (await fetch(`${origin.url}/metrics`)).text()).split('\n');
  return Number(lines.find((line) => line.startsWith(`headwater_cluster_${name} `))?.split(' ')[1] ?? 0);
}

const snapshotBytes = () => metric('snapshot_bytes');

async function slowSyncs() {
  return (await metric('log_sync_seconds_count')) - (await metric('log_sync_seconds_bucket{le="0.05"}'));
}

await bidDuring(`${SALES} catalogues`, async () => {
  for (let number = 0; number < SALES; number += 1) {
    await change(origin, 'PUT', `house-${number}/-/sale`, { currency: 'EUR' });
    const upload = { method: 'POST', headers: { 'content-type': 'text/csv' }, body: catalogue };
    const response = await fetch(`${origin.url}/api/v1/rooms/house-${number}/-/lots`, upload);
    assert.equal(response.status, 200, await response.text());
    if (number % 1000 === 999) console.log(`${number + 1} sales`);
  }
});

const earlier = await snapshotBytes();
console.log(`the last snapshot has ${earlier >> 20} MiB; the next follows ${earlier >> 14} entries`);
await bidDuring(
  'a snapshot of all',
  () => until('it is made', async () => (await snapshotBytes()) > earlier, 900_000),
  0,
);
const memory = fs.readFileSync(`/proc/${origin.program.child.pid}/status`, 'utf8').match(/VmHWM:\s*(\d+)/)[1];
console.log(`it has ${Math.round((await snapshotBytes()) / 2 ** 20)} MiB; memory peaked at ${memory >> 10} MiB`);

const join = () => startNode('crowd-second', { env, join: origin, readyWithinMs: 600_000 });
const second = await bidDuring('a second origin is ready', join);
assert.equal((await second.api(`/api/v1/rooms/house-${SALES - 1}`)).lots.length, 200);
await probe.close();
await end(second, origin);
