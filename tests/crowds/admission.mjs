// 3,000 viewers a second arrive at a relay that is 160 ms from its origin, each with a limit of one session.
import { udpLink } from '../e2e/lib/longlink.mjs';
import { ports, startNode } from '../e2e/lib/node.mjs';
import { sign } from '../e2e/lib/tokens.mjs';
import { percentile, until } from '../e2e/lib/wait.mjs';
import { PATIENT, TICKETS, cpuDuring, end, goal, publish, request, spread } from './tools.mjs';

const PER_SECOND = 3_000;
const SECONDS = 10;
const COUNT = PER_SECOND * SECONDS;

const port = await ports();
const link = await udpLink(port, { delayMs: 80 });
const far = `127.0.0.1:${link.port}`;
const listen = { HEADWATER_CLUSTER__LISTEN: `127.0.0.1:${port}`, HEADWATER_CLUSTER__ADVERTISE: far };
const origin = await startNode('crowd-origin', { env: { ...TICKETS, ...listen } });
const env = { ...PATIENT, HEADWATER_CLUSTER__JOIN: far };
const relay = await startNode('crowd-relay', { env, args: ['--region', 'far'], join: origin, relay: true });
const encoder = await publish(origin, ['live/final']);

const arrive = (viewer, subject) => {
  const token = sign({ play: 'live/final', ...subject });
  return request(relay, `/hls/live/final/index.m3u8?token=${token}`, { viewer });
};
await until('one viewer plays', async () => (await arrive(0, {})).status === 200);
const kinds = {
  'a subject each': (viewer) => ({ sub: `fan-${viewer}`, max_sessions: 1 }),
  'one subject': () => ({ sub: 'stadium', max_sessions: COUNT }),
};
for (const [index, [kind, subjectOf]] of Object.entries(kinds).entries()) {
  const crowd = () => spread(COUNT, SECONDS, (viewer) => arrive(index * COUNT + viewer, subjectOf(viewer)));
  const { cpu, seconds, result } = await cpuDuring([origin], crowd);
  const waits = result.map(({ status, ms }) => (status === 200 ? ms : Infinity));
  const refused = result.filter(({ status }) => status !== 200);
  const p99 = Math.round(percentile(waits, 0.99));
  console.log(`${kind}: the origin takes ${Math.round((cpu / COUNT) * 1e6)} µs a viewer`, refused[0] ?? '');
  const text = `${COUNT} viewers in ${seconds.toFixed(1)} s, ${refused.length} refused, p99 ${p99} ms`;
  goal(text, p99 <= 2_000 && seconds <= SECONDS + 2);
}
link.stop();
await end(encoder, relay, origin);
