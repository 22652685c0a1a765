// The clerk's console at the speed of a saleroom, on one node. Each test has a sale of its own. Amounts are in euros.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { launch, open } from '../lib/browser.mjs';
import { startNode } from '../lib/node.mjs';
import { Caller, SECRET, verify } from '../lib/sale-api.mjs';
import { Clerk } from '../lib/sale-pages.mjs';
import { checkScreen } from '../lib/screens.mjs';

const TERMS = { currency: 'EUR', increments: [{ from: 0, step: 1000 }], premium: [{ from: 0, percent: 20 }] };
const cents = (amount) => amount * 100;

let browser, node;
let sales = 0;

before(async () => {
  const env = { HEADWATER_AUTH__KEYS: `[{secret="${SECRET}"}]` };
  [browser, node] = await Promise.all([launch({ fullScale: true }), startNode('sale-clerk', { env })]);
});

after(async () => {
  await browser?.close();
  await node?.kill();
});

/** A sale whose lots start at 100 and are numbered from 1, with a console on it. */
async function newSale(t, lots, terms = TERMS) {
  sales += 1;
  const stream = `rostrum-${sales}`;
  const callerWith = (claims) => new Caller(node.url, stream, { play: [stream], ...claims });
  const house = callerWith({ room: ['clerk'], sub: 'office' });
  await house.must('PUT', 'sale', terms);
  const listed = lots.map((own, index) => ({ lot: String(index + 1), title: 'Clock', start: cents(100), ...own }));
  if (listed.length > 0) await house.must('POST', 'lots', listed);

  const openConsole = async (name) => {
    const { token } = callerWith({ room: ['clerk'], sub: name });
    const url = `${node.url}/rooms/${stream}/-/clerk?autoplay=0&token=${token}`;
    const clerk = new Clerk(name, await open(browser, `sale-clerk-${sales}-${name}`, url, { locale: 'en-US' }));
    t.after(async () => {
      await clerk.page.context().close();
      assert.deepEqual(clerk.page.failures, []);
    });
    await clerk.shows({ '#connection': 'Connected', ...(listed.length > 0 && { '#lot-number': 'Lot 1' }) });
    return clerk;
  };
  return {
    house,
    openConsole,
    clerk: await openConsole('cleo'),
    commission: (lot, subject, amount) =>
      house.must('POST', `lots/${lot}/bids`, { source: 'max', subject, amount: cents(amount) }),
    async bidOnline(lot, amount) {
      const bidder = callerWith({ room: ['bid'], sub: 'customer-12', paddle: '12' });
      assert.equal((await bidder.send({ kind: 'bid', lot, amount: cents(amount) })).accepted, true);
    },
    /** The standing bids, oldest first, as `floor 110`. */
    async bidsOn(lot) {
      const { history } = await house.must('GET', `lots/${lot}`);
      return history.toReversed().map(({ source, amount }) => `${source} ${amount / 100}`);
    },
  };
}

/** Holds back the page's bids until the function that this returns is called. */
async function holdBids({ page }) {
  await page.evaluate(() => {
    const { fetch } = window;
    const released = new Promise((resolve) => {
      window.release = resolve;
    });
    window.fetch = async (url, options) => {
      if (String(url).endsWith('/bids')) await released;
      return fetch(url, options);
    };
  });
  return () => page.evaluate(() => window.release());
}

/** The house's opening bid, and then floor bids that it answers. */
function duel(floorBids) {
  const round = (_, index) => [`floor ${110 + 20 * index}`, `max ${120 + 20 * index}`];
  return ['max 100', ...Array.from({ length: floorBids }, round).flat()];
}

const asks = (clerk, title) => clerk.shows({ '#question[open] h2': title });

async function checkPage({ page }, name) {
  const viewport = page.viewportSize();
  await checkScreen(page, `sale-clerk-${name}`);
  await page.setViewportSize(viewport);
}

