// An operator makes each change of the manual while a cluster has a publisher, viewers, bids and a recording.
// Throughout, a new viewer can start by HTTPS at every ready node, and nothing that was acknowledged is lost.
import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import fs from 'node:fs';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { publishRtmp } from '../lib/encoders.mjs';
import { Audience, Connection, startViewer, withoutPass } from '../lib/https-viewers.mjs';
import { startNode } from '../lib/node.mjs';
import { must } from '../lib/operator.mjs';
import { Issuers } from '../lib/pebble.mjs';
import { Node, TIMEOUT_MS, bidsGoOn, findLeader, keepBidding } from '../lib/releases.mjs';
import { SECRET, verify } from '../lib/sale-api.mjs';
import { checksums, scratchFolder, serve } from '../lib/services.mjs';
import { report, until } from '../lib/wait.mjs';

const STREAM = 'auction/live';
const AUCTION = { room: STREAM, lot: '7', receipts: [] };
const CLIP = { size: '320x180', rate: 30, more: ['-b:v', '150k'] };
const CAMERAS = ['gate', 'door', 'hall', 'yard'];
/** The default of `[ingest] reconnect_window`, within which the publisher is back. */
const STALL_MAX_MS = 10_000;
/** A source returns to its first-choice origin within a minute, and then connects. */
const SPREAD_TIMEOUT_MS = 75_000;
const LONG_LIFE_S = 90 * 86_400;
const SHORT_LIFE_S = 60;

const folder = scratchFolder();
const issuers = new Issuers('changes');
const domainOf = (name) => `${name}.example.test`;

function newNode(name, host, role = 'origin') {
  const node = new Node(name, host, { run: 'changes', folder, env: issuers.env });
  return Object.assign(node, { role, domain: domainOf(name), ports: { rtmp: 1935 } });
}

const origins = ['eu-1', 'eu-2', 'eu-3'].map((name, index) => newNode(name, index + 1));
const fourth = newNode('eu-4', 4);
const relay = newNode('us-1', 5, 'relay');
/** The cluster's present members. */
const nodes = [...origins];
/** What the operator keeps in the nodes' files. `keys` has the sections that `token new-key` prints. */
const config = {
  directory: null,
  domains: [domainOf('live'), ...origins.map(({ domain }) => domain)],
  keys: new Map(),
  joinUrl: origins[2].url,
  relaySecret: 'the-first-secret-that-admits-relays',
  webhookSecret: 'the-first-secret-of-the-webhook',
};
const audience = new Audience(nodes, issuers.roots, STREAM);
const publisher = { credentials: null, program: null, connections: 0 };
const showEnds = new AbortController();
let loops, receiver, cameraServer, cameraEncoder, recording, firstSpread, ofRemovedKey;

function writeConfig(node) {
  const ofRelay = `
    role = "relay"
    join_url = "${config.joinUrl}"`;
  const ofOrigin = `
    [rooms]
    subject_rate = 0
    address_rate = 0
    [[record]]
    streams = "${STREAM}"
    to = "${folder}/recordings"
    [[webhooks]]
    url = "${receiver.url}"
    events = ["stream.started", "stream.ended"]
    streams = ["${STREAM}"]
    secret = "${config.webhookSecret}"
    [[auth.keys]]
    secret = "${SECRET}"
    ${[...config.keys.values()].join('\n')}`;
  const text = `
    data = "${node.name}"
    bind = "${node.ip}"
    [http.tls]
    listen = "${node.ip}:8443"
    [http.tls.acme]
    domains = ${JSON.stringify(config.domains)}
    directory = "${config.directory}"
    [cluster]
    name = "${node.name}"
    http = ["https://${node.domain}:8443"]
    relay_secret = "${config.relaySecret}"
    ${node.role === 'relay' ? ofRelay : ofOrigin}`;
  fs.writeFileSync(path.join(folder, `${node.name}.toml`), text);
}

