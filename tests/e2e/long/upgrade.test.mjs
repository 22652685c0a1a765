// The last release runs on its own data, with a sale under way, and is replaced node by node while bids go on.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { BINARY, ROOT } from '../lib/node.mjs';
import { must } from '../lib/operator.mjs';
import { Program } from '../lib/processes.mjs';
import { Caller, verify } from '../lib/sale-api.mjs';
import { scratchFolder } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const BINARIES = { old: process.env.E2E_RELEASED, new: BINARY };
const FIXTURES = path.join(ROOT, 'tests/fixtures');
const TIMEOUT_MS = 60_000;
const ENV = {
  // The certificates in the data were valid at this time.
  LD_PRELOAD: `/usr/lib/${os.machine()}-linux-gnu/faketime/libfaketimeMT.so.1`,
  FAKETIME: `-${Math.floor((Date.now() - Date.parse('2027-01-04T16:00Z')) / 1000)}`,
  FAKETIME_DONT_FAKE_MONOTONIC: '1',
  // Only openraft says when it installs a snapshot.
  RUST_LOG: 'info,openraft=off,openraft::core::sm=info',
};
/** The open lots of the data. Every bid of this test is above the maximum of 30000 in the sale. */
const SALE = { room: 'auction/spring', lot: '1', oldLog: 'room-log-2-sale.ndjson', receipts: [] };
const PLAIN = { room: 'auction/plain', lot: '7', oldLog: 'room-log-2-plain.ndjson', receipts: [] };
const FIRST_AMOUNT = 40_000;
const STEP = 2_000;

const folder = scratchFolder();

/** A node with its configuration and data in `folder`. */
class Node {
  #starts = 0;

  constructor(name, host) {
    this.name = name;
    this.ip = `127.0.0.${host}`;
    this.url = `http://${this.ip}:8080`;
  }

  /** Starts the `old` or the `new` release, and waits until it is ready. */
  async start(release, ...more) {
    this.release = release;
    this.#starts += 1;
    const command = ['-C', folder, BINARIES[release], 'serve', '-c', `${this.name}.toml`, ...more];
    this.program = new Program(`upgrade-${this.name}-${this.#starts}-${release}`, 'env', command, ENV);
    await until(`${this.name} is ready`, async () => (await fetch(`${this.url}/readyz`)).ok, TIMEOUT_MS);
  }

  async restart(release) {
    await this.program.stop();
    await this.start(release);
  }

  status() {
    return must(this, null, 'GET cluster');
  }

  caller(room, claims) {
    return new Caller(this.url, room, { play: room, ...claims });
  }

  logOf(room) {
    return this.caller(room, { api: true }).must('GET', 'log');
  }
}

const origins = ['eu-1', 'eu-2', 'eu-3'].map((name, index) => new Node(name, index + 1));
const relay = new Node('us-1', 4);
const nodes = [...origins, relay];
const biddingEnds = new AbortController();
let bidding;

/** Bids at one node after another, each time until there is a receipt. */
async function keepBidding({ room, lot, receipts }) {
  for (let turn = 0; !biddingEnds.signal.aborted; turn += 1) {
    const amount = FIRST_AMOUNT + STEP * receipts.length;
    const bidder = nodes[turn % nodes.length].caller(room, { sub: `bidder-${receipts.length % 2}`, room: 'bid' });
    // A node that is being replaced does not answer.
    const answer = await bidder.send({ kind: 'bid', id: `bid-${amount}`, lot, amount }).catch(() => null);
    if (answer?.kind === 'receipt') receipts.push(answer);
    await sleep(100);
  }
}

/** Waits for three more bids at each node, in both rooms. */
async function bidsGoOn() {
  for (const { room, receipts } of [SALE, PLAIN]) {
    const enough = receipts.length + 3 * nodes.length;
    await until(`bids go on in ${room}`, () => receipts.length >= enough, TIMEOUT_MS);
  }
}

/** The leader, once all origins are up and name the same one. */
function findLeader() {
  const agreed = async () => {
    const views = await Promise.all(origins.map((origin) => origin.status()));
    const listed = views.flatMap((view) => view.nodes);
    const leaders = new Set(listed.filter(({ leader }) => leader).map(({ name }) => name));
    const isSettled = leaders.size === 1 && listed.every(({ state }) => state === 'up');
    return isSettled && origins.find(({ name }) => leaders.has(name));
  };
  return until('the origins agree on a leader', agreed, TIMEOUT_MS);
}

/** Has the leader hand over to `successor`: a draining origin does not lead. */
async function handOverTo(successor) {
  const leader = await findLeader();
  const third = origins.find((origin) => origin !== leader && origin !== successor);
  await must(leader, null, `PUT cluster/nodes/${third.name}/drain`);
  await must(leader, null, `PUT cluster/nodes/${leader.name}/drain`);
  const leads = async () => {
    const { leader: id, this: own } = await successor.status();
    return id === own;
  };
  await until(`${successor.name} leads`, leads, TIMEOUT_MS);
  for (const { name } of [leader, third]) await must(successor, null, `DELETE cluster/nodes/${name}/drain`);
  assert.equal(await findLeader(), successor);
}

