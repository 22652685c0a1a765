// The bidder's page and the board, on one node. Each test has a sale of its own, which the API runs.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { after, before, test } from 'node:test';
import { launch, open } from '../lib/browser.mjs';
import { startNode } from '../lib/node.mjs';
import { Caller, SECRET, verify } from '../lib/sale-api.mjs';
import { Bidder, SalePage } from '../lib/sale-pages.mjs';
import { SIZES, checkScreen } from '../lib/screens.mjs';

const TERMS = {
  title: 'Spring <i>sale</i>',
  currency: 'EUR',
  increments: [{ from: 0, step: 1000 }],
  premium: [{ from: 0, percent: 25 }],
  premium_tax: 20,
  online_fee: 3,
  conditions: 'https://house.example/conditions',
  logo: '/assets/img/logo.svg',
};
const CHARGES = 'Plus 25% premium, 3% online fee and 20% tax on both. Conditions of sale';
const PHOTOS = ['clock', 'desk', 'vase'].map((name) => `/assets/img/lot-${name}.svg`);
const cents = (euros) => euros * 100;
/** A charge stays on one line with its name. */
const sum = (text) => text.replace(/ (premium|fee|tax)/g, '\u00a0$1');

let browser, node;
let sales = 0;

before(async () => {
  const env = { HEADWATER_AUTH__KEYS: `[{secret="${SECRET}"}]` };
  [browser, node] = await Promise.all([launch({ fullScale: true }), startNode('sale-bidder', { env })]);
});

after(async () => {
  await browser?.close();
  await node?.kill();
});

/** A sale whose lots start at 100 and are numbered from 1, with Ann's phone on it. */
async function newSale(t, lots) {
  sales += 1;
  const stream = `saleroom-${sales}`;
  const callerWith = (claims) => new Caller(node.url, stream, { play: [stream], ...claims });
  const house = callerWith({ room: ['clerk'], sub: 'office' });
  const usual = { title: 'Mahogany mantel clock', start: cents(100), estimate_low: cents(150), estimate_high: 20_000 };
  const listed = lots.map((own, index) => ({ lot: String(index + 1), ...usual, ...own }));
  await house.must('PUT', 'sale', TERMS);
  await house.must('POST', 'lots', listed);

  async function visit(Driver, name, claims, options) {
    const url = `${node.url}/rooms/${stream}/-/${name}?autoplay=0&token=${callerWith(claims).token}`;
    const page = await open(browser, `sale-bidder-${sales}-${name}`, url, { locale: 'en-US', ...options });
    t.after(async () => {
      await page.context().close();
      assert.deepEqual(page.failures, []);
    });
    const driver = new Driver(`bidder-${sales}-${name}`, page);
    await driver.shows({ '#sale-title': TERMS.title, '#lot-number': 'Lot 1' });
    return driver;
  }
  const claims = { room: ['bid'], sub: 'customer-ann', paddle: '12' };
  return {
    house,
    ann: await visit(Bidder, 'sale', claims, { viewport: SIZES.phone, hasTouch: true }),
    openBoard: () => visit(SalePage, 'board', { room: ['read'] }),
    floorBid: (lot) => house.must('POST', `lots/${lot}/bids`, { source: 'floor' }),
  };
}

async function checkPage({ page }, name) {
  const viewport = page.viewportSize();
  await checkScreen(page, `sale-bidder-${name}`);
  await page.setViewportSize(viewport);
}

/** Waits until a photo fills the strip, and its thumbnail is marked. */
function showsPhoto({ page }, index) {
  return page.waitForFunction((wanted) => {
    const strip = document.querySelector('#slides');
    const offset = strip.children[wanted].getBoundingClientRect().left - strip.getBoundingClientRect().left;
    return Math.abs(offset) < 1 && document.querySelector(`[data-photo="${wanted}"]`).ariaCurrent === 'true';
  }, index);
}

const openSheet = ({ page }, lot) => page.locator(`#catalogue [data-lot="${lot}"]`).tap();
const openAccount = ({ page }) => page.getByRole('tab', { name: 'My bids' }).tap();