/** Edits each node's file, and reloads it. */
async function reload(changes) {
  Object.assign(config, changes);
  for (const node of nodes) {
    writeConfig(node);
    assert.doesNotMatch(await node.command(`reload -c ${node.name}.toml`), /restart/);
  }
}

async function makeKey(id) {
  config.keys.set(id, await origins[0].command(`token new-key --out ${id}.key`));
}

/** Gives the publisher and new viewers tokens of this key. */
async function signWith(id) {
  const sign = async (right) => `token=${await origins[0].command(`token sign --key ${id}.key --${right} ${STREAM}`)}`;
  publisher.credentials = await sign('publish');
  audience.credentials = await sign('play');
}

/** Starts a node for the first time, and then points its name at it. */
async function join(node, release) {
  writeConfig(node);
  const needsToken = node !== origins[0] && node.role === 'origin';
  const token = needsToken && (await origins[0].command(`cluster join-token --api ${origins[0].url}`));
  await node.start(release, ...(needsToken ? ['--join', `${origins[0].ip}:4443`, '--join-token', token] : []));
  await hasCaughtUp(node);
  await issuers.point(node.domain, node.ip);
}

function hasCaughtUp(node) {
  const isListed = async () => {
    const leader = await findLeader(origins.filter(({ program }) => program));
    const { voter, lag } = (await leader.status()).nodes.find(({ name }) => name === node.name);
    return node.role === 'relay' || (voter && lag < 5);
  };
  return until(`${node.name} is up and has caught up`, isListed, TIMEOUT_MS);
}

async function drainAndStop(node) {
  await node.command(`cluster drain ${node.name} --api ${node.url}`);
  assert.equal(await node.program.stop(), '0');
}

async function replaceProgram(node, release) {
  await drainAndStop(node);
  await node.start(release);
  await hasCaughtUp(node);
  await showGoesOn();
}

async function findOwner() {
  const { node: owner } = await must(origins[0], null, `GET cluster/streams/${STREAM}`);
  return origins.find(({ name }) => name === owner);
}

/** Publishes at one ready origin after another, as behind a balancer. */
async function keepPublishing() {
  for (let turn = 0; !showEnds.signal.aborted; turn += 1) {
    const origin = origins[turn % origins.length];
    if ((await origin.isReady()) && !showEnds.signal.aborted) {
      publisher.connections += 1;
      const name = `changes-publisher-${publisher.connections}`;
      publisher.program = publishRtmp(name, origin, `${STREAM}?${publisher.credentials}`, { ...CLIP, host: origin.ip });
      await publisher.program.exited;
    }
    await sleep(100);
  }
}

/** Waits for more bids, for more video, and for two more viewers at each node: one of them has begun after now. */
async function showGoesOn() {
  const starts = new Map(audience.starts);
  const { frames } = audience;
  await bidsGoOn(nodes, [AUCTION]);
  await until('the continuous viewer plays on', () => audience.frames >= frames + 2 * CLIP.rate);
  for (const node of nodes) {
    await until(`viewers start at ${node.name}`, () => audience.starts.get(node) >= starts.get(node) + 2);
  }
}

/** A test of one change, and of what the viewers and the webhook have noticed of it. */
function change(name, make) {
  test(name, async (t) => {
    t.after(() => assert.deepEqual(audience.faults.splice(0), []));
    await make();
    await showGoesOn();
    assert.equal(events().at(-1), 'stream.started');
  });
}

const events = () => receiver.requests.map(({ body }) => JSON.parse(body).event);

/** Waits until a new viewer with these credentials gets this status at every node. */
async function everyNodeAnswers(status, credentials) {
  for (const node of nodes) {
    const answer = () => startViewer(node, issuers.roots, STREAM, credentials).then(() => ({ status: 200 }));
    await until(
      `${node.name} answers ${status}`,
      async () => (await answer().catch((error) => error)).status === status,
    );
  }
}

/** A node that joins replays the cluster's past, in which the key was valid. */
async function refusesRemovedKey(node) {
  await until(`${node.name} is ready`, () => node.isReady(), TIMEOUT_MS);
  await assert.rejects(startViewer(node, issuers.roots, STREAM, ofRemovedKey), { status: 401 });
}

