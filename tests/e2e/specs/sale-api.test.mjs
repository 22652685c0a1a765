// A sale on an origin and two relays, with its secrets, proof, webhook and clips. The tests build on each other.
// Its rules are tested in origin/capabilities/room/src/api/tests.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash, createPublicKey, verify as verifySignature } from 'node:crypto';
import fs from 'node:fs';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { publishRtmp } from '../lib/encoders.mjs';
import { startNode } from '../lib/node.mjs';
import { Caller, SECRET, token, verify } from '../lib/sale-api.mjs';
import { checksums, scratchFolder, serve } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const STREAM = 'sale/spring';
/** What the bidding never reaches, and what is Ann's alone. Maximums off the table are kept as they are given. */
const SECRETS = {
  reserve: 765_432_100,
  maximum: 654_320_999,
  early: 543_210_000,
  limit: 1_987_654_321,
  cancelled: 432_100_777,
  commission: 321_000_555,
  importedLimit: 876_543_219,
};
const NAMES = ['Ann Example', 'Di Imported'];
const CUSTOMER = 'customer-ann';
/** What only clerks and the buyer are told: a listener may work it out from the bids, but is not sent it. */
const MEMBERS = ['"underbidder":', '"underbid":', '"channel":', '"customer":', '"kind":"purchase"'];
const BIDDERS = `Paddle,Name,Limit\n045,${NAMES[1]},8765432.19\n`;
const COMMISSIONS = 'Paddle,Lot,Amount\n045,3,3210005.55\n';
const CATALOGUE = 'Lot,Title,Start,Reserve\n1,=Clock,100,\n2,Desk,100,"7,654,321.00"\n3,Map,100,\n';
const TERMS = { currency: 'EUR', increments: [{ from: 0, step: 1_000 }], premium: [{ from: 0, percent: 22.5 }] };

let origin, near, far, hooks, outbids, publisher, clerk, ann, bob, feeds;
const at = (node, claims) => new Caller(node.url, STREAM, { play: STREAM, ...claims });
const receipts = [];
const storage = scratchFolder();

before(async () => {
  hooks = await serve(() => ({}));
  outbids = await serve(() => ({}));
  const receivers = [
    `{url="${hooks.url}",events=["lot.closed","lot.reopened"]}`,
    `{url="${outbids.url}",events=["bidder.outbid"]}`,
  ];
  const shared = { RUST_LOG: 'debug', HEADWATER_RECORD: `[{streams="**",to="${storage}"}]` };
  const env = { ...shared, HEADWATER_AUTH__KEYS: `[{secret="${SECRET}"}]`, HEADWATER_WEBHOOKS: `[${receivers}]` };
  origin = await startNode('sale-origin', { env });
  near = await startNode('sale-near', { env: shared, join: origin, relay: true, args: ['--name', 'near'] });
  far = await startNode('sale-far', { env: shared, join: origin, relay: true, args: ['--name', 'far'] });
  publisher = publishRtmp('sale-video', origin, `${STREAM}?token=${token({ publish: STREAM })}`, {
    size: '160x90',
    gop: 15,
  });
  await origin.live(STREAM);
  clerk = at(near, { sub: 'cleo', room: 'clerk' });
  ann = at(near, { sub: CUSTOMER, paddle: 12, name: NAMES[0], bid_limit: SECRETS.limit, room: 'bid' });
  bob = at(far, { sub: 'bob', room: ['bid', 'chat'], bid_limit: 50_000 });
});

after(async () => {
  Object.values(feeds ?? {}).forEach((feed) => feed.stop());
  await Promise.all([publisher, origin, near, far].map((one) => one?.kill()));
  hooks.stop();
  outbids.stop();
});

test('relays tell a clerk and an operator from a bidder', async () => {
  assert.equal((await bob.api('PUT', 'sale', TERMS)).status, 403);
  await clerk.must('PUT', 'sale', TERMS);
  assert.equal((await new Caller(far.url, STREAM, { admin: true }).api('GET', 'log?private=1')).status, 200);
});

