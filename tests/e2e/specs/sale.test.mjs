// A whole sale on three origins and a relay: a clerk sells 30 lots by keyboard to bidders on phones, while the
// cluster's leader is killed twice. The steps build on each other.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { launch, open, waitForFrames } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { BINARY, startCluster, startNode } from '../lib/node.mjs';
import { LOTS, parseCsv, spreadsheetOf } from '../lib/sale-catalogue.mjs';
import { Bidder, Clerk, SalePage, TIMEOUT_MS, euros } from '../lib/sale-pages.mjs';
import { SIZES, checkScreen } from '../lib/screens.mjs';
import { send } from '../lib/services.mjs';
import { OUT, until } from '../lib/wait.mjs';

const STREAM = 'house/winter';
const SECRET = 'a-secret-that-only-this-test-uses-0123456789';
const KEY_FILE = path.join(OUT, 'sale-signing.key');
const PHONE = { viewport: SIZES.phone, hasTouch: true };
const CORRECTED_TITLE = 'Walnut desk <b>à gradin</b>';
const ANN = '12';
const BEN = '34';
const NAMES = { [ANN]: 'Ann Example', [BEN]: 'Ben Müller' };

let browser, origins, relay;
let clerk, ann, ben, board;
/** What each lot must come to: its outcome, and for a sold one the paddle, the source and the hammer price. */
const results = new Map();

const run = (...args) => execFileSync(BINARY, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] }).trim();
const sign = (...args) => run('token', 'sign', '--key', KEY_FILE, ...args);

async function visit(Driver, name, node, page, claims, options = {}) {
  const url = `${node.url}/rooms/${STREAM}/-/${page}?autoplay=0&token=${sign('--play', STREAM, ...claims)}`;
  const driver = new Driver(name, await open(browser, `sale-${name}`, url, { locale: 'en-US', ...options }));
  await driver.shows({ '#connection': /^(Connected|Paddle \d+)$/ });
  return driver;
}

const visitAsClerk = (name, node) => visit(Clerk, name, node, 'clerk', ['--room', 'clerk', '--subject', name]);

function visitAsBidder(name, node, paddle, ...more) {
  const claims = ['--room', 'bid,chat', '--subject', `customer-${name}`, '--paddle', paddle, '--name', NAMES[paddle]];
  return visit(Bidder, name, node, 'sale', [...claims, ...more], PHONE);
}

function findLeader() {
  const probe = async () => {
    const { nodes } = await origins.find(({ program }) => program.alive).api('/api/v1/cluster');
    const name = nodes.find(({ leader }) => leader)?.name;
    return origins.find((origin) => origin.name === name && origin.program.alive);
  };
  return until('the cluster has a leader', probe, TIMEOUT_MS);
}

/** Kills the leader, runs `meanwhile` at once, and then starts the node again. */
async function withoutLeader(meanwhile) {
  const leader = await findLeader();
  await leader.program.kill();
  await meanwhile();
  await leader.restart();
}

/** Checks a page at both sizes, and gives it its own back. */
async function checkPage({ page }, name) {
  const viewport = page.viewportSize();
  await checkScreen(page, `sale-${name}`);
  await page.setViewportSize(viewport);
}

/** Runs `meanwhile` with video on these pages, which then keep its last frame. Video throughout costs much CPU time. */
async function withVideo(viewers, meanwhile) {
  const target = `${STREAM}?token=${sign('--publish', STREAM)}`;
  const encoder = publishRtmp('sale-encoder', origins[1], target, { size: '160x90', rate: 4, gop: 2, more: ['-an'] });
  const tell = (action) =>
    Promise.all(viewers.map(({ page }) => page.evaluate((name) => window.playerOf().element[name](), action)));
  try {
    await origins[1].live(STREAM);
    await tell('play');
    await Promise.all(viewers.map(({ page }) => waitForFrames(page, 'whep', { frames: 1, timeoutMs: TIMEOUT_MS })));
    await meanwhile();
    await tell('pause');
  } finally {
    await encoder.kill();
  }
}

