// The release before sales runs on its own data, and is replaced node by node under bids. Then its room has a sale.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { BINARY, ROOT } from '../lib/node.mjs';
import { call, must } from '../lib/operator.mjs';
import { Program } from '../lib/processes.mjs';
import { Caller, verify } from '../lib/sale-api.mjs';
import { scratchFolder } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const ROOM = 'auction/lot-7';
const FIXTURES = path.join(ROOT, 'tests/fixtures');
const OLD_LOG = fs.readFileSync(path.join(FIXTURES, 'room-log-1.ndjson'), 'utf8');
/** The certificates in the data were valid on this day. */
const CLOCK = {
  LD_PRELOAD: `/usr/lib/${os.machine()}-linux-gnu/faketime/libfaketimeMT.so.1`,
  FAKETIME: `-${Math.floor((Date.now() - Date.parse('2026-12-28')) / 1000)}`,
  FAKETIME_DONT_FAKE_MONOTONIC: '1',
};
const TERMS = { currency: 'EUR', increments: [{ from: 0, step: 1_000 }] };
const SETTING = ['PUT settings/play.rules/slow', { streams: 'slow', target_latency: '3s' }];

const folder = scratchFolder();
const nodes = ['eu-1', 'eu-2', 'eu-3', 'us-1'].map((name, index) => ({
  name,
  url: `http://127.0.0.${index + 1}:8080`,
}));
const at = ({ url }, claims) => new Caller(url, ROOM, { play: ROOM, ...claims });
const ready = (node) => until(`${node.name} is ready`, async () => (await fetch(`${node.url}/readyz`)).ok, 60_000);

function launch(node, binary) {
  const log = `upgrade-${node.name}-${binary === BINARY ? 'new' : 'old'}`;
  node.program = new Program(log, 'env', ['-C', folder, binary, 'serve', '-c', `${node.name}.toml`], CLOCK);
}

/** Bids on the old lot 7 at one node after another, each time until there is a receipt. */
async function keepBidding(receipts, signal) {
  for (let turn = 0; !signal.aborted; turn += 1) {
    const amount = 10_000 * (receipts.length + 1);
    const bidder = at(nodes[turn % nodes.length], { sub: `bidder-${receipts.length % 2}`, name: 'A', room: 'bid' });
    const answer = await bidder.send({ kind: 'bid', id: amount, lot: '7', amount }).catch(() => null);
    if (answer?.kind === 'receipt') receipts.push(answer);
    await sleep(100);
  }
}

test('a cluster is upgraded under bids, and then runs a sale in its old room', async (t) => {
  execFileSync('tar', ['xzf', path.join(FIXTURES, 'cluster-data-2.tar.gz'), '-C', folder]);
  nodes.forEach((node) => launch(node, process.env.E2E_RELEASED));
  const receipts = [];
  const done = new AbortController();
  t.after(() => Promise.all([done.abort(), ...nodes.map(({ program }) => program.kill())]));
  await Promise.all(nodes.map(ready));
  const bidding = keepBidding(receipts, done.signal);
  const clerk = at(nodes[0], { sub: 'cleo', room: 'clerk' });
  for (const node of [nodes[0], nodes[3], nodes[1], nodes[2]]) {
    if (node !== nodes[0]) assert.equal((await clerk.api('PUT', 'sale', TERMS)).json.reason, 'too-old');
    if (node !== nodes[0]) {
      assert.equal((await call(nodes[0], null, ...SETTING)).json.type, 'older-node');
      await must(nodes[0], null, 'POST node/reload');
    }
    await node.program.stop();
    launch(node, BINARY);
    await ready(node);
    const enough = receipts.length + 12;
    await until(`bids go on after ${node.name}`, () => receipts.length >= enough, 60_000);
  }
  await must(nodes[0], null, ...SETTING);
  assert.equal((await must(nodes[2], null, 'GET audit?operation=reloadNode,putSetting')).entries.length, 4);
  await clerk.must('PUT', 'sale', TERMS);
  await clerk.must('POST', 'lots', 'lot,title,start,reserve\n101,Clock,100,150\n');
  const ann = at(nodes[3], { sub: 'ann', room: 'bid' });
  const maximum = await ann.send({ kind: 'max-bid', lot: '101', amount: 50_000 });
  await clerk.must('POST', 'lots/101/open');
  await clerk.must('POST', 'lots/101/bids', { source: 'floor', amount: 20_000 });
  await clerk.hammer('101');
  done.abort();
  await bidding;
  await clerk.must('POST', 'lots/7/close');
  assert.match(await clerk.must('GET', 'results.csv'), /101,Clock,sold,ann,,max,210\.00/);

  assert.deepEqual(
    receipts.filter(({ accepted }) => !accepted),
    [],
  );
  const logs = await Promise.all(nodes.map((node) => at(node, { api: true }).must('GET', 'log')));
  assert.ok(logs.every((log) => log === logs[0] && log.startsWith(OLD_LOG)));
  assert.match(verify(OLD_LOG), /25 entries, the last with hash f962cd48da5f/);
  assert.match(verify(await clerk.must('GET', 'log?private=1')), /follows the rules/);
  const forBidders = (await ann.read('log')).text;
  const keys = (await ann.request('GET', '/rooms/-/keys')).json;
  assert.ok(!forBidders.includes('paddle-9'));
  verify(forBidders, { receipts });
  verify(forBidders, { receipts: [maximum, receipts.at(-1)], keys });
  console.log(`${receipts.length} bids during the upgrade, all in the log`);
});