// The refusals of these three tests have secrets at hand, for which the nodes' logs are searched below.
test('a catalogue is imported at one relay, and its changes are read at the other', async () => {
  assert.equal((await clerk.api('POST', 'lots', `${CATALOGUE}4,Vase,$100,\n`)).status, 400);
  await clerk.must('POST', 'lots?dry_run=1', CATALOGUE);
  await clerk.must('POST', 'lots', CATALOGUE);
  assert.equal((await clerk.api('POST', 'lots', CATALOGUE)).status, 409);

  const known = { 'if-none-match': (await bob.read('lots?limit=2')).headers.get('etag') };
  await clerk.must('PATCH', 'lots/2', { title: 'Walnut desk' });
  assert.equal((await bob.read('lots?limit=2', known)).json.lots[1].title, 'Walnut desk');
});

test('bidders at two relays bid, and they and the webhook are told the results', async () => {
  feeds = { ann: await ann.listen(), bob: await bob.listen() };
  await clerk.must('POST', 'lots/1/open');
  receipts.push(await ann.send({ kind: 'max-bid', lot: '1', amount: SECRETS.maximum }));
  receipts.push(await ann.send({ kind: 'max-bid', lot: '3', amount: SECRETS.early }));
  assert.equal((await ann.send({ kind: 'bid', lot: '1', amount: 20_000 })).reason, 'already-leading');
  assert.equal((await bob.send({ kind: 'bid', lot: '1', amount: 51_000 })).reason, 'over-limit');
  receipts.push(await bob.send({ kind: 'bid', lot: '1', amount: 20_000 }));
  await clerk.hammer('1');
  await clerk.must('POST', 'lots/1/reopen');
  await until('a second of the lot is recorded', async () => {
    const { opens_at: opened } = await clerk.must('GET', 'lots/1');
    const { recordings } = await origin.api('/api/v1/recordings');
    return Date.parse(recordings[0].end) > Math.max(opened, Date.parse(recordings[0].start)) + 1_000;
  });
  await clerk.hammer('1');
  await clerk.must('POST', 'lots/2/open');
  await clerk.must('POST', 'lots/2/bids', { id: 'f', source: 'floor' });
  await clerk.hammer('2');

  await until('Ann is told that she has won', () => feeds.ann.messages().some(({ won }) => won));
  await until('Bob has the last lot', () => feeds.bob.messages().some(({ outcome }) => outcome === 'unsold'));
  await until('the webhook has all', () => hooks.requests.length === 4);
  assert.deepEqual(
    hooks.requests.map(({ body }) => JSON.parse(body)).map(({ event, lot }) => [event, lot.leader, lot.clerk]),
    [
      ['lot.closed', '12', 'cleo'],
      ['lot.reopened', '12', 'cleo'],
      ['lot.closed', '12', 'cleo'],
      ['lot.closed', null, 'cleo'],
    ],
  );
});

test('files are imported, a maximum is cancelled, and the clerk’s corrections reach the other relay', async () => {
  assert.equal((await clerk.api('POST', 'bidders', `${BIDDERS}046,Ed,much\n`)).status, 400);
  await clerk.must('POST', 'bidders', BIDDERS);
  assert.equal((await clerk.api('POST', 'maximums', `${COMMISSIONS}045,9,100\n`)).status, 400);
  await ann.send({ kind: 'max-bid', lot: '3', amount: SECRETS.cancelled });
  receipts.push(await ann.send({ kind: 'cancel-max', lot: '3' }));
  assert.equal((await bob.send({ kind: 'cancel-max', lot: '3' })).reason, 'not-found');
  await clerk.must('POST', 'maximums', COMMISSIONS);
  await clerk.must('POST', 'lots/3/open');
  await clerk.must('POST', 'lots/3/wait');

  await clerk.must('POST', 'lots/2/reopen');
  const { seq } = await ann.send({ kind: 'bid', lot: '2', amount: 11_000 });
  await clerk.must('POST', 'lots/2/bids', { source: 'phone', subject: '45', replaces: seq });
  await clerk.hammer('2');
  await clerk.must('PUT', 'notice', { text: 'Lunch', paused: true });
  await until('Bob has the notice', () => feeds.bob.messages().some(({ kind }) => kind === 'notice'));
  const retractions = feeds.bob.messages().filter(({ kind }) => kind === 'retraction');
  assert.deepEqual(
    retractions.map(({ lot }) => lot),
    ['3', '2'],
  );
  const told = () => outbids.requests.map(({ body }) => JSON.parse(body).bidder);
  await until('the house is told that Ann is outbid', () => told().some(({ paddle }) => paddle === '12'));
});

