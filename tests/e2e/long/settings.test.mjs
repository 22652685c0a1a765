// Two equal clusters, one of them with thousands of stored settings: how long a viewer's start and a change take.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { publishRtmp } from '../lib/encoders.mjs';
import { ports, startNode } from '../lib/node.mjs';
import { must } from '../lib/operator.mjs';
import { STRICT, countOr } from '../lib/options.mjs';
import { download, downloadText, scratchFolder } from '../lib/services.mjs';
import { percentile, report, until } from '../lib/wait.mjs';

const COUNT = countOr(10_000);
const STREAM = 'cam/live';
const folder = scratchFolder();
const unused = await ports();
const ENTRIES = [
  (name) => ['auth.rules', { streams: [name, `${name}/*`], play: 'token' }],
  (name) => ['pull', { stream: name, from: `rtsp://user:password@127.0.0.1:${unused}/${name}`, when: 'watched' }],
  (name) => ['record', { streams: name, to: folder, keep: '30d' }],
  (name) => ['push', { streams: name, to: `rtmp://127.0.0.1:${unused}/${name}` }],
  (name) => ['play.rules', { streams: name, target_latency: '2s' }],
  (name) => ['auth.users', { name, password: 'long enough', play: name }],
  (name) => ['ads', { streams: name }],
  (name) => ['drm', { streams: name }],
];

async function timed(work) {
  const start = performance.now();
  await work();
  return Math.round((performance.now() - start) * 100) / 100;
}

/** The first origin stores `count` entries, and then two more origins and a relay join it. */
async function start(t, name, count) {
  const env = { HEADWATER_RECORDING__FOLDERS: folder };
  const nodes = [await startNode(name, { env })];
  t.after(() => Promise.all(nodes.map((node) => node.kill())));
  const storingMs = await timed(async () => {
    for (let number = 0; number < count; number += 1) {
      const [section, entry] = ENTRIES[number % ENTRIES.length](`cam/${number}`);
      await must(nodes[0], null, `PUT settings/${section}/cam-${number}`, entry);
      if (number % 1000 === 999) console.log(`${number + 1} entries`);
    }
  });
  for (const relay of [false, false, true]) {
    nodes.push(await startNode(`${name}-${nodes.length}`, { env, join: nodes[0], relay }));
  }
  const api = (request, body) => must(nodes[1], null, request, body);
  await api('PUT settings/auth.rules/live', { streams: STREAM, play: 'token', publish: 'anyone', order: 1 });
  const { token } = await api('POST tokens', { play: STREAM, expires_in: '1d' });
  const encoder = publishRtmp(`${name}-encoder`, nodes[1], STREAM, { size: '160x90', gop: 15 });
  t.after(() => encoder.kill());
  return { nodes, api, token, storingMs, starts: [], changes: [] };
}

/** What a player asks for before its first media. */
async function startViewer({ nodes, token }) {
  await download(`${nodes[3].url}/play/${STREAM}/-/status?token=${token}`);
  const first = `${nodes[3].url}/hls/${STREAM}/index.m3u8?token=${token}`;
  const second = new URL((await downloadText(first)).match(/^[^#\n].*/m)[0], first);
  await download(new URL((await downloadText(second)).match(/MAP:URI="(.*?)"/)[1], second));
}

async function changeEverywhere({ nodes, api }, isOpen) {
  await api('PATCH settings/auth.rules/live', { play: isOpen ? 'anyone' : 'token' });
  const follows = async ({ url }) => (await fetch(`${url}/play/${STREAM}/-/status`)).ok === isOpen;
  await Promise.all(nodes.map((node) => until('the rule is in force', () => follows(node))));
}

const megabytes = ({ program }) =>
  Math.round(fs.readFileSync(`/proc/${program.child.pid}/status`, 'utf8').match(/RssAnon:\s*(\d+)/)[1] / 1024);

test(`${COUNT} entries slow neither a viewer's start nor a change`, async (t) => {
  const full = await start(t, 'settings-many', COUNT);
  const clusters = [await start(t, 'settings-few', 0), full];
  for (const cluster of clusters) await until('it plays', () => timed(() => startViewer(cluster)));
  // Both playlists reach their full length.
  await sleep(12_000);
  for (let round = 0; round < 500; round += 1) {
    for (const cluster of clusters) cluster.starts.push(await timed(() => startViewer(cluster)));
  }
  for (const cluster of clusters) {
    for (let round = 0; round < 20; round += 1) {
      cluster.changes.push(await timed(() => changeEverywhere(cluster, round % 2 === 0)));
    }
  }
  const [few, many] = clusters.map(({ starts, changes, nodes }) => ({
    startMs: [0.5, 0.99].map((share) => percentile(starts, share)),
    longestChangeMs: Math.max(...changes),
    megabytes: nodes.map(megabytes),
  }));
  report('settings', { few, many, storedPerSecond: Math.round((COUNT * 1000) / full.storingMs) });
  const { sections } = await full.api('GET settings');
  assert.equal(
    sections.reduce((sum, { entries }) => sum + entries, 0),
    COUNT + 1,
  );
  if (STRICT) assert.ok(many.startMs[0] < 1.1 * few.startMs[0] && many.longestChangeMs < 1000);
});