test('the charges stand beside the estimate and the button, and only a unit multiplies the price', async (t) => {
  const ewes = { title: 'Texel ewes', quantity: 12, unit: 'head' };
  const { house, ann, openBoard } = await newSale(t, [{ quantity: 6, images: PHOTOS }, ewes]);
  const board = await openBoard();
  await house.must('POST', 'lots/1/open');
  for (const one of [ann, board]) {
    await one.shows({ '#lot .charges': CHARGES, '#estimate': /€200 · Qty 6$/, '#whole': '', '#logo:has(img)': '' });
    assert.equal(await one.page.locator('#lot .charges a').getAttribute('href'), TERMS.conditions);
  }
  const single = sum('€100 + €25 premium + €3 fee + €5.60 tax');
  await ann.shows({ '#cost-total': 'With this bid you pay €133.60', '#cost-sum': single });
  await checkPage(ann, 'charges');
  await house.must('POST', 'lots/1/bids', { source: 'phone', subject: '12' });
  await ann.shows({ '#cost-total': 'At this price you pay €130' });
  await house.hammer('1');
  await ann.shows({ '#cost-total': 'You pay €130' });

  await house.must('POST', 'lots/2/open');
  await ann.shows({
    '#estimate': 'Estimate €150–€200 per head',
    '#bid[data-state="ready"]': 'Bid €100 per head',
    '#cost-total': 'With this bid you pay €1,603.20',
    '#cost-sum': sum('12 × €100 + €300 premium + €36 fee + €67.20 tax'),
  });
  await ann.page.locator('#bid').tap();
  await ann.shows({ '#standing': 'You are leading', '#whole': 'per head × 12 = €1,200' });
  await board.shows({ '#price': '€100', '#whole': 'per head × 12 = €1,200' });
  await checkPage(ann, 'units');
  await checkPage(board, 'board-units');
  await house.hammer('2');
  await ann.shows({ '#cost-total': 'You pay €1,603.20' });
});

test('a sheet has the photos and the condition report, and a maximum is kept as given until it is cancelled', async (t) => {
  const texts = { description: 'Strikes the <b>hours</b>.', condition: 'Dial <img src=x> restored.\nKey missing.' };
  const { house, ann, floorBid } = await newSale(t, [{ images: PHOTOS, ...texts }, {}]);
  const { page } = ann;
  await page.locator('#photo').tap();
  await page.getByRole('button', { name: 'Show photo 3' }).tap();
  await showsPhoto(ann, 2);
  await page.locator('#slides').hover();
  await page.mouse.wheel(-SIZES.phone.width, 0);
  await showsPhoto(ann, 1);
  await page.getByText('Condition report').tap();
  await ann.shows({ '#sheet-description': texts.description, '[open] > #condition-text': texts.condition });

  await page.getByLabel('Your maximum').fill('99');
  await ann.shows({ '#max-send[aria-disabled="true"]': 'Enter at least €100' });
  await ann.leaveMax('255', 255);
  await ann.shows({ '#max-total': 'You pay at most €340.68', '#max-step': /may stop at €250/ });
  for (const size of [SIZES.desk, SIZES.phone]) {
    await page.setViewportSize(size);
    // The page learns of its size with the next frame, which ends before the one after it begins.
    await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
    await showsPhoto(ann, 1);
  }
  await checkPage(ann, 'sheet');
  await page.getByRole('button', { name: 'Cancel my maximum' }).tap();
  await ann.shows({ '#max-note': 'Your maximum on lot 1 is cancelled.', '#max-cancel[hidden]': /./ });
  assert.deepEqual((await house.must('GET', 'lots/1')).maximums, []);
  await ann.closeSheet();
  await house.must('POST', 'lots/1/open');
  await floorBid('1');
  await ann.shows({ '#standing': 'Current bid', '#details': 'Details and maximum bid' });

  // The lot opens while the cancellation is on its way.
  await openSheet(ann, '2');
  await ann.shows({ '#gallery[hidden]': '', '#condition[hidden] p': '' });
  await ann.leaveMax('200', 200);
  await page.exposeFunction('openLot', () => house.must('POST', 'lots/2/open'));
  await page.evaluate(() => {
    const { room } = window.headwater;
    const cancel = room.cancelMax.bind(room);
    room.cancelMax = (lot) => window.openLot().then(() => cancel(lot));
  });
  await page.getByRole('button', { name: 'Cancel my maximum' }).tap();
  await ann.shows({ '#max-note': /^Too late: the lot is open/, '#max-cancel[hidden]': /./ });

  await page.reload();
  await openAccount(ann);
  await ann.shows({ '#receipts': /Lot 1: maximum cancelled/, '#interests': /Leading/, '#outbid-count[hidden]': /^0/ });
  const read = async (label) => fs.readFileSync(await ann.download(label), 'utf8');
  const receipts = JSON.parse(await read('Download receipts'));
  const keys = JSON.parse(await read('Download keys'));
  assert.equal(verify(await read('Download log'), { receipts, keys }).match(/signature is right/g).length, 3);
});