const allShow = (texts) => Promise.all([clerk, ann, ben, board].map((one) => one.shows(texts)));

/** Waits until all pages agree that a lot is sold. */
async function expectSold(lot, subject, source, hammer) {
  results.set(lot, { outcome: 'sold', subject, source, hammer });
  await allShow({ '#lot-number': `Lot ${lot}`, '#lot-state': 'Sold', '#price': euros(hammer) });
  const buyer = new RegExp(`Paddle ${subject}\\b`);
  const seenBy = (paddle) => (paddle === subject ? { '#standing': 'You won this lot' } : { '#standing-detail': buyer });
  await Promise.all([
    clerk.shows({ '#standing-detail': buyer }),
    board.shows({ '#standing': buyer }),
    ann.shows(seenBy(ANN)),
    ben.shows(seenBy(BEN)),
  ]);
}

async function expectUnsold(lot) {
  results.set(lot, { outcome: 'unsold' });
  await allShow({ '#lot-number': `Lot ${lot}`, '#lot-state': 'Not sold', '#price': '' });
}

/** Sells lots to one bid each. */
async function sellPlainly(...lots) {
  for (const lot of lots) {
    const [subject, source] = { 0: [ANN, 'online'], 1: [`5${lot}`, 'floor'], 2: ['45', 'phone'] }[lot % 3];
    await clerk.next(lot);
    if (source === 'online') await ann.bid(100);
    else await clerk.takes(subject + (source === 'floor' ? 'f' : 't'), 100);
    if (source === 'online') await clerk.shows({ '#standing': 'Internet bid' });
    await clerk.hammer(100);
    await expectSold(lot, subject, source, 100);
  }
}

let hasFailed = false;
/** A test that is skipped once an earlier one has failed. */
function step(name, body) {
  test(name, async (t) => {
    if (hasFailed) return t.skip('an earlier step has failed');
    hasFailed = true;
    await body(t);
    hasFailed = false;
  });
}

before(async () => {
  fs.writeFileSync(KEY_FILE, SECRET);
  const env = { HEADWATER_AUTH__KEYS: `[{secret="${SECRET}"}]` };
  [browser, origins] = await Promise.all([launch({ fullScale: true }), startCluster('sale', 3, { env })]);
  relay = await startNode('sale-relay', { join: origins[0], relay: true });
  const leader = await findLeader();
  const [second, third] = origins.filter((origin) => origin !== leader);
  // The first leader takes the console's own node with it.
  [clerk, ann, ben, board] = await Promise.all([
    visitAsClerk('clerk', leader),
    visitAsBidder('ann', relay, ANN),
    visitAsBidder('ben', second, BEN, '--bid-limit', '200000'),
    visit(SalePage, 'board', third, 'board', ['--room', 'read']),
  ]);
});

after(async () => {
  await browser?.close();
  await Promise.all([...(origins ?? []), relay].map((node) => node?.kill()));
});

