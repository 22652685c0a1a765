// The viewers' pages on phones, a tablet and a desk, with a wide and an upright stream.
import assert from 'node:assert/strict';
import path from 'node:path';
import axe from 'axe-core';
import { publishRtmp } from './encoders.mjs';
import { Caller, SECRET, token } from './sale-api.mjs';
import { OUT } from './wait.mjs';

const touch = (width, height) => ({ viewport: { width, height }, hasTouch: true, isMobile: true });

export const DEVICES = {
  small: touch(360, 640),
  phone: touch(390, 844),
  sideways: touch(844, 390),
  'small-sideways': touch(640, 360),
  tablet: touch(820, 1180),
  desk: { viewport: { width: 1280, height: 800 } },
};
export const SHAPES = { wide: '640x360', upright: '360x640' };
/** By name: the route of a stream's page. */
export const PAGES = {
  play: (stream) => `/play/${stream}`,
  sale: (stream) => `/rooms/${stream}/-/sale`,
  match: (stream) => `/examples/match/${stream}`,
  watch: (stream) => `/examples/watch/${stream}`,
};

/** The environment of a node that takes the tokens of `tokenFor`. */
export const KEYS = { HEADWATER_AUTH__KEYS: `[{secret="${SECRET}"}]` };

export const tokenFor = (stream) => token({ play: [stream], room: ['bid', 'chat', 'react'], sub: 'ann', paddle: '12' });

export const streamOf = (shape) => `live/${shape}`;

/** Resolves once the fixture's node has a stream of each shape, each with a sale whose first lot is open. */
export function showsOf(fixture) {
  fixture.shows ??= startShows(fixture);
  return fixture.shows;
}

async function startShows({ node, keep }) {
  for (const [shape, size] of Object.entries(SHAPES)) {
    const stream = streamOf(shape);
    const key = `${stream}?token=${token({ publish: [stream] })}`;
    keep(publishRtmp(`${node.name}-${shape}`, node, key, { size, rate: 15 }));
    await node.live(stream);
    await openSale(node, stream);
    const score = { track: 'score', state: true, data: { home: 2, away: 1, teams: ['Rovers', 'Town'] } };
    const studio = new Caller(node.url, stream, { publish: [stream] });
    const { status, text } = await studio.request('POST', `/api/v1/streams/${stream}/-/events`, score);
    assert.equal(status, 202, text);
  }
}

/** Returns the auction house. */
export async function openSale(node, stream) {
  const house = new Caller(node.url, stream, { room: ['clerk'], play: [stream], sub: 'office' });
  const premium = [{ from: 0, percent: 25 }];
  await house.must('PUT', 'sale', {
    title: 'Spring sale',
    currency: 'EUR',
    increments: [{ from: 0, step: 1000 }],
    premium,
  });
  const lot = { title: 'Mahogany mantel clock', start: 10_000, estimate_low: 15_000, estimate_high: 20_000 };
  const images = ['/assets/img/lot-clock.svg'];
  await house.must(
    'POST',
    'lots',
    ['1', '2', '3'].map((number) => ({ lot: number, ...lot, images })),
  );
  await house.must('POST', 'lots/1/open');
  return house;
}

export const screenshotPath = (name, shape, device) => path.join(OUT, 'devices', `${name}-${shape}-${device}.png`);

/** Waits until the page's first player shows frames. */
export function waitForVideo(page) {
  return page.waitForFunction(() => {
    const player = document.querySelector('headwater-player');
    return player?.state === 'playing' && player.stats.codec && player.stats.width > 0;
  });
}

/** Runs in the page: what of its player is cut off, covered by another control, or too small for a finger. */
function findFaultsOfControls() {
  const player = document.querySelector('headwater-player');
  const frame = player.getBoundingClientRect();
  const isTouch = matchMedia('(pointer: coarse)').matches;
  const all = [...player.shadowRoot.querySelectorAll('button, input, .badge'), ...player.querySelectorAll('#score')];
  const shown = all.filter((one) => one.checkVisibility()).map((one) => ({ one, box: one.getBoundingClientRect() }));
  const nameOf = (one) => one.ariaLabel ?? one.textContent;
  const overlap = (a, b) =>
    a.left + 1 < b.right && b.left + 1 < a.right && a.top + 1 < b.bottom && b.top + 1 < a.bottom;
  const faults = [];
  if (document.documentElement.scrollWidth > window.innerWidth) faults.push('the page is too wide');
  if (frame.bottom > window.innerHeight + 1) faults.push('the player ends below the first screen');
  for (const [at, { one, box }] of shown.entries()) {
    const isInside =
      box.left >= frame.left && box.right <= frame.right + 1 && box.top >= frame.top && box.bottom <= frame.bottom + 1;
    if (!isInside) faults.push(`${nameOf(one)} is cut off`);
    if (isTouch && one.matches('button, input') && Math.min(box.width, box.height) < 44)
      faults.push(`${nameOf(one)} is too small`);
    for (const other of shown.slice(at + 1))
      if (overlap(box, other.box)) faults.push(`${nameOf(one)} meets ${nameOf(other.one)}`);
  }
  return faults;
}

/** What is wrong with a page's player, and what axe finds. */
export async function findFaults(page) {
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate(() => window.axe.run());
  const ofAxe = violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id} in ${html}`));
  return [...(await page.evaluate(findFaultsOfControls)), ...ofAxe, ...page.failures];
}

/** Brings the controls back, as a key does. */
export function showControls(page) {
  return page.evaluate(() => {
    const frame = document.querySelector('headwater-player').shadowRoot.querySelector('.frame');
    frame.dispatchEvent(new KeyboardEvent('keydown', { key: 'Shift' }));
  });
}