test('the pages follow the clerk’s ask and step, a lot that goes back, and a bid that goes to the room', async (t) => {
  const { house, ann, openBoard, floorBid } = await newSale(t, [{}]);
  const board = await openBoard();
  await house.must('PUT', 'lots/1/ask', { amount: cents(60), step: cents(25) });
  await board.shows({ '#price': '€60', '#ask': 'Steps of €25' });
  await openSheet(ann, '1');
  await ann.shows({ '#sheet-facts': /Starts at €60 · Steps of €25$/ });
  await ann.page.getByRole('button', { name: 'One step more' }).tap();
  await ann.page.getByRole('button', { name: 'Leave a maximum of €85' }).tap();
  await ann.shows({ '#max-note': /^We will bid up to €85/ });
  ann.accepted += 1;
  await ann.closeSheet();

  await house.must('POST', 'lots/1/open');
  await ann.shows({ '#standing': 'You are leading', '#price': '€60' });
  await house.must('POST', 'lots/1/wait');
  await ann.shows({ '#standing': 'Starting price', '#bid': 'Not open yet', '#details': 'Your maximum: €85' });
  await board.shows({ '#standing': 'Starting at', '#lot-state': 'Not open yet' });

  await house.must('POST', 'lots/1/open');
  await floorBid('1');
  await floorBid('1');
  await ann.shows({ '#standing': 'You are outbid', '#price': '€110', '#standing-detail': 'Floor · Steps of €25' });
  await ann.bid(135);
  const { bid } = await house.must('GET', 'lots/1');
  await house.must('POST', 'lots/1/bids', { source: 'floor', replaces: bid });
  await ann.shows({ '#standing': 'The room has this bid', '#price': '€135', '#outbid-count': '1 outbid' });
  await board.shows({ '#standing': 'Floor', '#ask': 'Next bid €160 · Steps of €25' });
  await checkPage(ann, 'room');
  await ann.bid(160);
  await ann.shows({ '#standing': 'You are leading' });
});

test('a commission bid is quoted without the online fee, and a slow answer and a lost tie are explained', async (t) => {
  const { house, ann, floorBid } = await newSale(t, [{}]);
  const { page } = ann;
  await house.must('POST', 'lots/1/bids', { source: 'max', subject: '12', amount: cents(100) });
  await house.must('POST', 'lots/1/open');
  await ann.shows({ '#cost-total': 'At this price you pay €130' });
  await page.locator('#details').tap();
  await ann.shows({ '#max-total': 'You pay at most €130', '#max-step': /the online fee applies/ });
  await page.getByRole('button', { name: 'Close' }).tap();

  await floorBid('1');
  await ann.shows({ '#bid[data-state="ready"]': 'Bid €120' });
  await page.evaluate(() => {
    const { send } = WebSocket.prototype;
    const held = [];
    WebSocket.prototype.send = function hold(message) {
      held.push(() => send.call(this, message));
    };
    window.release = () => {
      WebSocket.prototype.send = send;
      for (const sendNow of held) sendNow();
    };
  });
  await page.locator('#bid').tap();
  await ann.shows({ '#bid-note': /not confirmed yet/ });
  await page.evaluate(() => window.release());
  await ann.shows({ '#standing': 'You are leading', '#bid-note': '' });

  await house.must('POST', 'lots/1/bids', { source: 'max', subject: '77', amount: cents(140) });
  await ann.shows({ '#bid[data-state="ready"]': 'Bid €140' });
  await page.locator('#bid').tap();
  await ann.shows({ '#price': '€140', '#standing-detail': 'An equal bid came first' });
});

test('the note about an unanswered bid comes into view, and goes when the connection is back', async (t) => {
  const { house, ann } = await newSale(t, [{}]);
  const { page } = ann;
  await house.must('POST', 'lots/1/open');
  await page.setViewportSize({ width: 390, height: 400 });
  await ann.isOffered(100);
  await page.locator('#bid').evaluate((button) => button.scrollIntoView({ block: 'end' }));
  await page.evaluate(() => {
    const { send } = WebSocket.prototype;
    WebSocket.prototype.send = function drop() {
      window.reconnect = () => {
        WebSocket.prototype.send = send;
        this.close();
      };
    };
    // The page gives up on a bid after 3 s instead of 20.
    const { setTimeout } = window;
    window.setTimeout = (callback, ms) => setTimeout(callback, ms === 20_000 ? 3000 : ms);
  });
  await page.locator('#bid').tap();
  await ann.shows({ '#bid-note': /not confirmed yet/ });
  const { y, height } = await page.locator('#bid-note').boundingBox();
  assert.ok(y >= 0 && Math.floor(y + height) <= 400, `the note is from ${y} to ${y + height}`);
  await ann.shows({ '#bid-note': /has not answered/ });
  await page.evaluate(() => window.reconnect());
  await ann.shows({ '#bid-note': '', '#bid[data-state="ready"]': 'Bid €100' });
  assert.equal((await house.must('GET', 'lots/1')).leader, null);
});

