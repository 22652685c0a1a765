// Gives 3 origins and 30 relays the crowd that the simulation had, and compares the origins' counts. Their CPU, scaled
// by the simulation of a million, is what origins need for that many.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { startCluster } from '../e2e/lib/node.mjs';
import { sign } from '../e2e/lib/tokens.mjs';
import { OUT, until } from '../e2e/lib/wait.mjs';
import {
  GUESTS,
  PATIENT,
  TICKETS,
  change,
  cpuDuring,
  end,
  goal,
  publish,
  request,
  spread,
  startRelays,
} from './tools.mjs';

const STREAM = 'live/final';
/** Its voters are guests, since a viewer's open connection needs no further check either. */
const ROOM = 'open/final';
const [twin, million] = ['twin', 'final'].map((name) =>
  JSON.parse(fs.readFileSync(path.join(OUT, `crowd-${name}.json`), 'utf8')),
);

const origins = await startCluster('crowd', 3, { env: { ...TICKETS, ...GUESTS } });
const relays = await startRelays(origins[0], twin.relays, { ...PATIENT, ...GUESTS });
const encoder = await publish(origins[1], [STREAM]);
const relayOf = (viewer) => relays[(Math.imul(viewer, 0x9e37_79b1) >>> 8) % relays.length];
const listening = new AbortController();
for (const { url } of relays) {
  const { body } = await fetch(`${url}/rooms/${ROOM}/-/events?name=listener`, { signal: listening.signal });
  body.pipeTo(new WritableStream()).catch((error) => assert.ok(listening.signal.aborted, error));
}

async function arrive(viewer, relay = relayOf(viewer)) {
  const token = sign({ play: STREAM, room: ['chat'], sub: `fan-${viewer}`, max_sessions: 1 });
  const answers = await Promise.all([
    request(relay, `/hls/${STREAM}/index.m3u8?token=${token}`, { viewer }),
    request(relay, `/rooms/${STREAM}?token=${token}`, { viewer, body: { kind: 'ping' } }),
  ]);
  return answers.every(({ status }) => status === 200);
}

async function takePart(voter) {
  const say = (body) => request(relayOf(voter), `/rooms/${ROOM}?name=fan-${voter}`, { viewer: voter, body });
  const [vote] = await Promise.all([
    say({ kind: 'vote', id: 'vote', poll: 'best', choice: voter % 4 }),
    voter % 3 === 0 && say({ kind: 'reaction', id: 'reaction', reaction: '👏' }),
    voter % 10 === 0 && say({ kind: 'chat', id: 'chat', text: 'Goal!' }),
  ]);
  return vote.text.includes('"accepted":true');
}

/** The calls of that kind that the origins have answered, and their bytes. */
async function counts(kind) {
  const texts = await Promise.all(origins.map(async ({ url }) => (await fetch(`${url}/metrics`)).text()));
  const sum = (name) => {
    const pattern = new RegExp(`^headwater_cluster_${name}_total\\{kind="${kind}"\\} (.*)`, 'm');
    return texts.reduce((total, text) => total + Number(text.match(pattern)?.[1] ?? 0), 0);
  };
  return { calls: sum('calls'), bytes: sum('call_bytes') };
}

async function compare(phase, kind, [count, seconds, secondsAtMillion], work) {
  const before = await counts(kind);
  const measured = await cpuDuring(origins, () => spread(count, seconds, work));
  const after = await counts(kind);
  assert.equal(measured.result.filter(Boolean).length, count, `${phase}: some were refused`);
  const [simulated, large] = [twin, million].map((figures) => figures.origins[phase][kind]);
  let growth = 0;
  for (const measure of ['calls', 'bytes']) {
    const real = after[measure] - before[measure];
    const ratio = real / simulated[measure];
    goal(`${phase}: ${real} ${measure}, ${ratio.toFixed(2)} of the simulation's`, ratio >= 0.5 && ratio <= 2);
    growth = Math.max(growth, large[measure] / real);
  }
  const cpu = measured.cpu - idleCores * measured.seconds;
  const cores = ((cpu * growth) / secondsAtMillion).toFixed(1);
  console.log(`${phase}: ${cpu.toFixed(2)} s of CPU; at a million, at most ${cores} cores at all origins together`);
}

let early = 1_000_000;
for (const relay of relays) await until('a viewer plays', () => arrive((early += 1), relay));
const idle = await cpuDuring(origins, () => sleep(10_000));
const idleCores = idle.cpu / idle.seconds;
console.log(`idle: ${idleCores.toFixed(3)} cores at all origins together, for ${relays.length} relays`);

await compare('arriving', 'access', [twin.viewers, twin.arrival_seconds, million.arrival_seconds], (it) => arrive(it));
const poll = { question: 'Best player?', choices: ['A', 'B', 'C', 'D'], counted: true };
await change(origins[0], 'PUT', `${ROOM}/-/polls/best`, poll);
await sleep(1_000);
await compare('voting', 'room', [twin.viewers / 3, 10, 10], takePart);
await change(origins[0], 'POST', `${ROOM}/-/polls/best/close`);
const [{ votes }] = (await origins[0].api(`/api/v1/rooms/${ROOM}`)).polls;
assert.deepEqual(votes, Array(4).fill(twin.viewers / 12));
listening.abort();
await end(encoder, relays, origins);