test('floor bids against a maximum count once each: 400 ms apart, quicker, and on a slow connection', async (t) => {
  const runs = [
    { apartMs: 400, latency: 0 },
    { apartMs: 40, latency: 0 },
    { apartMs: 400, latency: 500 },
  ];
  const { house, clerk, openConsole, commission, bidsOn } = await newSale(t, [{}, {}, {}]);
  const second = await openConsole('tom');
  const network = await clerk.page.context().newCDPSession(clerk.page);
  await network.send('Network.enable');
  for (const [index, { apartMs, latency }] of runs.entries()) {
    const lot = String(index + 1);
    await commission(lot, '77', 500);
    await clerk.next(lot);
    await clerk.shows({ '#book': /Paddle 77/ });
    await clerk.readsBid(100);
    const link = { offline: false, latency, downloadThroughput: -1, uploadThroughput: -1 };
    await network.send('Network.emulateNetworkConditions', link);
    await clerk.page.keyboard.type('ffffff', { delay: apartMs });
    await clerk.keys('', 'Floor bid of €210.');
    assert.deepEqual(await bidsOn(lot), duel(6));
    await second.hammer(220);
    await clerk.shows({ '#standing': 'Sold' });
  }
  assert.match(verify(await house.must('GET', 'log?private=1')), /follows the rules/);
});

test('undo and the next bid need no wait, but the hammer waits for the house’s answer to be read', async (t) => {
  const { clerk, commission, bidsOn } = await newSale(t, [{}]);
  await commission('1', '77', 500);
  await clerk.shows({ '#book': /Paddle 77/ });
  await clerk.next('1');
  await clerk.readsBid(100);
  await clerk.keys('fffuuf', 'Floor bid of €130.');
  assert.deepEqual(await bidsOn('1'), duel(2));

  await clerk.reads(140);
  await clerk.actOnChange('#price', { key: 'h' });
  await clerk.keys('f', /No hammer: the bidding has just changed/);
  await clerk.reads(160);
  const release = await holdBids(clerk);
  await clerk.page.keyboard.type('fh');
  await release();
  await clerk.keys('', /^Floor bid of €170\. No hammer/);
  await clerk.hammer(180);
});

test('two consoles take one bid once, and keys behind a surprise are refused in plain view', async (t) => {
  const { clerk, openConsole, commission, bidsOn } = await newSale(t, [{}]);
  const second = await openConsole('tom');
  await commission('1', '77', 500);
  await clerk.next('1');
  await Promise.all([clerk.readsBid(100), second.readsBid(100)]);
  const release = await holdBids(second);
  await second.page.keyboard.type('ff');
  await clerk.keys('f', 'Floor bid of €110.');
  await release();
  await second.keys('', /^Not taken: that amount has been bid already\..* 1 later key did nothing\.$/);
  assert.deepEqual(await bidsOn('1'), duel(1));

  await second.reads(120);
  await second.actOnChange('#price', { key: 'f' });
  await clerk.keys('f', 'Floor bid of €130.');
  await second.keys('', /^Not taken: the bidding has just changed/);
  await second.reads(140);
  await second.keys('f', 'Floor bid of €150.');
  assert.match(await second.page.locator('#refused').textContent(), /^Before that: Not taken/);
  assert.deepEqual(await bidsOn('1'), duel(3));
});

test('the room gets the internet’s bid, a step holds, and the hammer asks below the reserve', async (t) => {
  const reserve = cents(300);
  const { clerk, bidOnline, bidsOn } = await newSale(t, [{ reserve }, { reserve }]);
  await clerk.next('1');
  await clerk.takes('f', 100);
  await clerk.actOnChange('#price', { key: 'x' });
  await bidOnline('1', 110);
  await clerk.keys('', /^The room has the bid of €110/);
  await clerk.keys('x', /X is for a leading internet bid/);
  assert.deepEqual(await bidsOn('1'), ['floor 100', 'floor 110']);
  await clerk.reads(110);
  await clerk.page.keyboard.type('h');
  await asks(clerk, 'Sell below the reserve?');
  await checkPage(clerk, 'reserve');
  await clerk.page.keyboard.press('Escape');
  await clerk.keys('', 'No hammer: lot 1 stays open.');
  await clerk.page.keyboard.type('h');
  await asks(clerk, 'Sell below the reserve?');
  await clerk.keys('y', 'Hammer on lot 1.');
  await clerk.shows({ '#standing': 'Sold' });

  await clerk.prompt('a', '60', '25');
  await clerk.next('2');
  await clerk.keys('fff', 'Floor bid of €110.');
  assert.deepEqual(await bidsOn('2'), ['floor 60', 'floor 85', 'floor 110']);
  await clerk.shows({ '#ask-step': 'Step €25' });
  await clerk.reads(110);
  await clerk.page.keyboard.type('h');
  await asks(clerk, 'Sell below the reserve?');
  await clerk.keys('\n', 'Hammer on lot 2.');
  await clerk.shows({ '#standing': 'Not sold' });
});

