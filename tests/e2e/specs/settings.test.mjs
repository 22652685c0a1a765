// Stored settings on three origins and a relay, none of whose files has a list section. The tests build on each other.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHmac } from 'node:crypto';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { BINARY, ROOT, ports, startCluster, startNode } from '../lib/node.mjs';
import { call, must } from '../lib/operator.mjs';
import { Program } from '../lib/processes.mjs';
import { checksums, downloadText, scratchFolder, serve } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const folder = scratchFolder();
const ENV = {
  HEADWATER_RECORDING__FOLDERS: `${folder}/recordings`,
  HEADWATER_STEERING__URL: 'https://live.example.org/steering.json',
  // A busy machine must not cause an election in the middle of a change.
  HEADWATER_CLUSTER__ELECTION_MIN: '1500ms',
  HEADWATER_CLUSTER__ELECTION_MAX: '2s',
  HEADWATER_CLUSTER__PROPOSE_WITHIN: '3s',
};
const SECRET = 'hush-0123456789-0123456789-0123456789';
const ANY_SECRET = /hush|s3#cret/;
const running = [];
let origins, relay, target, camera, admin, ticket;

const api = (request, body, node = origins[1]) => must(node, admin, request, body);
const playlist = (node, stream, query = `token=${ticket}`) => `${node.url}/hls/${stream}/index.m3u8?${query}`;
const statusOf = async (url) => (await fetch(url)).status;
const recordings = async (node) => (await api('GET recordings?stream=cam/gate', null, node)).recordings;
const cli = (words, input) => execFileSync(BINARY, words.split(' '), { encoding: 'utf8', stdio: 'pipe', input });

before(async () => {
  const port = await ports();
  camera = `rtsp://admin:s3#cret@127.0.0.1:${port}/main`;
  running.push(new Program('settings-camera', '/usr/bin/python3', [`${ROOT}/tests/e2e/lib/camera.py`, String(port)]));
  running.push(...(origins = await startCluster('settings', 3, { env: ENV })));
  const options = { env: ENV, join: origins[0], relay: true, args: ['--name', 'edge'] };
  running.push((relay = await startNode('settings-relay', options)));
  running.push((target = await startNode('settings-target', { env: { HEADWATER_INGEST__POLICY: 'replace' } })));
  admin = (await must(origins[0], null, 'POST tokens', { admin: true, sub: 'shop', expires_in: 3600 })).token;
});
after(() => Promise.all(running.map((one) => one.kill())));

/** The camera is protected, and has been played, restreamed and recorded since this call. */
async function assertCameraWorks(node, since) {
  assert.equal(await statusOf(playlist(node, 'cam/gate', '')), 401);
  const isNew = (time) => Date.parse(time) >= since;
  await until(
    'it is restreamed',
    async () => isNew((await target.api('/api/v1/streams/copy/gate')).publisher.since),
    60_000,
  );
  await until('it is recorded', async () => (await recordings(node)).some(({ end }) => isNew(end)), 60_000);
  await until('it has a playlist', () => downloadText(playlist(node, 'cam/gate')));
  assert.ok(new Set(checksums(`-i ${playlist(node, 'cam/gate')} -frames:v 15`, { map: '0:v:0' })).size > 10);
}

test('an admin token sets up a protected, recorded, restreamed camera', async () => {
  await api('PUT settings/auth.rules/gate', { streams: 'cam/*', play: 'token', publish: 'nobody' });
  await api('PUT settings/record/gate', { streams: 'cam/gate', to: `${folder}/recordings/cams`, keep: '30d' });
  await api('PUT settings/push/gate', {
    streams: 'cam/gate',
    to: `rtmp://127.0.0.1:${target.ports.rtmp}/copy/gate?k=${SECRET}`,
  });
  await api('PUT settings/pull/gate', { stream: 'cam/gate', from: camera });
  ticket = (await api('POST tokens', { play: ['cam/*'], sub: 'viewer', expires_in: '1h' })).token;
  await assertCameraWorks(relay, 0);
  const { sources } = await api('GET cluster/sources', null, relay);
  const connected = sources.filter(({ state }) => state === 'connected');
  assert.deepEqual(
    connected.map(({ direction, id }) => `${direction} ${id}`),
    ['pull gate', 'push gate'],
  );
  const [{ node, recording }] = (await api('GET cluster/streams', null, relay)).streams;
  assert.deepEqual([node, recording], [connected[0].node, true]);
});

test('writers at three origins lose no update', async () => {
  const path = 'settings/steering.pathways/counter';
  await api(`PUT ${path}`, { name: 'cdn', url: 'https://cdn.example.org', weight: 0 });
  for (let round = 0; round < 5; round += 1) {
    const { etag, json } = await call(origins[round % 3], admin, `GET ${path}`);
    assert.equal(json.weight, round);
    const write = (node) => call(node, admin, `PUT ${path}`, { ...json, weight: round + 1 }, { 'if-match': etag });
    assert.deepEqual((await Promise.all(origins.map(write))).map(({ status }) => status).sort(), [200, 412, 412]);
  }
  await until('the relay steers', async () => (await relay.api('/steering.json'))['PATHWAY-PRIORITY'][0] === 'cdn');
  await api(`DELETE ${path}`);
});

