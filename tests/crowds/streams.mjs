// The CPU of a bid at an origin that owns one stream, and at one that owns a thousand.
import { setTimeout as sleep } from 'node:timers/promises';
import { startNode } from '../e2e/lib/node.mjs';
import { GUESTS, TICKETS, bid, change, cpuDuring, end, goal, publish } from './tools.mjs';

const BIDS = 5_000;

const origin = await startNode('crowd-origin', { env: { ...TICKETS, ...GUESTS } });
await change(origin, 'PUT', 'open/auction/-/lots/1', {});
let amount = 0;

/** In microseconds, less what the streams take meanwhile. */
async function cpuOfBid() {
  const idle = await cpuDuring([origin], () => sleep(10_000));
  const busy = await cpuDuring([origin], async () => {
    for (let count = 0; count < BIDS; count += 1) await bid(origin, 'open/auction', (amount += 1));
  });
  return Math.round(((busy.cpu - (idle.cpu / idle.seconds) * busy.seconds) / BIDS) * 1e6);
}

const encoders = [await publish(origin, ['live/first'])];
const few = await cpuOfBid();
for (let first = 0; first < 999; first += 111) {
  const streams = Array.from({ length: 111 }, (_, number) => `live/${first + number}`);
  encoders.push(await publish(origin, streams));
}
const many = await cpuOfBid();
goal(`a bid takes ${few} µs beside one stream, and ${many} µs beside 1,000`, many <= 1.5 * few);
await end(encoders, origin);