step('the clerk sets the terms, is shown the errors of a file, and imports the corrected one', async () => {
  const { page } = clerk;
  const fields = {
    'Title of the sale': 'Winter sale of clocks, maps and instruments',
    Currency: 'eur',
    'Percent, band 1': '25',
    'Step, band 1': '10',
  };
  for (const [label, value] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).fill(value);
  for (const [button, from, value] of [
    ['Add a premium band', '150', '22,5'],
    ['Add an increment', '200', '20'],
    ['Add an increment', '1.000', '100'],
  ]) {
    await page.getByRole('button', { name: button }).press('Enter');
    await page.keyboard.type(from);
    await page.keyboard.press('Tab');
    await page.keyboard.type(value);
  }
  await page.keyboard.press('Enter');
  await clerk.shows({ '#terms-note': 'The terms are saved.', '#import-note[hidden]': '' });

  const broken = LOTS.with(2, { ...LOTS[2], start: 'ask Tom' }).with(7, { ...LOTS[7], lot: '1' });
  await page.getByLabel('Choose a file').setInputFiles(spreadsheetOf(broken));
  await clerk.shows({ '#import-note': /has 2 errors/, '#errors tbody tr': /^6start/, '#errors tr + tr': /^11lot/ });
  await checkPage(clerk, 'clerk-import');

  await page.getByLabel('Choose a file').setInputFiles(spreadsheetOf(LOTS));
  await clerk.shows({ '#import-note': /has 30 lots and no errors/, '#preview tr:nth-child(6)': /€100€1,200$/ });
  await page.keyboard.press('Enter');
  await clerk.shows({ '#import-note': 'Imported 30 lots from winter.csv.' });
  await allShow({ '#sale-title': fields['Title of the sale'], '#lot-number': 'Lot 1', '#title': LOTS[0].title });
});

step('before the sale, lots are corrected and withdrawn, and maximums are left', async () => {
  const { page } = clerk;
  await page.getByRole('button', { name: LOTS[1].title }).press('Enter');
  await clerk.prompt('', CORRECTED_TITLE);
  await page.getByRole('button', { name: LOTS[8].title }).press('Enter');
  await page.getByRole('button', { name: 'Withdraw' }).press('Enter');
  await page.getByRole('button', { name: 'Yes, withdraw it' }).press('Enter');
  await page.locator('dialog[open]').waitFor({ state: 'detached' });
  results.set('9', { outcome: 'withdrawn' });
  await ann.shows({ '#catalogue [data-id="2"] bdi': CORRECTED_TITLE, '#catalogue li:nth-child(9) b': '10' });

  await clerk.tab('Sale');
  // This house has entered no bidders, so it takes any paddle after the first question.
  await clerk.submit('c', '3', '77', '150');
  await clerk.shows({ '#question[open] h2': 'Paddle 77?' });
  await clerk.keys('a', 'Paddle 77 bids up to €150 on lot 3.');
  await page.locator('dialog[open]').waitFor({ state: 'detached' });
  await clerk.prompt('c', '1', '78', '5000');
  await page.getByRole('button', { name: 'Remove the maximum of Paddle 78' }).press('Enter');
  await clerk.shows({ '#feedback': 'The maximum is removed.', '#book': '' });
  await clerk.prompt('c', '1', '79', '100');

  await ann.page.getByLabel('Search the catalogue').fill('goteborg chart');
  await ann.page.locator('#catalogue').getByRole('button', { name: LOTS[3].title }).tap();
  await ann.leaveMax('255', 255);
  await checkPage(ann, 'bidder-maximum');
  await ann.closeSheet();
  await ann.page.getByLabel('Search the catalogue').clear();
  await ann.shows({ '#catalogue [data-id="4"] .mark': 'Max €255' });
  await clerk.shows({ '#next [data-id="4"] .mark': 'Book €255' });
});

step('the book, the internet, the floor and a telephone bid for one lot', async () => {
  await clerk.next('1');
  await ben.bid(110);
  await clerk.reads(110);
  await clerk.takes('f', 120);
  await ben.shows({ '#standing': 'You are outbid' });
  await clerk.takes('45t', 130);
  await ann.bid(140);
  await clerk.shows({ '#standing': 'Internet bid', '#standing-detail': 'Paddle 12 · Ann Example' });
  await clerk.shows({ '#flash[data-source="online"]': '' });
  await ann.shows({ '#standing': 'You are leading', '#bid': 'Yours is the highest bid' });
  await withVideo([clerk, ben], async () => {
    await clerk.keys('w', 'Fair warning on lot 1.');
    await allShow({ '#lot-state': 'Fair warning', '#price': '€140' });
  });
  await Promise.all([checkPage(clerk, 'clerk'), checkPage(ben, 'bidder'), checkPage(board, 'board')]);
  await clerk.hammer(140);
  await expectSold('1', ANN, 'online', 140);
});

