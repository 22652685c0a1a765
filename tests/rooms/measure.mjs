// The rooms' figures in `docs/performance.md`; started by `tests/run long rooms`.
import { execFile } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { BINARY, startCluster } from '../e2e/lib/node.mjs';

const CLIENTS = '200';
const HOLD = '10s';

const run = async (program, args) => (await promisify(execFile)(program, args)).stdout;
const load = (...args) => run(path.join(path.dirname(BINARY), 'headwater-loadtest'), ['room', '--hold', HOLD, ...args]);

const env = { HEADWATER_ROOMS__GUESTS: 'load/**', HEADWATER_ROOMS__SUBJECT_RATE: '0', RUST_LOG: 'warn' };
const nodes = await startCluster('rooms', 3, { env });
try {
  const cluster = await nodes[0].api('/api/v1/cluster');
  const leader = nodes.find(({ name }) => name === cluster.nodes.find(({ id }) => id === cluster.leader).name);
  const script = path.join(leader.data, 'delete.lua');
  fs.writeFileSync(script, 'wrk.method = "DELETE"');
  console.log(`Bare Raft log: ${CLIENTS} clients at the leader, one entry per request`);
  const bare = await run('wrk', [
    '-t1',
    `-c${CLIENTS}`,
    `-d${HOLD}`,
    '--latency',
    '-s',
    script,
    `${leader.url}/api/v1/cluster/nodes/${leader.name}/drain`,
  ]);
  console.log(
    bare
      .split('\n')
      .filter((line) => /^ +(50|99)%|Requests\/sec|Non-2xx|errors/.test(line))
      .join('\n'),
  );

  const bidders = ['--server', nodes.map(({ url }) => url).join(), '--bidders', CLIENTS];
  for (const [what, ...args] of [
    ['one lot, a bid a second each'],
    ['one lot, without pause', '--bid-rate', '0'],
    ['a lot each, without pause', '--bid-rate', '0', '--lots', CLIENTS],
  ]) {
    console.log(`\n${CLIENTS} bidders on three origins: ${what}`);
    process.stdout.write(await load(...bidders, ...args));
  }
  for (const chatters of ['2', '20']) {
    console.log(`\n10,000 listeners on one node, ${chatters} chat messages a second`);
    process.stdout.write(
      await load('--server', nodes[0].url, '--stream', 'load/chat', '--listeners', '10000', '--chatters', chatters),
    );
  }
} finally {
  for (const node of nodes) await node.kill();
}
