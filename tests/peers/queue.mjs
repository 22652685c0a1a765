// A WebRTC viewer of 2.5 Mb/s behind a link with a short queue: batches must not add to what the queue drops.
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { startNode } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { until } from '../e2e/lib/wait.mjs';
import { LOADTEST, header, loadtest, words } from './measure.mjs';

const NODE = '10.213.0.1';
const VIEWER = '10.213.0.2';
const SECONDS = 12;
/** Mb/s and KB. The first two just hold the stream's keyframes of about 50 KB. */
const LINKS = [
  [4, 56],
  [20, 50],
  [20, 25],
];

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

const shape = (megabits, kilobytes) =>
  run(`tc qdisc replace dev near root tbf rate ${megabits}mbit burst 3000 limit ${kilobytes * 1000}`);

/** The link narrows once the viewer plays, since the backlog of its start would overflow the queue. */
async function watch(link, query) {
  shape(1000, 10_000);
  const line = `view --stream load-0 --whep 1 --whep-path /whep/{stream}${query} --ramp 1s --hold ${SECONDS + 3}s`;
  const server = { ...node, url: `http://${NODE}:${node.ports.http}` };
  const report = loadtest(server, line, {}, words(atViewer));
  await sleep(4000);
  shape(...link);
  const before = [dropped(), await sendCalls()];
  await sleep(SECONDS * 1000);
  const drops = dropped() - before[0];
  const calls = (await sendCalls()) - before[1];
  const [{ counts }] = (await report).viewers;
  return `${drops} packets dropped, ${counts.lost} frames lost, ${Math.round(calls / SECONDS)} calls a second`;
}

header('without a target', 'with a target of 500 ms');
for (const link of LINKS) {
  const cells = [await watch(link, ''), await watch(link, '?target_latency_ms=500')];
  console.log(`| ${link[0]} Mb/s, a queue of ${link[1]} KB | ${cells.join(' | ')} |`);
}
await Promise.all([publisher.stop(), network.kill()]);
await node.stop();
