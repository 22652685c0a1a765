// Stored settings, tokens and the audit log while nodes freeze and die, on three origins and a relay.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { after, afterEach, before, test } from 'node:test';
import { ports, startCluster, startNode } from '../lib/node.mjs';
import { call, must } from '../lib/operator.mjs';
import { Program } from '../lib/processes.mjs';
import { checksums, scratchFolder, serve } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const folder = scratchFolder();
const FILE = `${folder}/headwater.toml`;
const ENV = {
  RUST_LOG: 'info,headwater_record::recordings=debug,headwater_observe::history=debug',
  HEADWATER_RECORDING__FOLDERS: folder,
  // A busy machine must not cause an election in the middle of a change.
  HEADWATER_CLUSTER__ELECTION_MIN: '1500ms',
  HEADWATER_CLUSTER__ELECTION_MAX: '2s',
  HEADWATER_CLUSTER__PROPOSE_WITHIN: '3s',
  // A frozen node is still asked.
  HEADWATER_CLUSTER__SUSPECT_AFTER: '5s',
  // A stream outlives its owner until the test publishes it again.
  HEADWATER_INGEST__RECONNECT_WINDOW: '1m',
};
const VIDEO = '-re -f lavfi -i testsrc2=size=160x90:rate=10 -c:v libx264 -preset ultrafast -g 10';
const running = [];
let origins, relay;

const api = (node, request, body) => must(node, null, request, body);
const signal = (name, nodes) => nodes.forEach(({ program }) => program.child.kill(name));
const freeze = (...nodes) => signal('SIGSTOP', nodes);
const hasLogged = ({ program }, words) => fs.readFileSync(program.logPath, 'utf8').includes(words);
const audit = async (node, query) => (await api(node, `GET audit?limit=1000&${query}`)).entries;

/** Lets all nodes run, and returns the origins once they have recovered, their leader first. */
function thaw() {
  signal('SIGCONT', [...origins, relay]);
  return until(
    'the cluster is whole',
    async () => {
      for (const node of origins)
        await api(node, 'PUT settings/captions/probe', { streams: node.name, languages: 'de' });
      const { nodes } = await api(origins[0], 'GET cluster');
      assert.ok(nodes.every(({ state }) => state === 'up'));
      const { name } = nodes.find(({ leader }) => leader);
      return origins.toSorted((one, other) => (other.name === name) - (one.name === name));
    },
    60_000,
  );
}

function ffmpeg(name, words) {
  running.push(new Program(`outages-${name}`, 'ffmpeg', `-nostdin ${words}`.split(' ')));
  return running.at(-1);
}

async function publish(t, node, stream) {
  const encoder = ffmpeg(stream.replace('/', '-'), `${VIDEO} -f flv rtmp://127.0.0.1:${node.ports.rtmp}/${stream}`);
  t.after(() => encoder.kill());
  await node.live(stream);
  return encoder;
}

/** Publishes a recorded stream at `owner`, and returns how to switch and to list its recordings at `asked`. */
async function record(t, owner, asked, id) {
  const stream = `live/${id}`;
  await api(asked, `PUT settings/record/${id}`, { streams: stream, to: `${folder}/${id}` });
  await publish(t, owner, stream);
  const newest = (what, check) =>
    until(what, async () => {
      const [recording] = (await api(asked, `GET recordings?stream=${stream}`)).recordings;
      return check(recording) && recording;
    });
  const isLong = ({ start, end }) => Date.parse(end) - Date.parse(start) >= 3000;
  return {
    turn: (enabled) => api(asked, `PATCH settings/record/${id}`, { enabled }),
    recorded: () => newest('it is recorded', (recording) => recording.state === 'recording' && isLong(recording)),
    finished: () => newest('it is finished', ({ state }) => state === 'finished'),
  };
}

before(async () => {
  fs.writeFileSync(FILE, `[[record]]\nstreams = "live/recorded"\nto = "${folder}/recordings"`);
  running.push(...(origins = await startCluster('outages', 3, { env: ENV, args: ['--config', FILE] })));
  const options = { env: ENV, join: origins[0], relay: true, args: ['--name', 'edge'] };
  running.push((relay = await startNode('outages-relay', options)));
});
afterEach(() => signal('SIGCONT', [...origins, relay]));
after(() => Promise.all(running.map((one) => one.kill())));

test('a change and a new token key do not wait for frozen nodes, which get them later', async () => {
  const [leader, , frozen] = await thaw();
  const sign = async () => (await api(leader, 'POST tokens', { admin: true, expires_in: '1h' })).token;
  const old = await sign();
  freeze(frozen, relay);
  const [{ etag }] = await Promise.all([
    api(leader, 'PUT settings/captions/missed', { streams: 'missed', languages: 'fr' }),
    api(leader, 'POST token-key/rotate'),
  ]);
  const token = await sign();
  await thaw();
  assert.equal((await api(frozen, 'GET settings/captions/missed')).etag, etag);
  for (const node of [frozen, relay]) {
    await until('it has the new key', () => must(node, token, 'GET streams'));
    assert.equal((await call(node, old, 'GET streams')).status, 401);
  }
});