/** Waits until every node presents a valid certificate for `domain` that passes `check`, and returns the last. */
async function everyNodePresents(what, domain, check = () => true) {
  let certificate;
  for (const { name, ip } of nodes) {
    const passes = async () => {
      using connection = new Connection({ ip, domain }, issuers.roots);
      certificate = await connection.certificate();
      return check(certificate);
    };
    await until(`${name} presents ${what}`, passes, TIMEOUT_MS);
  }
  return certificate;
}

function hasConfiguredNames({ subjectAltName }) {
  const names = subjectAltName.replaceAll('DNS:', '').split(', ');
  return new Set(names).symmetricDifference(new Set(config.domains)).size === 0;
}

const tlsProblems = async (node) => (await must(node, null, 'GET node')).tls_problems;

async function noTlsProblems() {
  for (const node of nodes) await until(`${node.name} has no problem`, async () => !(await tlsProblems(node)).length);
}

/** Which origin pulls which camera, once all are connected. */
async function spread() {
  const { sources } = await must(origins[0], null, 'GET cluster/sources');
  const connected = sources.filter(({ state }) => state === 'connected');
  assert.equal(connected.length, CAMERAS.length);
  return Object.fromEntries(connected.map(({ id, node }) => [id, node]));
}

async function addCameras() {
  cameraServer = await startNode('changes-cameras');
  cameraEncoder = publishRtmp('changes-camera', cameraServer, 'cam/all', CLIP);
  await cameraServer.live('cam/all');
  const from = `srt://127.0.0.1:${cameraServer.ports.srt}?streamid=read:cam/all`;
  for (const id of CAMERAS) await must(origins[0], null, `PUT settings/pull/${id}`, { stream: `cam/${id}`, from });
  firstSpread = await until('the cameras are connected', spread);
}

async function beginShow() {
  await signWith('first');
  await must(origins[0], null, `PUT rooms/${STREAM}/-/lots/${AUCTION.lot}`, { start: 1_000, increment: 1_000 });
  loops = [keepPublishing(), keepBidding(nodes, AUCTION, showEnds.signal)];
  await everyNodeAnswers(200, audience.credentials);
  await audience.watch();
  for (const node of nodes) audience.probe(node);
  recording = await until('there is a recording', async () => (await recordings())[0]);
  audience.followRecording(origins, recording.playlist);
}

async function endShow() {
  await audience.stop();
  showEnds.abort();
  await publisher.program?.stop();
  await Promise.all(loops ?? []);
}

const recordings = async () => (await must(origins[0], null, `GET recordings?stream=${STREAM}`)).recordings;

before(async () => {
  receiver = await serve(() => ({}));
  await issuers.startDns();
  config.directory = await issuers.start(LONG_LIFE_S);
  // The first origin orders at once, so all names lead to it until the others have joined.
  for (const domain of config.domains) await issuers.point(domain, origins[0].ip);
  origins[0].release = 'old';
  await makeKey('first');
  await join(origins[0], 'old');
  await until('there is a certificate', async () => {
    using connection = new Connection(origins[0], issuers.roots);
    return await connection.certificate();
  });
  for (const origin of origins.slice(1)) await join(origin, 'old');
  await addCameras();
  await beginShow();
});

after(async () => {
  await endShow();
  receiver.stop();
  const programs = [cameraEncoder, ...nodes.map(({ program }) => program)];
  await Promise.all([...programs.map((program) => program?.kill()), cameraServer?.kill(), issuers.stop()]);
});

// In this order, the publisher moves to a new origin, and then back to an old one.
change('after a backup, two origins are upgraded', async () => {
  await origins[0].command(`cluster backup cluster.backup --api ${origins[0].url}`);
  for (const origin of [origins[1], origins[0]]) await replaceProgram(origin, 'new');
  assert.equal((await findOwner()).release, 'new');
  // With no old origin left, this would switch the cluster for good.
  await must(origins[0], null, `PUT rooms/${STREAM}/-/lots/8`, { start: 1_000 });
});

