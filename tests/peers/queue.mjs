// A WebRTC viewer of 2.5 Mb/s behind a link of 5 Mb/s with a short queue: batches must not add to what the queue drops.
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { startNode } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { until } from '../e2e/lib/wait.mjs';
import { LOADTEST, header, loadtest, words } from './measure.mjs';

const [NODE, VIEWER] = ['10.213.0.1', '10.213.0.2'];
const SECONDS = 12;
/** The stream's keyframes have about 50 KB. */
const QUEUES_KB = [20, 40, 60];

function run(line) {
  const [program, ...args] = words(line);
  return execFileSync(program, args, { encoding: 'utf8' });
}

const network = new Program('queue-network', 'unshare', words('--net sleep 3600'));
const namespaceOf = (pid) => fs.readlinkSync(`/proc/${pid}/ns/net`);
await until('the viewer has a network', () => namespaceOf(network.child.pid) !== namespaceOf('self'));
const atViewer = `nsenter --net --target ${network.child.pid}`;
run(`ip link add near type veth peer name far netns ${network.child.pid}`);
for (const [at, device, address] of [
  ['', 'near', NODE],
  [atViewer, 'far', VIEWER],
]) {
  run(`${at} ip address add ${address}/24 dev ${device}`);
  run(`${at} ip link set ${device} up`);
}

const node = await startNode('queue', { everywhere: ['http', 'webrtc'], env: { HEADWATER_AUTH__OPEN: 'true' } });
const publisher = new Program(
  'queue-publisher',
  LOADTEST,
  words(`publish --server ${node.url} --srt 127.0.0.1:${node.ports.srt} --publish srt:1 --stamp slice --hold 10m`),
);
await node.live('load-0');

const dropped = () => JSON.parse(run('tc -statistics -json qdisc show dev near'))[0].drops;
const sendCalls = async () =>
  Number(/^headwater_webrtc_send_calls_total (\d+)/m.exec(await (await fetch(`${node.url}/metrics`)).text())[1]);

/** What happens once the viewer has played for five seconds. */
async function watch(query) {
  const line = `view --stream load-0 --whep 1 --whep-path /whep/{stream}${query} --ramp 4s --hold ${SECONDS + 2}s`;
  const server = { ...node, url: `http://${NODE}:${node.ports.http}` };
  const report = loadtest(server, line, {}, words(atViewer));
  await sleep(6000);
  const before = [dropped(), await sendCalls()];
  await sleep(SECONDS * 1000);
  const [drops, calls] = [dropped() - before[0], (await sendCalls()) - before[1]];
  const [{ counts }] = (await report).viewers;
  return `${drops} packets dropped, ${counts.lost} frames lost, ${Math.round(calls / SECONDS)} calls a second`;
}

header('without a target', 'with a target of 500 ms');
for (const kilobytes of QUEUES_KB) {
  run(`tc qdisc replace dev near root tbf rate 5mbit burst 3000 limit ${kilobytes * 1000}`);
  console.log(`| a queue of ${kilobytes} KB | ${await watch('')} | ${await watch('?target_latency_ms=500')} |`);
}
await Promise.all([publisher.stop(), network.kill()]);
await node.stop();