function filesBelow(folder) {
  const paths = fs.readdirSync(folder, { recursive: true }).map((name) => path.join(folder, name));
  return paths.filter((file) => fs.statSync(file).isFile()).map((file) => fs.readFileSync(file, 'latin1'));
}

/** All that another bidder, a holder of `api` or an uninvolved relay can get, by where it is from. */
async function gather(query) {
  const { paths } = await origin.api('/api/v1/openapi.json');
  const fill = (route) => ['1', '2', '3'].map((lot) => route.replace('{stream}', STREAM).replace('{lot}', lot));
  const readable = Object.keys(paths).filter((route) => paths[route].get && !route.includes('thumbnail'));
  const ofRoom = ['lots', 'lots/{lot}', 'log', 'results.csv', 'results.xlsx'].map(
    (path) => `/rooms/{stream}/-/${path}`,
  );
  const routes = new Set([...readable, ...ofRoom, '/metrics'].flatMap(fill));
  const got = new Map([['Bob’s feed', feeds.bob.text]]);
  for (const route of [...routes].flatMap((route) => [route, `${route}?${query}`])) {
    for (const [who, caller] of Object.entries({ bob, api: at(origin, { api: true, room: 'read' }) })) {
      got.set(`${who}: ${route}`, (await caller.request('GET', route)).text);
    }
    got.set(`the relay’s machine: ${route}`, await (await fetch(far.url + route)).text());
  }
  got.set('the relay’s folder', filesBelow(far.data).join());
  got.set('the rooms’ files', filesBelow(path.join(origin.data, 'rooms')).join());
  got.set('the webhook', hooks.requests.map(({ body }) => body).join());
  got.set('the webhook for outbid bidders', outbids.requests.map(({ body }) => body).join());
  for (const node of [origin, near, far]) got.set(`${node.name}’s log`, node.program.log(Infinity));
  return got;
}

function secretsIn(got) {
  const amounts = Object.values(SECRETS).flatMap((amount) => [String(amount), (amount / 100).toFixed(2)]);
  return [...got].flatMap(([where, text]) => {
    const hidden = [...amounts, ...NAMES];
    // The node that has checked a token may log its subject.
    if (!/’s log|sessions/.test(where)) hidden.push(CUSTOMER);
    if (!where.includes('openapi')) hidden.push(...MEMBERS);
    // A workbook is compressed, so it counts whatever it holds.
    hidden.push('underbidder,underbid', 'xl/workbook.xml');
    return hidden.filter((secret) => text.includes(secret)).map((secret) => `${secret} in ${where}`);
  });
}

test('nothing that another bidder, a holder of `api` or an uninvolved relay can get has a secret', async () => {
  const got = await gather('private=1');
  assert.deepEqual(secretsIn(got), []);
  assert.ok(
    [...got.values()].filter((text) => text.includes('"price":21000')).length > 20,
    'the search has read the sale',
  );
  const forClerk = await clerk.must('GET', 'log?private=1');
  for (const secret of [...Object.values(SECRETS), ...NAMES, CUSTOMER]) assert.ok(forClerk.includes(secret), secret);
  assert.ok(feeds.ann.text.includes(SECRETS.maximum));
});

/** RFC 8785, for objects of texts and plain numbers. */
const canonical = (value) =>
  JSON.stringify(value, (_, one) =>
    one?.constructor === Object ? Object.fromEntries(Object.entries(one).sort(([a], [b]) => (a < b ? -1 : 1))) : one,
  );
const sha256 = (value) => createHash('sha256').update(canonical(value)).digest('hex');

