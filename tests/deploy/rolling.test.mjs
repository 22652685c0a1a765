// Three origins and two relays find each other and are replaced one by one, as the Helm chart has it, under 50 viewers.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import fs from 'node:fs';
import http from 'node:http';
import path from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch, open, waitForFrames } from '../e2e/lib/browser.mjs';
import { BINARY, FAVOUR, ports } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { OUT, report, until } from '../e2e/lib/wait.mjs';
import { Pods } from './pods.mjs';

const STREAM = 'live/show';
const LOADTEST = path.join(path.dirname(BINARY), 'headwater-loadtest');
const FREEZE_MAX_MS = 1000;
/** The chart's `minReadySeconds`. */
const READY_FOR_MS = 5000;
const WRITE_INTERVAL_MS = 250;

const isReady = (node) =>
  fetch(`${node.url}/readyz`).then(
    ({ ok }) => ok,
    () => false,
  );

async function firstReady(nodes) {
  for (const node of nodes) if (await isReady(node)) return node;
  return null;
}

/** Stands in for the chart's Service over the ready origins. */
async function joinService(t, origins) {
  const server = http.createServer(async (request, response) => {
    const origin = await firstReady(origins);
    if (!origin) return response.destroy();
    const passOn = (answer) => answer.pipe(response.writeHead(answer.statusCode, answer.headers));
    return request.pipe(http.request(origin.url + request.url, { method: 'POST', headers: request.headers }, passOn));
  });
  const port = await ports();
  server.listen(port, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${port}`;
}

/** An encoder that reconnects at once, to an origin that is ready. */
async function publish(origins, signal) {
  while (!signal.aborted) {
    const origin = await firstReady(origins);
    const encoder = new Program('rolling-encoder', LOADTEST, [
      'publish',
      '--server',
      origin.url,
      '--rtmp',
      `127.0.0.1:${origin.ports.rtmp}`,
      '--publish',
      'rtmp:1',
      '--stream',
      'show',
      '--size',
      '320x180',
      '--bitrate',
      '300kbps',
      '--hold',
      '10m',
    ]);
    const isPublishing = () =>
      origin.api('/api/v1/sessions').then(
        ({ sessions }) => sessions.some(({ role }) => role === 'publisher'),
        () => false,
      );
    await until('the encoder has connected', async () => signal.aborted || !encoder.alive || isPublishing());
    while (!signal.aborted && (await isPublishing())) await sleep(20);
    await encoder.kill();
  }
}

/** Waits as Kubernetes does before it stops the next pod: until this one has been ready without a break. */
function untilAvailable(node) {
  let unreadyAt = Date.now();
  const isAvailable = async () => {
    if (!(await isReady(node))) unreadyAt = Date.now();
    return Date.now() - unreadyAt >= READY_FOR_MS;
  };
  return until(`${node.name} is available`, isAvailable, 120_000);
}

/** Revokes a token, which takes a majority of the origins. */
async function write(origin) {
  const response = await fetch(`${origin.url}/api/v1/tokens/${randomUUID()}`, { method: 'DELETE' });
  assert.equal(response.status, 204, `a write at ${origin.name}: ${await response.text()}`);
}

/** Replaces the origins from the last to the first, while the others write. Returns the number of writes. */
async function rollOrigins(pods, origins) {
  let writes = 0;
  for (const node of origins.toReversed()) {
    const others = origins.filter((origin) => origin !== node);
    const writeAtOthers = async () => {
      await Promise.all(others.map(write));
      writes += others.length;
    };
    const writeDuring = async (step) => {
      const ended = step.then(() => true);
      while (!(await Promise.race([ended, sleep(WRITE_INTERVAL_MS)]))) await writeAtOthers();
    };
    await writeDuring(node.program.stop());
    assert.equal(node.program.ended, '0');
    // A pod can take long to start, so the others must do without it.
    await writeAtOthers();
    pods.replace(node);
    await writeDuring(untilAvailable(node));
  }
  return writes;
}

async function rollRelays(pods, relays) {
  for (const node of relays) {
    assert.equal(await node.program.stop(), '0');
    pods.replace(node);
    await untilAvailable(node);
  }
}

function recordFreezes() {
  const { video } = window.playerOf('whep');
  let last = performance.now();
  window.freeze = 0;
  const onFrame = (now) => {
    window.freeze = Math.max(window.freeze, now - last);
    last = now;
    video.requestVideoFrameCallback(onFrame);
  };
  video.requestVideoFrameCallback(onFrame);
}

let freezes;

test('a rolling upgrade keeps the majority and all viewers', async (t) => {
  const origins = [];
  const relays = [];
  const done = new AbortController();
  const settings = (more) =>
    Object.fromEntries(Object.entries(more).map(([key, value]) => [`HEADWATER_CLUSTER__${key}`, value]));
  const shared = { JOIN_URL: await joinService(t, origins), RELAY_SECRET: 'the-secret-of-the-relays' };
  const pods = new Pods(t);
  const start = async (list, name, more) =>
    list.push(await pods.start(name, settings({ ...shared, NAME: name, ...more })));
  t.after(() => {
    done.abort();
    return Promise.all([...origins, ...relays].map((node) => node.kill()));
  });
  await Promise.all([
    ...[0, 1, 2].map((at) =>
      start(origins, `origin-${at}`, {
        JOIN_SECRET: 'the-secret-of-the-origins',
        ADVERTISE: Pods.addressOf(`origin-${at}`),
        FIRST: 'origin-0',
        FORGET_RELAYS_AFTER: '2s',
      }),
    ),
    ...[0, 1].map((at) => start(relays, `relay-${at}`, { ROLE: 'relay', EPHEMERAL: 'true' })),
  ]);
  origins.sort((one, other) => one.name.localeCompare(other.name));
  const isWhole = async () => {
    const { nodes } = await origins[0].api('/api/v1/cluster');
    return (
      nodes.length === 5 && nodes.every(({ state, voter, role }) => state === 'up' && voter === (role === 'origin'))
    );
  };
  await until('the cluster has formed', isWhole);
  const publishing = publish(origins, done.signal);
  await until('the stream is live', () => origins[0].api(`/api/v1/streams/${STREAM}`), 60_000);

  const figures = path.join(OUT, 'rolling-viewers.json');
  // It stands for 48 devices. With only a process's share of a busy machine, their handshakes would wait for each other.
  const viewers = new Program('rolling-viewers', FAVOUR, [
    LOADTEST,
    'view',
    '--stream',
    STREAM,
    '--whep',
    '24',
    '--hls',
    '24',
    '--ramp',
    '2s',
    '--hold',
    '10m',
    '--json',
    figures,
    ...[...relays, ...origins].flatMap(({ url }) => ['--server', url]),
  ]);
  t.after(() => viewers.kill());
  const browser = await launch();
  t.after(() => browser.close());
  const pages = [];
  for (const protocol of ['webrtc', 'http']) {
    pages.push(
      await open(browser, `rolling-${protocol}`, `${origins[2].url}/play/${STREAM}?protocol=${protocol}`, {
        viewport: { width: 400, height: 300 },
      }),
    );
    await waitForFrames(pages.at(-1), 'whep', { frames: 90 });
  }
  await Promise.all(pages.map((page) => page.evaluate(recordFreezes)));

  // Kubernetes rolls both at the same time.
  const [writes] = await Promise.all([rollOrigins(pods, origins), rollRelays(pods, relays)]);
  await until('the old relays are forgotten', isWhole);
  await Promise.all(pages.map((page) => waitForFrames(page, 'whep')));
  const [webrtc, byHttp] = await Promise.all(pages.map((page) => page.evaluate(() => Math.round(window.freeze))));
  viewers.child.kill('SIGINT');
  await viewers.exited;
  done.abort();
  await publishing;
  const [whep, hls] = JSON.parse(fs.readFileSync(figures, 'utf8')).viewers;
  // An HLS viewer's buffer covers a gap between its parts.
  freezes = {
    browser: { webrtc, http: byHttp },
    generated: { whep: whep.counts.longest_gap_us / 1000, hls: hls.hls.stalls.max_ms ?? 0 },
  };
  report('rolling', { ...freezes, writes });
  assert.deepEqual(
    [whep, hls].map(({ failed, without_frames: without }) => failed + without),
    [0, 0],
  );

  await origins[1].program.kill();
  fs.rmSync(origins[1].data, { recursive: true });
  pods.replace(origins[1]);
  await untilAvailable(origins[1]);
  await until('an origin with a new disk has replaced itself', isWhole);
});

test('during it, no viewer’s video stands for more than a second', () => {
  assert.ok(Math.max(...Object.values(freezes).flatMap(Object.values)) < FREEZE_MAX_MS, JSON.stringify(freezes));
});