test('a lot that was opened by mistake goes back with its commission bid', async (t) => {
  const { house, clerk, commission } = await newSale(t, [{}]);
  await commission('1', '77', 500);
  await clerk.next('1');
  await clerk.readsBid(100);
  await clerk.page.keyboard.type('u');
  await asks(clerk, 'Was the lot opened by mistake?');
  await clerk.keys('b', /^Lot 1 is waiting again/);
  const { state, maximums } = await house.must('GET', 'lots/1');
  assert.deepEqual([state, maximums.map(({ amount }) => amount)], ['waiting', [cents(500)]]);

  await clerk.next('1');
  await clerk.keys('b', /^Lot 1 is waiting again/);
  await clerk.next('1');
  await clerk.readsBid(100);
  await clerk.keys('f', 'Floor bid of €110.');
  await clerk.page.keyboard.type('b');
  await clerk.shows({ '#feedback.bad': /./, '#lot-state': 'Open' });
});

test('an unknown paddle gets a question, which a house without a list of bidders can turn off', async (t) => {
  const { house, clerk } = await newSale(t, [{}, {}]);
  await clerk.next('1');
  await clerk.page.keyboard.type('45t');
  await asks(clerk, 'Paddle 45?');
  await clerk.keys('a', 'Telephone bid of €100 · Paddle 45.');
  await clerk.takes('46t', 110);
  await clerk.hammer(110);

  await house.must('PUT', 'bidders/007', { name: 'Jo Example' });
  await Promise.all([clerk.page.waitForResponse(/\/bidders$/), clerk.next('2')]);
  await house.must('PUT', 'bidders/8', { name: 'Late Comer' });
  await clerk.takes('7t', 100);
  await clerk.takes('8t', 110);
  await clerk.submit('c', '2', '99', '500');
  await asks(clerk, 'Paddle 99?');
  assert.equal(await clerk.page.locator('#answers button').count(), 2);
  await clerk.page.keyboard.press('Enter');
  await clerk.shows({ '#commission-dialog[open] [role="alert"]': /Paddle 99 is not known/ });
  await clerk.page.keyboard.press('Escape');

  await clerk.takes('f', 120);
  await clerk.page.keyboard.type('71h');
  await clerk.shows({ '#question[open] h2': 'Paddle 71?', '#standing': 'Sold' });
  await clerk.keys('\n', /^Lot 2 is sold, but its buyer is not entered/);
  await clerk.page.keyboard.type('17\n');
  await asks(clerk, 'Paddle 17?');
  await clerk.keys('y', 'Lot 2 goes to Paddle 17.');
  await clerk.submit('e', 'Clock', '18');
  await asks(clerk, 'Paddle 18?');
  await clerk.page.keyboard.type('y');
  await clerk.shows({ '#standing-detail': 'Paddle 18' });
});