test('changes on their way to a leader that dies are stored with their audit entries, or not at all', async () => {
  const [leader, asked, frozen] = await thaw();
  // The leader waits for this origin's check of each change, so the other changes queue up at it.
  freeze(frozen);
  const ids = ['a', 'b', 'c', 'd'];
  const put = (id) => call(asked, null, `PUT settings/renditions/${id}`, { streams: id, ladder: '144p' });
  const requests = ids.map(put);
  const confirmed = await Promise.race(requests);
  assert.equal(confirmed.status, 201);
  await leader.program.kill();
  const unconfirmed = (await Promise.all(requests)).filter(({ status }) => status !== 201);
  assert.ok(unconfirmed.length > 0);
  for (const { status, json } of unconfirmed) assert.match(`${status} ${json.detail}`, /^503 .*read the entry/);

  await leader.restart();
  await thaw();
  const logged = async () => (await audit(asked, 'search=renditions')).map(({ details }) => details.id).sort();
  const stored = (await api(asked, 'GET settings/renditions')).entries.map(({ id }) => id).sort();
  assert.ok(stored.includes(confirmed.json.id));
  assert.deepEqual(await logged(), stored);
  for (const id of ids) assert.equal((await put(id)).status, stored.includes(id) ? 200 : 201);
  assert.deepEqual(await logged(), ids);
});

test('a recording whose section is removed without a majority is finished once there is one', async (t) => {
  const [owner, ...others] = await thaw();
  await publish(t, owner, 'live/recorded');
  const states = async () => (await api(others[0], 'GET recordings')).recordings.map(({ state }) => state).join();
  await until('it is recorded', async () => (await states()) === 'recording');
  freeze(...others);
  fs.writeFileSync(FILE, '');
  signal('SIGHUP', [owner]);
  await until('the write fails', () => hasLogged(owner, 'cannot begin or end a recording yet'));
  assert.ok(!hasLogged(owner, 'a recording is finished'));
  await thaw();
  await until(
    'it is finished',
    async () => hasLogged(owner, 'a recording is finished') && (await states()) === 'finished',
  );
});

test('a recording that is turned off and on repeats no frame', async (t) => {
  const [owner, asked] = await thaw();
  const { turn, recorded, finished } = await record(t, owner, asked, 'switched');
  const first = await recorded();
  await turn(false);
  await finished();
  await turn(true);
  const second = await recorded();
  assert.ok(Date.parse(second.start) >= Date.parse(first.end) - 1000, 'they share at most a segment');
  const frames = checksums(`-i ${asked.url}/vod/live/switched/clip.mp4?from=${first.start}&to=${second.end}`);
  assert.ok(frames.length >= 50);
  assert.equal(new Set(frames).size, frames.length);
});

test('the next owner finishes a recording that was turned off while its stream had none', async (t) => {
  const [next, owner] = await thaw();
  const { turn, recorded, finished } = await record(t, owner, next, 'orphan');
  const { id } = await recorded();
  await owner.program.kill();
  t.after(() => owner.restart());
  await turn(false);
  await until('the owner is missed', async () =>
    (await api(next, 'GET cluster')).nodes.some(({ state }) => state !== 'up'),
  );
  assert.equal((await recorded()).id, id);
  await publish(t, next, 'live/orphan');
  assert.equal((await finished()).id, id);
});

test('a drained origin hands its camera over, and keeps a source that dials it', async (t) => {
  const [asked] = await thaw();
  await publish(t, asked, 'live/feed');
  const port = await ports();
  const sources = {
    called: `srt://127.0.0.1:${asked.ports.srt}?streamid=read:live/feed`,
    dialled: `srt://127.0.0.1:${port}?mode=listener`,
  };
  for (const [id, from] of Object.entries(sources)) {
    await api(asked, `PUT settings/pull/${id}`, { stream: `cam/${id}`, from });
    t.after(() => api(asked, `DELETE settings/pull/${id}`));
  }
  const states = async (id) => (await api(asked, `GET cluster/sources?stream=cam/${id}`)).sources;
  await until('an origin listens', async () => (await states('dialled')).some(({ state }) => state === 'connecting'));
  const sender = ffmpeg('sender', `${VIDEO} -f mpegts srt://127.0.0.1:${port}?connect_timeout=30000`);
  t.after(() => sender.kill());
  const puller = async (id) => (await states(id)).find(({ state }) => state === 'connected')?.node;
  const [called, dialled] = await Promise.all(
    Object.keys(sources).map((id) => until(`${id} is pulled`, () => puller(id))),
  );
  const publisher = async () => (await api(asked, 'GET cluster/streams/cam/dialled')).publisher.since;
  const since = await until('it is published', publisher);

  for (const node of new Set([called, dialled])) {
    await api(asked, `PUT cluster/nodes/${node}/drain`);
    t.after(() => api(asked, `DELETE cluster/nodes/${node}/drain`));
  }
  await until('another origin has the stream', async () => {
    const { node, state } = await api(asked, 'GET cluster/streams/cam/called');
    return state === 'live' && ![called, dialled].includes(node);
  });
  assert.deepEqual([await puller('dialled'), await publisher()], [dialled, since]);
});