step('bids are taken back, a floor buyer is named, and maximums answer', async () => {
  await clerk.next('2');
  await clerk.takes('f', 100);
  await ben.bid(110);
  await clerk.reads(110);
  await clerk.keys('u', 'The bid of €110 is taken back.');
  await ben.shows({ '#standing': 'Bid taken back', '#price': '€100', '#title': CORRECTED_TITLE });
  await clerk.hammer(100);
  await clerk.keys('31\n', 'Lot 2 goes to Paddle 31.');
  await expectSold('2', '31', 'floor', 100);

  await clerk.next('3');
  await ben.bid(110);
  await ben.shows({ '#standing': 'You are outbid', '#price': '€120' });
  await clerk.reads(120);
  await clerk.keys('99h', /^No hammer: Paddle 99 does not lead/);
  await clerk.hammer(120);
  await expectSold('3', '77', 'max', 120);

  await clerk.next('4');
  await ben.shows({ '#lot-number': 'Lot 4' });
  await ben.page.locator('#details').tap();
  await ben.leaveMax('5.000,00', 5000, /exceed your bidding limit/);
  await ben.leaveMax('200', 200);
  await ben.closeSheet();
  await clerk.shows({ '#book': 'Paddle 12Ann Example€255Paddle 34Ben Müller€200' });
  await clerk.reads(220);
  await clerk.page.keyboard.type('u');
  await clerk.shows({ 'dialog[open] #question-text': /maximum of €200 \(Paddle 34/ });
  await clerk.keys('\n', 'Nothing undone.');
  await clerk.hammer(220);
  await expectSold('4', ANN, 'max', 220);
});

step('reserves, a pass, an ask off the table, and a reopened lot', async () => {
  await clerk.next('5');
  await ben.bid(100);
  await ben.shows({ '#standing': 'You are leading', '#standing-detail': 'Reserve not met', '#bid': 'Bid €110' });
  await clerk.shows({ '#standing': 'Internet bid', '#hammer small': 'Below the reserve' });
  await clerk.reads(100);
  await clerk.page.keyboard.type('h');
  await clerk.shows({ '#question[open] h2': 'Sell below the reserve?' });
  await clerk.keys('p', 'Hammer on lot 5.');
  await expectUnsold('5');

  await clerk.next('6');
  await clerk.takes('f', 100);
  await clerk.shows({ '#reserve': 'Reserve €1,200 not met' });
  await clerk.prompt('r', '100');
  await clerk.shows({ '#reserve': 'Reserve €100 met' });
  await clerk.hammer(100, '32');
  await expectSold('6', '32', 'floor', 100);

  await clerk.next('7');
  await clerk.keys('n', /^Lot 7 is still open/);
  await clerk.reads(100);
  await clerk.keys('p', 'Lot 7 is passed.');
  await expectUnsold('7');

  await clerk.next('8');
  await clerk.prompt('a', '85');
  await ben.bid(85);
  await clerk.hammer(85);
  await expectSold('8', BEN, 'online', 85);
  await clerk.shows({ '#undo[aria-disabled="false"] small': 'Reopen the lot' });
  await clerk.keys('u', 'Lot 8 is open again.');
  await ann.bid(90);
  await clerk.hammer(90);
  await expectSold('8', ANN, 'online', 90);
});

step('the button bids no amount but the one that it showed when it was touched', async () => {
  await clerk.next('10');
  await ann.isOffered(100);
  await ann.page.locator('#bid').hover();
  await ann.page.mouse.down();
  await clerk.takes('f', 100);
  await ann.isOffered(110);
  await ann.page.mouse.up();
  await ann.shows({ '#bid-note': 'Another bid came first.' });

  await ann.actOnChange('#bid', { click: '#bid' });
  await clerk.takes('33f', 110);
  await ann.shows({ '#bid-note': /has just changed, so you have not bid/ });
  await clerk.hammer(110);
  await expectSold('10', '33', 'floor', 110);
});

step('the hammer falls on no bid that the clerk has not seen', async () => {
  const { page } = clerk;
  await clerk.next('10A');
  await clerk.takes('f', 100);
  await clerk.actOnChange('#price', { key: 'h' });
  await ann.bid(110);
  await clerk.shows({ '#feedback': /^No hammer: the bidding has just changed/ });

  // A key that is held down does nothing.
  await clerk.reads(110);
  await page.dispatchEvent('body', 'keydown', { key: 'h', repeat: true });
  await clerk.keys('w', 'Fair warning on lot 10A.');

  // A bid overtakes the hammer on its way to the server.
  await page.exposeFunction('overtake', () => ben.bid(120));
  await clerk.meddleWithHammer({ first: 'overtake' });
  await clerk.keys('h', /^The lot stays open: another bid came first/);

  // The answer to the next hammer is lost, and the console's repeat gets it.
  await clerk.meddleWithHammer({ losesAnswer: true });
  await clerk.hammer(120);
  await expectSold('10A', BEN, 'online', 120);
});

step('the sale goes on when the leader dies, which is the console’s own node', async () => {
  await clerk.next('11');
  await withoutLeader(async () => {
    await clerk.takes('f', 100);
    await ann.bid(110);
    await clerk.hammer(110);
    await expectSold('11', ANN, 'online', 110);
    await sellPlainly('12', '13', '14');
  });
  await sellPlainly('15', '16', '17');
});

step('a second clerk works beside the first', async (t) => {
  const second = await visitAsClerk('second-clerk', origins[1]);
  t.after(() => second.page.context().close());
  await second.shows({ '#lot-number': 'Lot 17', '#next-lot small': 'Open lot 18' });
  await clerk.next('18');
  await second.reads(100);
  await second.page.keyboard.type('46t');
  await second.shows({ '#question[open] h2': 'Paddle 46?' });
  await second.keys('y', 'Telephone bid of €100 · Paddle 46.');
  await clerk.shows({ '#standing': 'Telephone bid' });
  await clerk.hammer(100);
  await expectSold('18', '46', 'phone', 100);
  await second.shows({ '#standing': 'Sold', '#history': 'Telephone · 46€100' });
});

step('the sale goes on when the next leader dies, with a bid under way', async () => {
  await clerk.next('19');
  await ben.isOffered(100);
  await withoutLeader(async () => {
    await ben.bid(100);
    await clerk.shows({ '#standing': 'Internet bid' });
    await clerk.hammer(100);
    await expectSold('19', BEN, 'online', 100);
    await sellPlainly('20', '21', '22', '23');
  });
  await sellPlainly('24', '25', '26', '27', '28');
});

step('a passed lot is offered again, and a timed lot closes by itself', async () => {
  await clerk.prompt('g', '7');
  await ben.bid(100);
  await clerk.shows({ '#standing': 'Internet bid' });
  await clerk.hammer(100);
  await expectSold('7', BEN, 'online', 100);

  const closeIn = async (ms) => {
    const response = await fetch(`${origins[0].url}/api/v1/rooms/${STREAM}/-/lots/29`, {
      method: 'PATCH',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ closes_at: Date.now() + ms }),
    });
    // A busy machine may deliver the request after that time.
    if (!response.ok && (await response.text()).includes('in the future')) await closeIn(2 * ms);
    else assert.equal(response.status, 200);
  };
  await clerk.next('29');
  await closeIn(1_800_000);
  await allShow({ '#lot-state': /^Closes in \d\d:\d\d$/ });
  await ann.bid(100);
  await closeIn(500);
  await expectSold('29', ANN, 'online', 100);
});

