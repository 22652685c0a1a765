// The screenshots of a sale: the clerk's console, the board, and a bidder's phone.
import { open, waitForFrames } from '../lib/browser.mjs';
import { Caller } from '../lib/sale-api.mjs';
import { LOTS, spreadsheetOf } from '../lib/sale-catalogue.mjs';
import { Bidder, Clerk, SalePage } from '../lib/sale-pages.mjs';
import { save } from './save.mjs';
import { STREAM } from './scene.mjs';

const TERMS = {
  title: 'Winter sale of clocks, maps and instruments',
  currency: 'EUR',
  increments: [{ from: 0, step: 2000 }],
  premium: [{ from: 0, percent: 25 }],
  premium_tax: 20,
  conditions: 'https://house.example/conditions',
};
const SCREEN = { viewport: { width: 1280, height: 720 } };
const PHONE = { viewport: { width: 390, height: 680 }, hasTouch: true };

export async function shootSale(browser, { admin }) {
  const callerWith = (claims) => new Caller(admin.url, STREAM, { play: [STREAM], ...claims });
  const bidderWith = (paddle) => callerWith({ room: ['bid'], sub: `customer-${paddle}`, paddle });
  async function visit(Driver, name, { token }, options) {
    const url = `${admin.url}/rooms/${STREAM}/-/${name}?token=${token}`;
    const driver = new Driver(name, await open(browser, `screenshots-${name}`, url, { locale: 'en-US', ...options }));
    await driver.shows({ '#connection': /^(Connected|Paddle \d+)$/, '#lot-number': 'Lot 1' });
    return driver;
  }

  await admin.must('PUT', 'sale', TERMS);
  await admin.must('POST', 'lots', spreadsheetOf(LOTS).buffer);
  for (const paddle of ['31', '45']) await admin.must('PUT', `bidders/${paddle}`, {});
  await bidderWith('81').send({ kind: 'max-bid', lot: '1', amount: 10_000 });
  await admin.must('POST', 'lots/1/open', {});
  const clerk = await visit(Clerk, 'clerk', callerWith({ room: ['clerk'], sub: 'clerk' }), SCREEN);
  const bidder = await visit(Bidder, 'sale', bidderWith('12'), PHONE);
  await clerk.reads(100);
  await clerk.takes('45t', 120);
  await bidder.bid(140);
  await clerk.reads(140);
  await clerk.takes('31f', 160);
  await bidder.isOffered(180);
  for (const { page } of [clerk, bidder]) await waitForFrames(page, 'whep');
  await save(bidder.page, 'bidder');
  await bidder.bid(180);
  await clerk.reads(180);
  await save(clerk.page, 'clerk');
  const board = await visit(SalePage, 'board', callerWith({ room: ['read'] }), SCREEN);
  await board.page.waitForSelector('#next img');
  await board.page.waitForFunction(() => [...document.images].every(({ complete }) => complete));
  await save(board.page, 'board');
}