test('a stream’s last hour outlasts its owner, and then the origins that had copied it', async (t) => {
  const [other, owner] = await thaw();
  const points = async (node) => (await api(node, 'GET streams/live/charted/-/history')).points;
  const encoder = await publish(t, owner, 'live/charted');
  const [{ time }] = await until('it is measured', async () => (await points(owner)).length > 0 && points(owner));
  await encoder.kill();
  const hasStep = async (node) => (await points(node)).some((point) => point.time === time && point.publisher);
  const line = `copied step=${time / 10_000} unreachable=[]`;
  const copied = (node) => until(`${node.name} has copied it`, () => hasLogged(node, line), 60_000);

  await Promise.all(origins.map(copied));
  await owner.program.kill();
  assert.ok(await hasStep(other));
  await owner.restart();
  await copied(owner);
  const rest = origins.filter((node) => node !== owner);
  await Promise.all(rest.map(({ program }) => program.kill()));
  t.after(() => Promise.all(rest.map((node) => node.restart())));
  assert.ok(await hasStep(owner));
});

test('a new leader collects a relay’s viewers, and without origins the relay shows its own', async (t) => {
  const [leader, owner, third] = await thaw();
  await publish(t, owner, 'live/far');
  const history = (node) => api(node, 'GET streams/live/far/-/history');
  const report = () => fetch(`${relay.url}/cmcd/live/far`, { method: 'POST', body: 'sid="fan",sta=p' });
  const viewers = async (node) => (await api(node, 'GET streams/live/far')).quality.viewers;
  await fetch(`${relay.url}/hls/live/far/index.m3u8`);
  const [{ time }] = await until('the relay has a viewer', async () => {
    await report();
    const watched = (await history(relay)).points.filter((point) => point.viewers);
    return watched.length > 0 && watched;
  });
  t.after(() => Promise.all([...origins, relay].filter(({ program }) => !program.alive).map((node) => node.restart())));
  await leader.program.kill();
  const line = `copied step=${time / 10_000 + 2} `;
  await until('both origins have copied it', () => hasLogged(owner, line) && hasLogged(third, line), 60_000);
  await relay.program.kill();
  for (const node of [owner, third]) {
    assert.equal((await history(node)).points.find((point) => point.time === time).viewers, 1, node.name);
  }

  await relay.restart();
  await fetch(`${relay.url}/hls/live/far/index.m3u8`);
  await until('it has the viewer again', async () => (await report()) && (await history(relay)).watch_seconds > 0);
  await Promise.all([owner, third].map(({ program }) => program.kill()));
  await until('it shows its own viewer', async () => (await report()) && (await history(relay)).peak_viewers === 1);
  assert.deepEqual((await history(relay)).unreachable.toSorted(), [owner.name, third.name].toSorted());
  assert.equal(await viewers(relay), 1);
});

test('a relay keeps its audit entries and webhook events until an origin is back', async (t) => {
  const [origin] = await thaw();
  const hook = await serve(() => ({}));
  t.after(hook.stop);
  await api(origin, 'PUT settings/webhooks/shop', { url: hook.url, events: ['session.started', 'session.ended'] });
  await publish(t, origin, 'live/watched');
  ffmpeg('viewer', `-i srt://127.0.0.1:${relay.ports.srt}?streamid=read:live/watched -c copy -f null -`);
  const heard = (name) =>
    hook.requests
      .map(({ body }) => JSON.parse(body))
      .find(({ event, session }) => event === name && session.protocol === 'srt');
  const { session } = await until('the viewer plays', () => heard('session.started'));

  await Promise.all(origins.map(({ program }) => program.kill()));
  await api(relay, `DELETE sessions/${session.id}`);
  await until('the hand-over fails', () => hasLogged(relay, 'entries of the audit log wait'));
  await Promise.all(origins.map((node) => node.restart()));
  assert.equal((await until('the webhook hears of it', () => heard('session.ended'), 60_000)).session.id, session.id);
  const kicks = async () => (await audit(origin, 'operation=endSession')).map(({ node }) => node).join();
  await until('it is in the audit log', async () => (await kicks()) === 'edge');
});