/** 25 % up to €150, and 22.5 % of the rest. */
const premiumOn = (hammer) => Math.min(hammer, 150) * 0.25 + (Math.max(hammer - 150, 0) * 225) / 1000;
const total = (sold) => sold.reduce((sum, { hammer }) => sum + hammer + premiumOn(hammer), 0);
const withCents = (amount) => amount.toLocaleString('en-US', { style: 'currency', currency: 'EUR' }).replace('.00', '');

step('the results are right', async () => {
  await clerk.tab('Results');
  const sold = [...results.values()].filter(({ outcome }) => outcome === 'sold');
  await clerk.shows({ '#figures dd': '28 of 29', '#figures div:last-child dd': withCents(total(sold)) });
  await checkPage(clerk, 'clerk-results');

  const titles = { 2: CORRECTED_TITLE, 15: `'${LOTS[15].title}` };
  for (const [label, separator, point] of [
    ['Download CSV', ',', '.'],
    ['CSV with semicolons', ';', ','],
  ]) {
    const decimal = (amount) => amount.toFixed(2).replace('.', point);
    const expected = LOTS.map(({ lot, title }) => {
      const { outcome, subject = '', source = '', hammer } = results.get(lot);
      const amounts = hammer ? [hammer, premiumOn(hammer)].map(decimal) : ['', ''];
      return [lot, titles[lot] ?? title, outcome, subject, NAMES[subject] ?? '', source, ...amounts];
    });
    const rows = parseCsv(fs.readFileSync(await clerk.download(label), 'utf8'), separator);
    const columns = ['lot', 'title', 'outcome', 'subject', 'name', 'source', 'hammer', 'premium'];
    assert.deepEqual(
      rows.map((row) => columns.map((column) => row[column])),
      expected,
    );
  }
  run('room', 'verify', await clerk.download('Private log'));
});