test('every section is in force at the relay, which gets none of their secrets', async (t) => {
  const hook = await serve(() => ({}));
  t.after(hook.stop);
  const streams = ['cam/paid'];
  const entries = {
    'auth.users': { name: 'ann', password: SECRET, play: ['cam/*'] },
    'auth.keys': { secret: SECRET },
    webhooks: { url: `${hook.url}/${SECRET}`, secret: SECRET, events: ['session.started'] },
    drm: { streams },
    ads: { streams, vast: `${hook.url}/?key=${SECRET}`, slate: 'https://example.org/slate.png' },
    captions: { streams, languages: ['de'] },
    angles: { streams: ['cam/paid', 'cam/side'] },
    'play.rules': { streams, target_latency: '4321ms' },
    pull: { stream: 'cam/paid', from: camera, when: 'watched' },
    renditions: { streams: 'cam/gate', ladder: ['144p'] },
  };
  for (const [section, entry] of Object.entries(entries)) await api(`PUT settings/${section}/more`, entry);
  const hasRendition = async () => /x144/.test(await downloadText(playlist(relay, 'cam/gate')));
  await until('the live stream gets its ladder', hasRendition);
  const paid = await until(
    'a user plays',
    () => downloadText(playlist(relay, 'cam/paid', `user=ann&pass=${SECRET}`)),
    40_000,
  );
  assert.match(paid, /TYPE=SUBTITLES.*"de"/);
  assert.match(await downloadText(new URL(paid.match(/^[^#\n].*/m)[0], playlist(relay, 'cam/paid'))), /EXT-X-KEY/);
  const status = await downloadText(`${relay.url}/play/cam/paid/-/status?token=${ticket}`);
  for (const part of [/4321/, /slate\.png/, /cam\/side/]) assert.match(status, part);
  assert.match((await call(origins[2], admin, 'DELETE settings/drm/more')).json.detail, /while it is live/);

  const url = `srt://127.0.0.1:${relay.ports.srt}?streamid=read:cam/gate:${ticket}`;
  const viewer = new Program('settings-viewer', 'ffmpeg', `-nostdin -i ${url} -c copy -f null -`.split(' '));
  t.after(() => viewer.kill());
  const { body, headers } = await until('the webhook hears of it', () =>
    hook.requests.find((one) => /"srt"/.test(one.body)),
  );
  const [, time, signature] = headers['headwater-signature'].match(/t=(\d+),v1=(\w+)/);
  assert.equal(signature, createHmac('sha256', SECRET).update(`${time}.${body}`).digest('hex'));
  await until('the history has it', async () => (await api('GET streams/cam/gate/-/history')).watch_seconds > 0);
  await api(`DELETE sessions/${JSON.parse(body).session.id}`, null, relay);
  const kick = await until(
    'the kick is in the audit log',
    async () => (await api('GET audit?operation=endSession')).entries[0],
  );
  assert.deepEqual([kick.subject, kick.node], ['shop', 'edge']);
  assert.equal((await call(relay, admin, 'GET settings/pull')).json.type, 'not-an-origin');

  const cache = fs.readdirSync(relay.data, { recursive: true }).find((name) => name.endsWith('directory'));
  const cached = () => fs.readFileSync(`${relay.data}/${cache}`, 'latin1');
  await until('the relay has saved its copy', () => cached().includes('renditions'));
  const printed = ['list', 'list --json', 'export'].map((words) => cli(`settings ${words} --api ${origins[0].url}`));
  const logs = [...origins, relay].map(({ program }) => fs.readFileSync(program.logPath, 'utf8'));
  for (const text of [cached(), ...printed, ...logs, JSON.stringify(await api('GET audit'))]) {
    assert.doesNotMatch(text, ANY_SECRET);
  }
  for (const section of ['renditions', 'pull', 'webhooks']) await api(`DELETE settings/${section}/more`);
  await until('the ladder is gone', async () => !(await hasRendition()));
});

test('the command line changes single keys, and exports a valid file', () => {
  const at = `--api ${origins[2].url}`;
  assert.match(cli(`settings set auth.rules open --file - ${at}`, '{"streams":"a","play":"anyone"}'), /^stored/);
  assert.match(cli(`settings set auth.rules open streams=a,b/* ${at}`), /^changed/);
  assert.throws(() => cli(`settings set auth.rules open paly=token ${at}`), /unknown key/);
  assert.throws(() => cli(`settings set pull gaet enabled=false ${at}`), /a new entry "gaet".*`stream` is missing/);
  fs.writeFileSync(`${folder}/export.toml`, cli(`settings export auth.rules ${at}`));
  assert.match(cli(`check ${folder}/export.toml`), /Streams b\/\*: ANYONE may play/);
  assert.match(cli(`settings delete auth.rules open ${at}`), /^deleted/);
});

test('it is all there after every node was killed, also before there is a quorum', async () => {
  const stored = await api('GET settings/pull');
  await Promise.all([...origins, relay].map(({ program }) => program.kill()));
  const since = Date.now();
  const first = origins[1].restart();
  const alone = await until('one origin answers', () => call(origins[1], admin, 'GET settings/pull'));
  assert.deepEqual(alone.json, stored);
  const [refused, { unreachable }] = await Promise.all([
    call(origins[1], admin, 'DELETE settings/pull/gate'),
    api('GET cluster/streams'),
  ]);
  assert.deepEqual([refused.json.type, unreachable], ['no-quorum', ['settings-1', 'settings-3']]);
  await Promise.all([first, ...[origins[0], origins[2], relay].map((node) => node.restart())]);
  await assertCameraWorks(relay, since);
});

test('it is all there after a restore, with the tokens and the audit log', async () => {
  const node = origins[1];
  const stored = cli(`settings list --json --api ${node.url}`);
  cli(`cluster backup ${folder}/backup --api ${node.url}`);
  await Promise.all([...origins, relay].map((one) => one.kill()));
  const since = Date.now();
  cli(`cluster restore ${folder}/backup --data ${origins[0].data}`);
  await origins[0].restart();
  origins[1] = origins[0];
  assert.equal(cli(`settings list --json --api ${origins[0].url}`), stored);
  await assertCameraWorks(origins[0], since);
  assert.equal((await api('GET audit?search=settings/pull/gate')).entries[0].subject, 'shop');
});

test('entries that are turned off keep their secrets and their recordings', async () => {
  const turn = (section, enabled) => api(`PATCH settings/${section}/gate`, { enabled });
  const directions = async () => (await api('GET cluster/sources')).sources.map(({ direction }) => direction).join();
  await turn('record', false);
  await until('it is finished', async () => (await recordings())[0].state === 'finished');
  const [finished] = await recordings();
  assert.equal(await statusOf(`${origins[0].url}${finished.preview}index.m3u8?recording=${finished.id}`), 200);
  assert.match((await call(origins[0], admin, 'POST streams/cam/gate/-/record')).json.detail, /turned off/);
  await turn('push', false);
  await until('the restream ends', async () => (await directions()) === 'pull');

  const protect = () => call(origins[0], admin, 'PUT settings/drm/gate', { streams: 'cam/gate' });
  assert.match((await protect()).json.detail, /enabled = false/);
  await turn('pull', false);
  await until('the stream has ended', async () => (await protect()).status === 201, 60_000);
  assert.equal(await directions(), '');
  await api('DELETE settings/drm/gate');

  const since = Date.now();
  for (const section of ['record', 'push', 'pull']) await turn(section, true);
  await assertCameraWorks(origins[0], since);
  assert.equal((await recordings())[1].id, finished.id);
});

test('the last origin keeps its camera while it drains', async () => {
  const publishedSince = async () => (await api('GET streams/cam/gate')).publisher.since;
  const since = await publishedSince();
  const drain = `cluster/nodes/id:${(await api('GET cluster')).this}/drain`;
  await api(`PUT ${drain}`);
  const drainedAt = Date.now();
  await until('it is still recorded', async () => Date.parse((await recordings())[0].end) > drainedAt + 1000);
  await api(`DELETE ${drain}`);
  assert.equal(await publishedSince(), since);
});

/** Waits until the first origin has finished a recording that the API does not list. */
function uploaded(id) {
  const finished = new RegExp(`a recording is finished.*${id}`);
  return until('it is uploaded', () => finished.test(fs.readFileSync(origins[0].program.logPath, 'utf8')));
}

test('a change that hides recordings says so, and they return when it is undone', async () => {
  const [{ id }] = await recordings();
  const { warnings } = await api('PATCH settings/record/gate', { streams: 'cam/gaet' });
  assert.match(warnings.join(), /no longer covers all of cam\/gate/);
  await uploaded(id);
  await api('PATCH settings/record/gate', { streams: 'cam/gate' });
  await until('a new one has begun', async () => (await recordings())[0].id !== id);
  assert.equal((await recordings())[1].id, id);
});

test('deleting its entry finishes a recording', async () => {
  const entry = await api('GET settings/record/gate');
  const [{ id }] = await recordings();
  await api('DELETE settings/record/gate');
  await uploaded(id);
  await api('PUT settings/record/gate', { ...entry, automatic: false });
  assert.equal((await recordings())[0].state, 'finished');
});

test('an entry is refused if the file of any origin does not allow it', async () => {
  running.push(await startNode('settings-bare', { join: origins[0], args: ['--name', 'bare'] }));
  const refusal = async (to) =>
    (await call(origins[0], admin, 'PUT settings/record/b', { streams: 'b', to })).json.detail;
  assert.match(await refusal(`${folder}/elsewhere`), /^to: .*\[recording\]/);
  assert.match((await api('GET settings/record/gate', null, running.at(-1))).problem, /\[recording\]/);
  assert.match(await refusal(`${folder}/recordings/b`), /origin bare: to:/);
});