/** Adds an origin for a while. The log's start is purged, so the leader must send it a snapshot. */
async function checkSnapshotFor(t, release, host) {
  const leader = await findLeader();
  assert.notEqual(leader.release, release);
  const joiner = new Node(`eu-${host}`, host);
  const config = fs.readFileSync(path.join(folder, 'eu-1.toml'), 'utf8');
  const own = config.replaceAll('eu-1', joiner.name).replace('bind = "127.0.0.1"', `bind = "${joiner.ip}"`);
  fs.writeFileSync(path.join(folder, `${joiner.name}.toml`), own);
  const { token } = await must(leader, null, 'POST cluster/join-tokens', {});
  t.after(() => joiner.program.kill());
  await joiner.start(release, '--join', `${leader.ip}:4443`, '--join-token', token);
  const votes = async () => (await leader.status()).nodes.some(({ name, voter }) => name === joiner.name && voter);
  await until(`${joiner.name} votes`, votes, TIMEOUT_MS);
  assert.match(joiner.program.log(Infinity), /install complete snapshot/);

  const logAtLeader = await leader.logOf(SALE.room);
  assert.ok((await joiner.logOf(SALE.room)).startsWith(logAtLeader));
  assert.deepEqual(
    await must(joiner, null, 'GET settings/auth.users'),
    await must(leader, null, 'GET settings/auth.users'),
  );
  const reserved = await joiner.caller(SALE.room, { sub: 'cleo', room: 'clerk' }).must('GET', 'lots/3');
  assert.equal(reserved.reserve, 36_000);
  assert.equal(await findLeader(), leader, 'the snapshot came from the other release');

  await must(leader, null, `DELETE cluster/nodes/${joiner.name}`);
  await joiner.program.stop();
}

before(async () => {
  for (const archive of ['cluster-data-3', 'recordings-2']) {
    execFileSync('tar', ['xzf', path.join(FIXTURES, `${archive}.tar.gz`), '-C', folder]);
  }
  await Promise.all(nodes.map((node) => node.start('old')));
  bidding = Promise.all([SALE, PLAIN].map(keepBidding));
});

after(() => {
  biddingEnds.abort();
  return Promise.all(nodes.map(({ program }) => program.kill()));
});

test('an old leader replicates to a new origin, and sends a snapshot to another', async (t) => {
  const leader = await findLeader();
  await origins.find((origin) => origin !== leader).restart('new');
  await bidsGoOn();
  await checkSnapshotFor(t, 'new', 5);
});

test('it hands over to the new origin, which replicates to old ones and sends one a snapshot', async (t) => {
  await handOverTo(origins.find(({ release }) => release === 'new'));
  await bidsGoOn();
  await checkSnapshotFor(t, 'old', 6);
});

test('the new leader hands over to an old origin, which a new relay follows', async () => {
  await handOverTo(origins.find(({ release }) => release === 'old'));
  await relay.restart('new');
  await bidsGoOn();
  const clerk = relay.caller(SALE.room, { sub: 'cleo', room: 'clerk' });
  assert.equal((await clerk.api('PUT', 'notice', { text: 'Too early' })).json.reason, 'too-old');
});

test('when the leader dies, an old and a new origin elect one of them', async () => {
  const leader = await findLeader();
  assert.equal(leader.release, 'old');
  await leader.program.kill();
  await bidsGoOn();
  await leader.start('new');
});

test('after the last origin, the sale goes on to its end, and every bid is in the logs', async () => {
  await origins.find(({ release }) => release === 'old').restart('new');
  await bidsGoOn();
  biddingEnds.abort();
  await bidding;

  const clerk = relay.caller(SALE.room, { sub: 'cleo', room: 'clerk' });
  const sold = await clerk.hammer(SALE.lot);
  assert.equal(sold.accepted, true);
  assert.equal((await clerk.must('GET', 'sale')).rules, 1, 'the open lot has kept its rules');
  await clerk.must('POST', 'lots/2/open');
  assert.equal((await clerk.must('GET', 'sale')).rules, 2);
  const { leader, price } = await clerk.must('GET', 'lots/2');
  assert.deepEqual({ leader, price }, { leader: '27', price: 20_000 }, 'the old maximums bid');
  await clerk.hammer('2');
  for (const lot of ['3', '4']) {
    await clerk.must('POST', `lots/${lot}/open`);
    await clerk.hammer(lot);
  }
  const results = await clerk.must('GET', 'results.csv');
  assert.match(results, /^2,.*,sold,27,/m);
  await clerk.must('POST', 'sale/next');
  const withoutClips = (csv) => csv.replaceAll(/http:[^,]*/g, '');
  assert.equal(withoutClips(await clerk.must('GET', 'results.csv?sale=2')), withoutClips(results));
  assert.match(verify(await clerk.must('GET', 'log?private=1')), /follows the rules/);

  const keys = (await clerk.request('GET', '/rooms/-/keys')).json;
  for (const { room, oldLog, receipts } of [SALE, PLAIN]) {
    const refused = receipts.filter(({ accepted }) => !accepted);
    assert.deepEqual(refused, []);
    const [log, ...others] = await Promise.all(nodes.map((node) => node.logOf(room)));
    assert.ok(log.startsWith(fs.readFileSync(path.join(FIXTURES, oldLog), 'utf8')), room);
    for (const other of others) assert.equal(other, log, room);
    verify(log, { receipts, keys });
    console.log(`${room}: ${receipts.length} bids during the upgrade, all in the log`);
  }
});
