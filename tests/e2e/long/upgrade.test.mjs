// The last release runs on its own data, with a sale under way, and is replaced node by node while bids go on.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { ROOT } from '../lib/node.mjs';
import { must } from '../lib/operator.mjs';
import { Node, TIMEOUT_MS, bidsGoOn, findLeader, keepBidding } from '../lib/releases.mjs';
import { verify } from '../lib/sale-api.mjs';
import { scratchFolder } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const FIXTURES = path.join(ROOT, 'tests/fixtures');
const ENV = {
  // The certificates in the data were valid at this time.
  LD_PRELOAD: `/usr/lib/${os.machine()}-linux-gnu/faketime/libfaketimeMT.so.1`,
  FAKETIME: `-${Math.floor((Date.now() - Date.parse('2027-01-04T16:00Z')) / 1000)}`,
  FAKETIME_DONT_FAKE_MONOTONIC: '1',
  // Only openraft says when it installs a snapshot.
  RUST_LOG: 'info,openraft=off,openraft::core::sm=info',
};
/** The open lots of the data. */
const SALE = { room: 'auction/spring', lot: '1', oldLog: 'room-log-2-sale.ndjson', receipts: [] };
const PLAIN = { room: 'auction/plain', lot: '7', oldLog: 'room-log-2-plain.ndjson', receipts: [] };
const AUCTIONS = [SALE, PLAIN];

const folder = scratchFolder();
const setup = { run: 'upgrade', folder, env: ENV };
const origins = ['eu-1', 'eu-2', 'eu-3'].map((name, index) => new Node(name, index + 1, setup));
const relay = new Node('us-1', 4, setup);
const nodes = [...origins, relay];
const biddingEnds = new AbortController();
let bidding;

/** Has the leader hand over to `successor`: a draining origin does not lead. */
async function handOverTo(successor) {
  const leader = await findLeader(origins);
  const third = origins.find((origin) => origin !== leader && origin !== successor);
  await must(leader, null, `PUT cluster/nodes/${third.name}/drain`);
  await must(leader, null, `PUT cluster/nodes/${leader.name}/drain`);
  const leads = async () => {
    const { leader: id, this: own } = await successor.status();
    return id === own;
  };
  await until(`${successor.name} leads`, leads, TIMEOUT_MS);
  for (const { name } of [leader, third]) await must(successor, null, `DELETE cluster/nodes/${name}/drain`);
  assert.equal(await findLeader(origins), successor);
}

/** Adds an origin for a while. The log's start is purged, so the leader must send it a snapshot. */
async function checkSnapshotFor(t, release, host) {
  const leader = await findLeader(origins);
  assert.notEqual(leader.release, release);
  const joiner = new Node(`eu-${host}`, host, setup);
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
  assert.equal(await findLeader(origins), leader, 'the snapshot came from the other release');

  await must(leader, null, `DELETE cluster/nodes/${joiner.name}`);
  await joiner.program.stop();
}

before(async () => {
  for (const archive of ['cluster-data-3', 'recordings-2']) {
    execFileSync('tar', ['xzf', path.join(FIXTURES, `${archive}.tar.gz`), '-C', folder]);
  }
  await Promise.all(nodes.map((node) => node.start('old')));
  bidding = Promise.all(AUCTIONS.map((auction) => keepBidding(nodes, auction, biddingEnds.signal)));
});

after(() => {
  biddingEnds.abort();
  return Promise.all(nodes.map(({ program }) => program.kill()));
});

test('an old leader replicates to a new origin, and sends a snapshot to another', async (t) => {
  const leader = await findLeader(origins);
  await origins.find((origin) => origin !== leader).restart('new');
  await bidsGoOn(nodes, AUCTIONS);
  await checkSnapshotFor(t, 'new', 5);
});

test('it hands over to the new origin, which replicates to old ones and sends one a snapshot', async (t) => {
  await handOverTo(origins.find(({ release }) => release === 'new'));
  await bidsGoOn(nodes, AUCTIONS);
  await checkSnapshotFor(t, 'old', 6);
});

test('the new leader hands over to an old origin, which a new relay follows', async () => {
  await handOverTo(origins.find(({ release }) => release === 'old'));
  await relay.restart('new');
  await bidsGoOn(nodes, AUCTIONS);
  const clerk = relay.caller(SALE.room, { sub: 'cleo', room: 'clerk' });
  assert.equal((await clerk.api('PUT', 'notice', { text: 'Too early' })).json.reason, 'too-old');
});

test('when the leader dies, an old and a new origin elect one of them', async () => {
  const leader = await findLeader(origins);
  assert.equal(leader.release, 'old');
  await leader.program.kill();
  await bidsGoOn(nodes, AUCTIONS);
  await leader.start('new');
});

test('after the last origin, the sale goes on to its end, and every bid is in the logs', async () => {
  await origins.find(({ release }) => release === 'old').restart('new');
  await bidsGoOn(nodes, AUCTIONS);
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
  for (const { room, oldLog, receipts } of AUCTIONS) {
    const refused = receipts.filter(({ accepted }) => !accepted);
    assert.deepEqual(refused, []);
    const [log, ...others] = await Promise.all(nodes.map((node) => node.logOf(room)));
    assert.ok(log.startsWith(fs.readFileSync(path.join(FIXTURES, oldLog), 'utf8')), room);
    for (const other of others) assert.equal(other, log, room);
    verify(log, { receipts, keys });
    console.log(`${room}: ${receipts.length} bids during the upgrade, all in the log`);
  }
});