test('the second half of a double tap bids nothing, when a sheet opens or closes', async (t) => {
  const { house, ann } = await newSale(t, [{}]);
  await house.must('POST', 'lots/1/open');
  await ann.shows({ '#bid[data-state="ready"]': 'Bid €100' });
  /** Runs in the page. */
  async function doubleTap([first, second]) {
    document.querySelector(first).click();
    for (let frames = 0; frames < 2; frames += 1) await new Promise(requestAnimationFrame);
    document
      .querySelector(second)
      .dispatchEvent(new MouseEvent('click', { detail: 1, bubbles: true, cancelable: true }));
  }
  await ann.page.evaluate(doubleTap, ['#details', '#max-send']);
  await ann.shows({ '#max-send[aria-disabled="false"]': 'Leave a maximum of €100', '#max-note': '' });
  await ann.page.evaluate(doubleTap, ['[data-close]', '#bid']);
  await ann.shows({ '#bid-note': /you have not bid/, '#bid[data-state="ready"]': 'Bid €100' });
  assert.equal((await house.must('GET', 'lots/1')).leader, null);
});

test('the notice, the pause and the countdown reach the bidder and the board', async (t) => {
  const { house, ann, openBoard } = await newSale(t, [{ images: PHOTOS }, {}]);
  const text = 'Back in <b>five</b> minutes. The silver follows after lunch.';
  await house.must('POST', 'lots/1/open');
  await house.must('POST', 'lots/1/countdown', { duration: '10m' });
  await ann.shows({ '#lot-state': /^Closes in \d+:\d\d$/ });

  // A notice moves the button, perhaps under a finger that was aimed at something else.
  await ann.isOffered(100);
  await ann.actOnChange('#notice-text', { click: '#bid' });
  await house.must('PUT', 'notice', { text });
  await ann.shows({ '#bid-note': /has just changed, so you have not bid/, '#notice-text': text });
  const board = await openBoard();
  await board.shows({ '#sale-notice:not([hidden]) bdi': text, '#lot-state': /^Closes in/ });
  await checkPage(board, 'board-countdown');

  // The pause overtakes a bid.
  await ann.isOffered(100);
  await ann.page.locator('#bid').hover();
  await ann.page.mouse.down();
  await house.must('PUT', 'notice', { text, paused: true });
  for (const one of [ann, board]) await one.shows({ '#paused:not([hidden])': /paused/, '#lot-state': 'Paused' });
  await ann.page.mouse.up();
  await ann.shows({ '#bid-note': /^The sale is paused/, '#bid[data-state="off"]': 'The sale is paused' });
  await checkPage(ann, 'paused');
  await openSheet(ann, '1');
  await ann.shows({ '#max-send[aria-disabled="true"]': 'The sale is paused' });
  await ann.closeSheet();
  await openSheet(ann, '2');
  await ann.leaveMax('200', 200);
  await ann.closeSheet();

  await house.must('DELETE', 'notice');
  for (const one of [ann, board]) await one.shows({ '#sale-notice[hidden] bdi': '', '#lot-state': /^Closes in/ });
  await ann.bid(100);
  await house.must('POST', 'lots/1/countdown', { duration: '1s' });
  await ann.shows({ '#standing': 'You won this lot' });
});

test('lots won stay listed in the next sale, in their own currency, also after a reload', async (t) => {
  const { house, ann } = await newSale(t, [{ title: 'Clock <b>' }, { title: 'Ewes', quantity: 12, unit: 'head' }]);
  for (const lot of ['1', '2']) {
    await house.must('POST', `lots/${lot}/open`);
    await house.must('POST', `lots/${lot}/bids`, { source: 'phone', subject: '12' });
    await house.hammer(lot);
  }
  const bill = 'Hammer price€1,300Buyer’s premium€325Tax€65Total€1,690';
  await openAccount(ann);
  await ann.shows({ '#totals': bill, '#purchases': '' });
  await house.must('POST', 'sale/next', { title: 'Summer sale' });
  await house.must('PUT', 'sale', { title: 'Summer sale', currency: 'JPY' });
  const earlier = {
    '#sale-title': 'Summer sale',
    '#won': '',
    '#purchases h2': `Won in ${TERMS.title}`,
    '#purchases li': sum('1 Clock <b>€100 + €25 premium + €5 tax€130'),
    '#purchases dl': bill,
  };
  await ann.shows(earlier);
  await ann.page.reload();
  await openAccount(ann);
  await ann.shows(earlier);
  await checkPage(ann, 'purchases');
});