change('they go back, while the third is still old', async () => {
  for (const origin of [origins[1], origins[0]]) await replaceProgram(origin, 'old');
});

change('all origins are upgraded', async () => {
  for (const origin of origins) await replaceProgram(origin, 'new');
  await must(origins[0], null, `POST rooms/${STREAM}/-/lots/8/close`);
});

change('a user is added, gets another password, and is removed', async () => {
  const firstPassword = 'a-first-long-password';
  const secondPassword = 'a-second-long-password';
  await must(origins[0], null, 'PUT settings/auth.users/ann', { name: 'ann', password: firstPassword, play: [STREAM] });
  await everyNodeAnswers(200, `user=ann&pass=${firstPassword}`);
  await must(origins[1], null, 'PATCH settings/auth.users/ann', { password: secondPassword });
  await everyNodeAnswers(401, `user=ann&pass=${firstPassword}`);
  await everyNodeAnswers(200, `user=ann&pass=${secondPassword}`);
  await must(origins[2], null, 'DELETE settings/auth.users/ann');
  await everyNodeAnswers(401, `user=ann&pass=${secondPassword}`);
});

change('a key is added, and the old one is removed', async () => {
  ofRemovedKey = audience.credentials;
  await makeKey('second');
  await reload();
  await signWith('second');
  await showGoesOn();
  await everyNodeAnswers(200, ofRemovedKey);
  config.keys.delete('first');
  await reload();
  await everyNodeAnswers(401, ofRemovedKey);
});

change("the cluster's token key, the webhook's secret and the relays' secret are rotated", async () => {
  const sign = async () =>
    `token=${(await must(origins[0], null, 'POST tokens', { play: [STREAM], expires_in: '1h' })).token}`;
  const ofOldKey = await sign();
  await everyNodeAnswers(200, ofOldKey);
  await must(origins[1], null, 'POST token-key/rotate');
  await everyNodeAnswers(401, ofOldKey);
  await everyNodeAnswers(200, await sign());
  // The relay's join and the stream's last event show that these apply.
  await reload({
    relaySecret: 'the-second-secret-that-admits-relays',
    webhookSecret: 'the-second-secret-of-the-webhook',
  });
});

change('two names are added, of which one does not resolve', async () => {
  await issuers.point(domainOf('watch'), origins[2].ip);
  await reload({ domains: [...config.domains, domainOf('watch'), domainOf('typo')] });
  await everyNodePresents('the name that resolves', domainOf('watch'));
  await until('the other is reported', async () => (await tlsProblems(origins[0])).join().includes(domainOf('typo')));
});

change('that name and an old one are removed', async () => {
  await reload({ domains: config.domains.filter((domain) => ![domainOf('typo'), domainOf('live')].includes(domain)) });
  await issuers.point(domainOf('live'));
  await everyNodePresents('the remaining names', domainOf('watch'), hasConfiguredNames);
  await noTlsProblems();
});

change('the cameras are back at the origins that had them before the upgrade', async () => {
  assert.ok(new Set(Object.values(firstSpread)).size > 1, 'one origin had them all');
  const isAsBefore = async () => {
    assert.deepEqual(await spread(), firstSpread);
    return true;
  };
  await until('the cameras are spread as before', isAsBefore, SPREAD_TIMEOUT_MS);
});

change('an origin and a relay are added, with their names', async () => {
  for (const { domain } of [fourth, relay]) await issuers.point(domain, origins[0].ip);
  await reload({ domains: [...config.domains, fourth.domain, relay.domain] });
  await everyNodePresents('the new names', fourth.domain, hasConfiguredNames);
  for (const node of [fourth, relay]) {
    nodes.push(node);
    if (node.role === 'origin') origins.push(node);
    audience.probe(node);
    await Promise.all([join(node, 'new'), refusesRemovedKey(node)]);
  }
});

