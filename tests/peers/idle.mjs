// The memory of each server, ten seconds after its start.
import { setTimeout as sleep } from 'node:timers/promises';
import { header, mebibytes, rows } from './measure.mjs';
import { PEERS, headwater, inTurn } from './servers.mjs';

header('Headwater', ...Object.keys(PEERS));
await rows(1, async () => {
  const found = await inTurn([headwater, ...Object.values(PEERS)], async (server) => {
    await sleep(10_000);
    return ['VmRSS', 'RssFile'].map((field) => mebibytes(server, field));
  });
  return {
    'resident memory, MiB': found.map(([all]) => all),
    "of which the program's own files": found.map(([, files]) => files),
  };
});