test('a late paddle goes to the lot before, and no slip of a key changes a result without a question', async (t) => {
  const { house, clerk, bidOnline } = await newSale(t, [{}, {}, {}]);
  await house.must('POST', 'bidders', [{ paddle: '31', name: 'Al Example' }]);
  await clerk.next('1');
  await clerk.keys('31\n', /^Enter names a buyer, and no lot is sold yet/);
  await clerk.takes('f', 100);
  await clerk.hammer(100);
  await clerk.next('2');
  await clerk.keys('31\n', 'Lot 1 goes to Paddle 31.');

  await bidOnline('2', 100);
  await clerk.readsBid(100);
  await clerk.keys('b', /^Not put back: the lot has bids/);
  await clerk.page.keyboard.type('p');
  await asks(clerk, 'Pass lot 2?');
  await clerk.keys('\n', 'Not passed: lot 2 stays open.');
  await clerk.hammer(100);
  await clerk.page.keyboard.type('31\n');
  await asks(clerk, 'Paddle 31 for lot 2?');
  await clerk.keys('\n', /^No buyer is changed/);
  await clerk.submit('g', '1');
  await asks(clerk, 'Reopen lot 1?');
  await clerk.page.keyboard.press('Enter');
  await clerk.shows({ '#go-dialog[open] [role="alert"]': 'Lot 1 stays sold.' });
  const { lots } = await house.must('GET', 'lots');
  const results = lots.map(({ outcome, leader }) => `${outcome} ${leader}`);
  assert.deepEqual(results, ['sold 31', 'sold 12', 'null null']);
});