change("the publisher's origin is removed, with its name", async () => {
  const leaving = await findOwner();
  origins.splice(origins.indexOf(leaving), 1);
  await drainAndStop(leaving);
  await fourth.command(`cluster remove ${leaving.name} --api ${fourth.url}`);
  fs.rmSync(path.join(folder, leaving.name), { recursive: true });
  nodes.splice(nodes.indexOf(leaving), 1);
  await issuers.point(domainOf('watch'), fourth.ip);
  await issuers.point(leaving.domain);
  await reload({ domains: config.domains.filter((domain) => domain !== leaving.domain) });
  await everyNodePresents('the remaining names', fourth.domain, hasConfiguredNames);
});

change('the issuer is replaced by one of short-lived certificates, and the certificate is renewed', async () => {
  const lifeMs = ({ validFromDate, validToDate }) => validToDate - validFromDate;
  await reload({ directory: await issuers.start(SHORT_LIFE_S) });
  const isShort = (certificate) => lifeMs(certificate) <= SHORT_LIFE_S * 1000;
  const issued = await everyNodePresents('a short-lived certificate', relay.domain, isShort);
  const isRenewed = (certificate) => certificate.validFromDate - issued.validFromDate >= lifeMs(issued) / 2 - 1000;
  const renewed = await everyNodePresents('a renewed certificate', relay.domain, isRenewed);
  assert.ok(Date.now() < issued.validToDate, 'the certificate has expired before its renewal');
  assert.ok(isShort(renewed) && hasConfiguredNames(renewed));
  await noTlsProblems();
});

test('the continuous viewer has never waited long', async () => {
  await endShow();
  assert.deepEqual(audience.faults, []);
  assert.ok(audience.longestStallMs < STALL_MAX_MS, `${audience.longestStallMs} ms without a part`);
});

test('every acknowledged bid is in the log, at every node', async () => {
  const { receipts } = AUCTION;
  const refused = receipts.filter(({ accepted }) => !accepted);
  assert.deepEqual(refused, []);
  const keys = (await relay.caller(STREAM).request('GET', '/rooms/-/keys')).json;
  for (const node of nodes) verify(await node.logOf(STREAM), { receipts, keys });
});

test("the webhook's last event is the stream's end, signed with the new secret", async () => {
  await until('the stream has ended', () => events().at(-1) === 'stream.ended');
  const { headers, body } = receiver.requests.at(-1);
  const [, time, signature] = /^t=(\d+),v1=(\w+)$/.exec(headers['headwater-signature']);
  assert.equal(signature, createHmac('sha256', config.webhookSecret).update(`${time}.${body}`).digest('hex'));
});

test('the one recording has all that it ever listed and that was seen live, and plays', async () => {
  await until('the recording is finished', async () => (await recordings()).every(({ state }) => state === 'finished'));
  const [finished, ...others] = await recordings();
  assert.deepEqual([finished.id, ...others], [recording.id]);
  const listed = await audience.listRecording(fourth, finished.playlist);
  assert.deepEqual(audience.recorded.difference(new Set(listed.map(withoutPass))), new Set());
  using connection = new Connection(fourth, issuers.roots);
  for (const route of listed) await connection.media(route);

  const frames = checksums(`-xerror -i ${fourth.url}${finished.download}?${audience.credentials}`).length;
  report('changes', {
    viewers: Object.fromEntries(audience.starts.entries().map(([{ name }, count]) => [name, count])),
    longestStallMs: audience.longestStallMs,
    bids: AUCTION.receipts.length,
    publisherMoves: publisher.connections - 1,
    liveFrames: audience.frames,
    recording: { segments: listed.length, listedEarlier: audience.recorded.size, frames },
    events: receiver.requests.map(({ body }) => JSON.parse(body)),
  });
  assert.ok(audience.recorded.size > listed.length / 2, 'the recording was not followed');
  assert.ok(frames >= audience.frames, `it has ${frames} frames, but the continuous viewer got ${audience.frames}`);
});