step('after a reload each bidder has the lots won, and receipts with which the log verifies', async () => {
  for (const [bidder, paddle] of [
    [ann, ANN],
    [ben, BEN],
  ]) {
    const { page } = bidder;
    await page.reload();
    await page.getByRole('tab', { name: 'My bids' }).tap();
    const won = LOTS.map(({ lot }) => lot).filter((lot) => results.get(lot).subject === paddle);
    const owed = total(won.map((lot) => results.get(lot)));
    await bidder.shows({ '#totals div:last-child dd': withCents(owed), '#lot-number': 'Lot 29' });
    assert.deepEqual(await page.locator('#won b').allTextContents(), won);

    const receipts = await bidder.download('Download receipts');
    const log = await bidder.download('Download log');
    const keys = await bidder.download('Download keys');
    assert.equal(JSON.parse(fs.readFileSync(receipts, 'utf8')).length, bidder.accepted);
    run('room', 'verify', log, '--receipt', receipts, '--keys', keys);
  }
  await checkPage(ben, 'bidder-account');
});

/** Fills the console's open dialog by its fields' labels, and sends it. */
async function fillDialog(values) {
  const dialog = clerk.page.locator('dialog[open]');
  for (const [label, value] of Object.entries(values)) await dialog.getByLabel(label).fill(value);
  await clerk.page.keyboard.press('Enter');
  await dialog.waitFor({ state: 'detached' });
}

