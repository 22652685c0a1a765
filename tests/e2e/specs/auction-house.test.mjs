// The site in `examples/auction-house`, beside a real node. The tests build on each other.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHmac } from 'node:crypto';
import fs from 'node:fs';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { BINARY, ROOT, ports, startNode } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { Caller, SECRET } from '../lib/sale-api.mjs';
import { download, scratchFolder } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const STREAM = 'spring';
const WEBHOOK_SECRET = 'what-only-the-node-and-the-site-know';

let url, node, site, clerk, ann, bob;

before(async () => {
  const port = await ports();
  url = `http://127.0.0.1:${port}`;
  const keyFile = path.join(scratchFolder(), 'signing.key');
  const configuration = path.join(scratchFolder(), 'headwater.toml');
  const siteKey = execFileSync(BINARY, ['token', 'new-key', '--out', keyFile], { encoding: 'utf8', stdio: 'pipe' });
  const clerkKey = `[[auth.keys]]\nsecret = "${SECRET}"\n`;
  fs.writeFileSync(configuration, siteKey + clerkKey);
  const events = '["lot.closed","lot.reopened","bidder.outbid"]';
  const env = { HEADWATER_WEBHOOKS: `[{url="${url}/webhook",events=${events},secret="${WEBHOOK_SECRET}"}]` };
  node = await startNode('auction-house-node', { env, args: ['-c', configuration] });
  const settings = { PORT: port, NODE_URL: node.url, SIGNING_KEY: fs.readFileSync(keyFile, 'utf8'), WEBHOOK_SECRET };
  site = new Program('auction-house', process.execPath, [`${ROOT}/examples/auction-house/server.mjs`], settings);
  await until('the site serves', () => download(url));
  clerk = new Caller(node.url, STREAM, { play: [STREAM], room: ['clerk'] });
  await clerk.must('PUT', 'sale', { currency: 'EUR', increments: [{ from: 0, step: 1000 }] });
  await clerk.must('POST', 'lots', [{ lot: '1', title: 'Clock <i>', start: 10_000 }]);
  await clerk.must('POST', 'lots/1/open');
});

after(() => Promise.all([site?.kill(), node?.kill()]));

const submit = (name) => fetch(url, { method: 'POST', body: new URLSearchParams({ name }), redirect: 'manual' });

/** Registers, and takes the token from the link on the site's page. */
async function register(name) {
  const [cookie] = (await submit(name)).headers.get('set-cookie').split(';');
  const page = async () => (await fetch(url, { headers: { cookie } })).text();
  const link = new URL(/href="([^"]+)"/.exec(await page())[1]);
  assert.equal((await fetch(link)).status, 200);
  const caller = new Caller(node.url, STREAM, {});
  caller.token = link.searchParams.get('token');
  return { page, bid: (amount) => caller.send({ kind: 'bid', lot: '1', amount }) };
}

const hasWon = async ({ page }) => (await page()).includes('You have won lot 1: Clock &#60;i&#62;');

test('bidders register, and the node takes their paddles, names and limits from the tokens', async () => {
  assert.equal((await submit(' ')).status, 400);
  ann = await register('Ann <b>');
  bob = await register('Bob');
  assert.match(await ann.page(), /Ann &#60;b&#62;, your paddle is 500/);
  assert.equal((await ann.bid(600_000)).reason, 'over-limit');
  assert.equal((await ann.bid(10_000)).accepted, true);
  const { leader, name } = await clerk.must('GET', 'lots/1');
  assert.deepEqual([leader, name], ['500', 'Ann <b>']);
});

test('the site learns who is outbid, who has won, and that a result is taken back', async () => {
  await bob.bid(11_000);
  await until('Ann is told', () => site.log().includes('To Ann <b>: you are outbid on lot 1.'));
  await clerk.hammer('1');
  await until('Bob has the lot', () => hasWon(bob));
  assert.equal(await hasWon(ann), false);
  await clerk.must('POST', 'lots/1/reopen');
  await until('Bob no longer has it', async () => !(await hasWon(bob)));
  await ann.bid(12_000);
  await clerk.hammer('1');
  await until('Ann has the lot', () => hasWon(ann));
});

test('an event that is unsigned, wrongly signed, old or repeated changes nothing', async () => {
  const now = Math.floor(Date.now() / 1000);
  async function reopen({ seq = 1_000_000, secret = WEBHOOK_SECRET, time = now }) {
    const lot = { seq, sale: 1, lot: '1', outcome: null };
    const body = JSON.stringify({ event: 'lot.reopened', stream: STREAM, lot });
    const hex = secret && createHmac('sha256', secret).update(`${time}.${body}`).digest('hex');
    const headers = hex ? { 'headwater-signature': `t=${time},v1=${hex}` } : {};
    return (await fetch(`${url}/webhook`, { method: 'POST', headers, body })).status;
  }
  assert.equal(await reopen({ secret: null }), 401);
  assert.equal(await reopen({ secret: 'a guess' }), 401);
  assert.equal(await reopen({ time: now - 3600 }), 401);
  assert.equal(await reopen({ seq: 1 }), 204);
  assert.equal(await hasWon(ann), true);
  assert.equal(await reopen({}), 204);
  assert.equal(await hasWon(ann), false);
});
