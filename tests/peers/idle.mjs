// The private memory of each server, ten seconds after its start.
import { setTimeout as sleep } from 'node:timers/promises';
import { privateMebibytes } from '../e2e/lib/memory.mjs';
import { header, row } from './measure.mjs';
import { PEERS, headwater, inTurn } from './servers.mjs';

async function idleMemory({ program }) {
  await sleep(10_000);
  return privateMebibytes(program);
}

header('Headwater', ...Object.keys(PEERS));
await row('private memory, MiB', 1, () => inTurn([headwater, ...Object.values(PEERS)], idleMemory));