test('a lot with a bid is not put back, also if the console could not fetch its bids', async (t) => {
  const { house, clerk, bidOnline } = await newSale(t, [{}]);
  await clerk.next('1');
  await clerk.page.route('**/lots/1', (request) => request.fulfill({ body: 'not JSON' }));
  await bidOnline('1', 100);
  await clerk.readsBid(100);
  await clerk.keys('b', /^The lot has bids besides the house's/);
  await clerk.page.unrouteAll();
  await clerk.keys('b', /^Not put back: the lot has bids/);
  assert.equal((await house.must('GET', 'lots/1')).state, 'open');
});

test('the clerk writes to all, pauses the sale, and counts a lot down', async (t) => {
  const { house, clerk } = await newSale(t, [{ quantity: 12, unit: 'head' }]);
  await clerk.next('1');
  await clerk.takes('f', 100);
  await clerk.prompt('k', '600');
  await clerk.shows({ '#time-left': /^\d+:\d\d$/, '#whole': 'per head × 12 = €1,200' });
  await clerk.prompt('m', 'Back in <b>five</b> minutes');
  await clerk.shows({ '#notice-text': /Back in <b>five/ });
  await clerk.keys('z', 'The sale is paused.');
  await clerk.shows({ '#paused:not([hidden])': /paused/, '#notice-text': /five/, '#time-left': 'Paused' });
  await clerk.keys('f', /the sale is paused/);
  await checkPage(clerk, 'paused');
  await house.must('PUT', 'notice', { text: 'Back in five minutes' });
  await clerk.shows({ '#feedback': '', '#pause span': 'Pause' });
  await clerk.keys('z', 'The sale is paused.');
  await clerk.keys('z', /^The sale goes on/);
  await clerk.shows({ '#pause span': 'Pause' });
  await clerk.page.keyboard.type('m');
  await clerk.page.keyboard.press('Backspace');
  await clerk.keys('\n', 'There is no notice now.');
  assert.equal((await house.must('GET', 'sale')).notice, null);

  await clerk.keys('k', 'The countdown is stopped.');
  await clerk.shows({ '#time-left': '', '#lot-state': 'Open' });
  await clerk.prompt('k', '1');
  await clerk.shows({ '#standing': 'Sold' });
});

test('saving the terms drops none of them, also with a new currency', async (t) => {
  const rates = { premium_tax: 20, online_fee: 4.95, start_percent: 60 };
  const texts = { conditions: 'https://house.example/terms', logo: '/assets/img/logo.svg', time_zone: 'Europe/London' };
  const { house, clerk } = await newSale(t, [], { ...TERMS, ...rates, ...texts, title: 'Spring', extend_by: '30s' });
  const { page } = clerk;
  const save = async (changes) => {
    const earlier = await house.must('GET', 'sale');
    await page.getByRole('button', { name: 'Save the terms' }).press('Enter');
    await clerk.shows({ '#terms-note': 'The terms are saved.' });
    const saved = await house.must('GET', 'sale');
    assert.deepEqual(saved, { ...earlier, catalogue: saved.catalogue, ...changes(saved) });
  };
  await page.getByLabel('Online fee').fill('3');
  await save(() => ({ online_fee: 3 }));
  await page.locator('#table').selectOption('2-5-8');
  await save(({ increments }) => ({ table: '2-5-8', increments }));
  await page.getByLabel('Step, band 3', { exact: true }).waitFor();
  await page.getByLabel('Currency').fill('GBP');
  await save(() => ({ currency: 'GBP' }));
});

test('three files are imported, with a heading mapped by hand, and the results have what an invoice needs', async (t) => {
  const { house, clerk } = await newSale(t, [], { ...TERMS, premium_tax: 20 });
  const { page } = clerk;
  const choose = (name, text) =>
    page.locator('#file').setInputFiles({ name, mimeType: 'text/plain', buffer: Buffer.from(text) });
  const confirm = async (count) => {
    await page.getByRole('button', { name: `Import ${count}`, exact: true }).press('Enter');
    await clerk.shows({ '#import-note': new RegExp(`^Imported ${count}`) });
  };
  await choose('lots.csv', 'Lot,Wording,"Floor, agreed",Start,Quantity,Unit\n1,Ewes,120,100,12,head\n');
  await clerk.shows({ '#import-note': /nothing is imported/ });
  await page.locator('#headings').getByLabel('Wording').selectOption('title');
  await clerk.shows({ '#import-note': /has 1 lot and no errors/, '#warnings': /Floor, agreed/ });
  await checkPage(clerk, 'mapping');
  await page.locator('#headings').getByLabel('Floor, agreed').selectOption('reserve');
  await clerk.shows({ '#preview:not([hidden]) tbody': '1Ewesper head × 12€100€120' });
  await confirm('1 lot');

  await page.getByRole('button', { name: 'Ewes' }).press('Enter');
  await page.getByText('Photos and condition').click();
  const images = ['/assets/img/lot-vase.svg', '/assets/img/lot-map.svg'];
  await page.getByLabel('Photos’ addresses').fill(images.join('\n'));
  await page.getByLabel('Condition report').fill('Sound');
  await checkPage(clerk, 'editor');
  await page.getByRole('button', { name: 'Save', exact: true }).press('Enter');
  await page.locator('dialog[open]').waitFor({ state: 'detached' });
  const lot = await house.must('GET', 'lots/1');
  assert.deepEqual([lot.images, lot.condition, lot.unit], [images, 'Sound', 'head']);

  await clerk.tab('Bidders');
  await page.getByRole('button', { name: 'Import bidders' }).press('Enter');
  await choose('bidders.csv', 'Paddle,Name\n007,Jo Example\n31,Al Example\n');
  await confirm('2 bidders');
  await page.locator('#import-kind').selectOption('maximums');
  await choose('book.csv', 'Paddle,Lot,Amount\n007,1,200\n99,1,100\n');
  await clerk.shows({ '#warnings': /99/ });
  assert.deepEqual((await house.must('GET', 'lots/1')).maximums, []);
  await confirm('2 commission bids');

  await clerk.tab('Sale');
  await clerk.next('1');
  await clerk.reads(120);
  await clerk.keys('31f', 'Floor bid of €130 · Paddle 31.');
  await clerk.hammer(140);
  await clerk.tab('Results');
  // 12 × 140, with 20 % of premium, and 20 % of tax on that.
  const row = /Paddle 007 · Jo ExampleCommission€1,680€140 per head × 12€336€67\.20€2,083\.20Paddle 31 · €1,560/;
  await clerk.shows({ '#outcomes tbody': row });
  await checkPage(clerk, 'results');

  // The results' own workbook has the headings of a catalogue.
  const workbook = fs.readFileSync(await clerk.download('Download XLSX'));
  const other = await newSale(t, []);
  const file = { name: 'Results.XLSX', mimeType: 'application/octet-stream', buffer: workbook };
  await other.clerk.page.locator('#file').setInputFiles(file);
  await other.clerk.shows({ '#import-note': /has 1 lot and no errors/, '#preview tbody': /^1Ewes/ });
});