test('the log and the receipts verify, by our command and by Node’s own cryptography', async () => {
  const keys = await (await fetch(`${far.url}/rooms/-/keys`)).json();
  const forBidders = (await bob.read('log')).text;
  const forClerk = await clerk.must('GET', 'log?private=1');
  assert.equal(verify(forBidders, { receipts, keys }).match(/signature is right/g).length, 4);
  assert.match(verify(forClerk), /follows the rules: 3 lots/);
  assert.throws(() => verify(forBidders, { receipts: { ...receipts[2], amount: 30_000 }, keys }), /`amount` differs/);

  const entries = forClerk.trim().split('\n').map(JSON.parse);
  for (const { hash, private: secret, ...members } of entries) {
    assert.deepEqual([sha256(members), secret && sha256(secret)], [hash, members.sealed]);
  }
  const key = createPublicKey({ key: keys.keys[0], format: 'jwk' });
  for (const { signature, seq } of receipts) {
    const [header, payload, signed] = signature.split('.');
    assert.ok(verifySignature(null, Buffer.from(`${header}.${payload}`), key, Buffer.from(signed, 'base64url')));
    assert.deepEqual(JSON.parse(Buffer.from(payload, 'base64url')), { room: STREAM, seq, hash: entries[seq - 1].hash });
  }
});

test('Python reads the results, and a lot’s clip plays', async () => {
  const read = 'import csv, json, sys; print(json.dumps(list(csv.DictReader(sys.stdin))))';
  const input = await at(origin, { room: 'clerk' }).must('GET', 'results.csv');
  const rows = JSON.parse(execFileSync('python3', ['-c', read], { input }));
  assert.deepEqual(
    rows.map((row) => Object.values(row).slice(0, 9).join('|')),
    ["1|'=Clock|sold|12|Ann Example|max|210.00|47.25|EUR", '2|Walnut desk|unsold||||||EUR', '3|Map|||||||EUR'],
  );
  const { channel, customer, total, underbidder, underbid } = rows[0];
  assert.deepEqual(
    [channel, customer, total, underbidder, underbid],
    ['internet', CUSTOMER, '257.25', 'bob', '200.00'],
  );
  assert.equal(rows[2].clip, '');
  assert.ok(checksums(`-i ${rows[0].clip}&token=${ann.token}`).length > 10);
});

test('the results keep their links while the recordings’ storage fails', async () => {
  const stopped = await at(origin, { admin: true }).request('DELETE', `/api/v1/streams/${STREAM}/-/record`);
  assert.equal(stopped.status, 200, stopped.text);
  // A later upload would create the folder again.
  await until('all is uploaded', () => origin.program.log(Infinity).includes('a recording is finished'));
  await publisher.kill();
  const link = async () => (await clerk.must('GET', 'lots/1')).clip;
  const working = await link();
  const folder = path.join(storage, STREAM);
  fs.renameSync(folder, `${folder}-away`);
  // A link to itself cannot be listed.
  fs.symlinkSync(folder, folder);
  assert.equal((await fetch(`${near.url}/api/v1/recordings?stream=${STREAM}`)).status, 503);
  assert.equal(await link(), working);
});

test('when the next sale begins, only the buyer is told of a purchase, and the ended sale keeps its secrets', async () => {
  await clerk.must('POST', 'sale/next', { force: true });
  feeds.annAgain = await ann.listen();
  // Another account that has Ann's paddle in the new sale.
  feeds.heir = await at(far, { sub: 'customer-heir', paddle: 12, room: 'bid' }).listen();
  feeds.bobAgain = await bob.listen();
  const purchasesIn = (feed) => feed.messages().filter(({ kind }) => kind === 'purchase');
  for (const feed of [feeds.ann, feeds.annAgain]) {
    await until('Ann has her purchase', () => purchasesIn(feed).some(({ total }) => total === 25_725));
  }
  await clerk.must('PUT', 'notice', { text: 'Welcome' });
  const others = ['bob', 'heir', 'bobAgain'];
  await until('the others have all', () => others.every((name) => feeds[name].text.includes('Welcome')));
  const got = await gather('sale=1&private=1');
  for (const name of others) got.set(`the feed of ${name}`, feeds[name].text);
  assert.deepEqual(secretsIn(got), []);
});