step('the next sale runs on the pages that are open, and the first keeps its results', async () => {
  const first = fs.readFileSync(await clerk.download('Download CSV'), 'utf8');
  await ann.page.locator('#details').tap();
  await clerk.page.getByRole('button', { name: 'Begin the next sale' }).press('Enter');
  await clerk.page.getByLabel('Names and limits').selectOption('keep');
  await checkPage(clerk, 'clerk-next-sale');
  await clerk.page.getByLabel('Title of the next sale').focus();
  await fillDialog({ 'Title of the next sale': 'Spring sale' });
  await allShow({ '#sale-title': 'Spring sale' });
  await ann.page.locator('dialog[open]').waitFor({ state: 'detached' });
  await ben.shows({ '#won': '', '#receipts': '' });
  const buffer = Buffer.from('Lot,Title,Start\n1,Sextant,100\n');
  await clerk.page.locator('#file').setInputFiles({ name: 'spring.csv', mimeType: 'text/csv', buffer });
  await clerk.page.getByRole('button', { name: 'Import 1 lot' }).press('Enter');
  await allShow({ '#title': 'Sextant' });

  await clerk.tab('Bidders');
  await clerk.shows({ [`#bidders [data-id="${ANN}"]`]: /Ann Example.*€0/, [`#bidders [data-id="${BEN}"]`]: /Ben/ });
  await clerk.page.getByRole('button', { name: 'Add a bidder' }).press('Enter');
  await fillDialog({ Paddle: '046', Name: 'Cy Caller', Limit: '100' });
  await clerk.shows({ '#bidders [data-id="046"]': /Cy Caller€100/ });
  await checkPage(clerk, 'clerk-bidders');

  await clerk.tab('Sale');
  await clerk.next('1');
  await ann.bid(100);
  // The price was the same before the bid.
  await clerk.shows({ '#summary': new RegExp(ANN) });
  await clerk.reads(100);
  await clerk.keys(`${ANN}t`, /leads already/);
  await clerk.keys('46t', /past the bidder’s limit/);
  await clerk.hammer(100);
  await expectSold('1', ANN, 'online', 100);
  assert.deepEqual(await ann.page.locator('#won b').allTextContents(), ['1']);

  await clerk.tab('Results');
  assert.equal(fs.readFileSync(await clerk.download('Sale 1: CSV'), 'utf8'), first);
  await checkPage(clerk, 'clerk-earlier');
  run('room', 'verify', await ann.download('Download log'), '--receipt', await ann.download('Download receipts'));
});

step('a bidder whose token is refused is told so, and no page has had an error', async () => {
  await ben.page.evaluate(() => Object.assign(window.headwater.room, { token: 'no longer valid' }));
  await ben.shows({ '#standing': 'Not connected', '#bid': 'Not connected' });
  for (const { page } of [clerk, ann, board]) assert.deepEqual(page.failures, []);
});

test('an open page shows a restored sale, and says when its paddle has gone to another account', async (t) => {
  const node = await startNode('sale-restored', { env: { HEADWATER_AUTH__KEYS: `[{secret="${SECRET}"}]` } });
  t.after(() => node.kill());
  const base = `/api/v1/rooms/${STREAM}/-`;
  const api = async (method, resource, body) => assert.ok((await send(node, method, `${base}/${resource}`, body)).ok);
  await api('PUT', 'sale', { currency: 'EUR' });
  await api('POST', 'lots', [{ lot: '1', title: 'Clock', start: 10_000 }]);
  await api('POST', 'lots/1/open');
  const backup = path.join(OUT, 'sale.backup');
  run('cluster', 'backup', backup, '--api', node.url);
  const bidder = await visitAsBidder('restored', node, ANN);
  t.after(() => bidder.page.context().close());
  await bidder.bid(100);
  await bidder.shows({ '#standing': 'You are leading' });

  await node.program.kill();
  fs.rmSync(node.data, { recursive: true });
  run('cluster', 'restore', backup, '--data', node.data);
  await node.restart();
  await bidder.shows({ '#standing': 'Starting price', '#bid': 'Bid €100' });

  const other = sign('--play', STREAM, '--room', 'bid', '--subject', 'customer-nina', '--paddle', ANN);
  const bid = { kind: 'bid', id: '1', lot: '1', amount: 10_000 };
  await until('the page has registered again', async () => (await node.api(`${base}/bidders`)).bidders.length === 1);
  await send(node, 'POST', `/rooms/${STREAM}?token=${other}`, bid);
  await bidder.shows({ '#standing': 'Current bid', '#bid': /another bidder’s/ });
});
