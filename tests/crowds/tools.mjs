// What the long runs with crowds share: tiny streams, many cheap clients, and goals.
import assert from 'node:assert/strict';
import http from 'node:http';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { startNode } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { ffmpeg, send } from '../e2e/lib/services.mjs';
import { KEYS, sign } from '../e2e/lib/tokens.mjs';
import { OUT, until } from '../e2e/lib/wait.mjs';
import { cpuSeconds } from '../peers/measure.mjs';

/** So many nodes share the machine that a slow one must not count as dead. This program is the viewers' proxy. */
export const PATIENT = {
  RUST_LOG: 'warn',
  HEADWATER_AUTH__PROXIES: '127.0.0.1',
  HEADWATER_CLUSTER__ELECTION_MIN: '2s',
  HEADWATER_CLUSTER__ELECTION_MAX: '4s',
  HEADWATER_CLUSTER__SUSPECT_AFTER: '4s',
  HEADWATER_CLUSTER__PROPOSE_WITHIN: '9s',
};
export const GUESTS = {
  HEADWATER_ROOMS__GUESTS: '**',
  HEADWATER_ROOMS__SUBJECT_RATE: '0',
  HEADWATER_ROOMS__ADDRESS_RATE: '0',
};
/** Streams need a token, except below `open`. */
export const TICKETS = { ...KEYS, ...PATIENT, HEADWATER_AUTH__RULES: '[{streams="open/*",play="anyone"}]' };

const agent = new http.Agent({ keepAlive: true, maxFreeSockets: 4096 });

/** A request of viewer number `viewer`, who has an address of its own. The status is 0 if there is no answer. */
export function request(node, route, { viewer = 0, body } = {}) {
  const address = `10.${viewer >> 16}.${(viewer >> 8) & 255}.${viewer & 255}`;
  const headers = { 'x-forwarded-for': address, ...(body && { 'content-type': 'application/json' }) };
  const start = performance.now();
  return new Promise((resolve) => {
    const finish = (status, text) => resolve({ status, text, ms: performance.now() - start });
    const options = { agent, headers, method: body ? 'POST' : 'GET' };
    const sent = http.request(node.url + route, options, (response) => {
      let text = '';
      response.on('data', (chunk) => (text += chunk)).on('end', () => finish(response.statusCode, text));
    });
    sent.on('error', (error) => finish(0, error.message)).end(body && JSON.stringify(body));
  });
}

/** Starts `work(0)`, `work(1)` and so on, evenly over `seconds`, and returns their results. */
export async function spread(count, seconds, work) {
  const start = performance.now();
  const running = [];
  for (let number = 0; number < count; number += 1) {
    const early = start + (number * seconds * 1000) / count - performance.now();
    if (early > 2) await sleep(early);
    running.push(work(number));
  }
  return Promise.all(running);
}

/** An operator's change to a room, which must succeed. */
export async function change(node, method, resource, body) {
  const response = await send(node, method, `/api/v1/rooms/${resource}`, body);
  assert.ok(response.ok, `${resource}: ${response.status} ${await response.clone().text()}`);
  return response.json();
}

/** Bids as a guest, and returns how many milliseconds the receipt took. */
export async function bid(node, room, amount) {
  const body = { kind: 'bid', id: String(amount), lot: '1', amount };
  const { text, ms } = await request(node, `/rooms/${room}?name=bidder`, { body });
  assert.match(text, /"accepted":true/);
  return ms;
}

let clip;

/** One encoder sends 64x36 at five frames a second under all these names, with a keyframe each second. */
export async function publish(node, streams) {
  if (!clip) {
    clip = path.join(OUT, 'crowd.flv');
    ffmpeg(
      `-f lavfi -i testsrc2=size=64x36:rate=5 -t 900 -pix_fmt yuv420p -preset ultrafast -c:v libx264 -g 5 ${clip}`,
    );
  }
  const address = (stream) => `rtmp://127.0.0.1:${node.ports.rtmp}/${stream}?token=${sign({ publish: stream })}`;
  const outputs = streams.flatMap((stream) => ['-c', 'copy', '-f', 'flv', address(stream)]);
  const name = `crowd-encoder-${path.basename(streams[0])}`;
  const encoder = new Program(name, 'ffmpeg', ['-nostdin', '-loglevel', 'error', '-re', '-i', clip, ...outputs]);
  const hasVideo = async () => (await node.api(`/api/v1/streams/${streams.at(-1)}`)).tracks.length > 0;
  await until('the streams are live', hasVideo, 120_000);
  return encoder;
}

export async function startRelays(origin, count, env) {
  const relays = [];
  for (let number = 0; number < count; number += 1) {
    relays.push(
      await startNode(`crowd-relay-${number}`, { env, args: ['--region', 'far'], join: origin, relay: true }),
    );
  }
  return relays;
}

/** The CPU seconds that `nodes` use during `work`, and how long that takes. */
export async function cpuDuring(nodes, work) {
  const used = () => nodes.reduce((sum, node) => sum + cpuSeconds(node), 0);
  const before = used();
  const start = performance.now();
  const result = await work();
  return { cpu: used() - before, seconds: (performance.now() - start) / 1000, result };
}

/** Prints a figure, and fails the run at its end if the goal is missed. */
export function goal(text, isMet) {
  console.log(`${isMet ? 'met' : 'MISSED'}: ${text}`);
  if (!isMet) process.exitCode = 1;
}

export async function end(...all) {
  agent.destroy();
  await Promise.all(all.flat().map((one) => one.kill()));
}
