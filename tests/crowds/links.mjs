// The packets between 20 relays: idle, with 40 streams, after a read of the API at each, and once the streams have ended.
import fs from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { startNode } from '../e2e/lib/node.mjs';
import { until } from '../e2e/lib/wait.mjs';
import { PATIENT, end, goal, publish, startRelays } from './tools.mjs';

const RELAYS = 20;

/** UDP datagrams a second and relay. The run has a network of its own. */
async function packets() {
  const sent = () => {
    const lines = fs.readFileSync('/proc/net/snmp', 'utf8').match(/^Udp: .*/gm);
    const [names, values] = lines.map((line) => line.split(' '));
    return Number(values[names.indexOf('OutDatagrams')]);
  };
  const before = sent();
  await sleep(5_000);
  return Math.round((sent() - before) / 5 / RELAYS);
}

const origin = await startNode('crowd-origin', { env: PATIENT });
const relays = await startRelays(origin, RELAYS, { ...PATIENT, HEADWATER_RELAY__HOT: 'live/*' });
await sleep(3_000);
console.log(`without streams, each relay has ${await packets()} packets a second`);

const streams = Array.from({ length: 40 }, (_, number) => `live/${number}`);
const encoder = await publish(origin, streams);
await sleep(10_000);
const before = await packets();
console.log(`with 40 streams, ${before}`);
for (const relay of relays) {
  await fetch(`${relay.url}/hls/live/0/index.m3u8`);
  await relay.api('/api/v1/streams/live/0');
  await relay.api('/api/v1/streams/live/0/-/history');
}
const after = await packets();
goal(`after reads of the API at each, ${after}`, after <= 1.1 * before);

await encoder.stop();
await until(
  'the streams have ended',
  async () => (await fetch(`${relays[0].url}/api/v1/streams/live/0`)).status === 404,
  60_000,
);
await sleep(3_000);
console.log(`while their hops are open and carry nothing, ${await packets()}`);
await end(relays, origin);
