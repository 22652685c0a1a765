// A bidder's bad day on a phone, for any browser. Needs root and a network namespace of its own.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { KEYS, openSale, tokenFor } from './devices.mjs';
import { publishRtmp } from './encoders.mjs';
import { startNode } from './node.mjs';
import { STRICT } from './options.mjs';
import { token } from './sale-api.mjs';
import { report, until } from './wait.mjs';

const STREAM = 'live/saleroom';
/** The address at which only the phone reaches the node. */
const PHONE_SIDE = '127.0.0.2';
const RETURN_GOAL_MS = 3000;

/** Drops the phone's packets without a word, as a tunnel does. Returns the function that ends this. */
function cutNetwork() {
  const rules = `ip daddr ${PHONE_SIDE} drop; ip saddr ${PHONE_SIDE} drop; meta l4proto udp drop;`;
  execFileSync('nft', ['-f', '-'], {
    input: `table ip tunnel { chain in { type filter hook input priority 0; ${rules} }; }`,
  });
  return () => execFileSync('nft', ['delete', 'table', 'ip', 'tunnel']);
}

/** Runs in the page. */
function readPage() {
  const player = document.querySelector('headwater-player');
  const bid = document.querySelector('#bid');
  if (!player?.player || !bid) return {};
  if (!window.messages) {
    window.messages = [];
    document.addEventListener('visibilitychange', () => (window.wasHidden = true));
    player.addEventListener('state', ({ detail }) => window.messages.push(detail.message));
  }
  const isInView = (one) => one.getBoundingClientRect().bottom <= window.innerHeight;
  return {
    isLive: player.state === 'playing' && player.player.time - player.mediaTime < 2500,
    message: player.player.message,
    messages: window.messages,
    wasHidden: window.wasHidden,
    protocol: player.stats.protocol,
    offer: bid.dataset.state === 'ready' ? bid.textContent.replace(/€\s/, '€') : null,
    position: document.querySelector('#bidding').dataset.position,
    isSideways: window.innerWidth > window.innerHeight,
    fits: isInView(player) && isInView(bid),
    loadedAt: performance.timeOrigin,
  };
}

/**
 * `openPhone(url)` resolves with the phone: its `evaluate(fn)`, `tap(selector)`, `turn()`, and `leaveTab()`, which
 * resolves with the function that returns to the tab.
 */
export async function followSale(t, name, openPhone, outageMs = 30_000) {
  const node = await startNode(name, { env: KEYS, everywhere: ['http'] });
  t.after(() => node.kill());
  const key = `${STREAM}?token=${token({ publish: [STREAM] })}`;
  const encoder = publishRtmp(`${name}-encoder`, node, key, { size: '320x180', rate: 15 });
  t.after(() => encoder.kill());
  await node.live(STREAM);
  const house = await openSale(node, STREAM);
  const floorBid = () => house.must('POST', 'lots/1/bids', { source: 'floor' });
  const phone = await openPhone(
    `http://${PHONE_SIDE}:${node.ports.http}/rooms/${STREAM}/-/sale?token=${tokenFor(STREAM)}`,
  );
  const sees = (what, isWanted) =>
    until(what, async () => {
      const now = await phone.evaluate(readPage);
      if (isWanted(now)) return now;
      throw new Error(JSON.stringify(now));
    });
  const first = await sees('the lot and its video', ({ isLive, offer }) => isLive && offer === 'Bid €100');

  const returnToTab = await phone.leaveTab();
  await floorBid();
  await sleep(4000);
  await returnToTab();
  await sees('live video after another tab', (now) => now.wasHidden && now.isLive && now.offer === 'Bid €110');

  const restoreNetwork = cutNetwork();
  const isOver = sleep(outageMs);
  try {
    await sees('that the phone is offline', ({ message }) => /offline/.test(message));
    await floorBid();
    await isOver;
  } finally {
    restoreNetwork();
  }
  const returnedAt = Date.now();
  const timeUntil = (...wanted) => sees(...wanted).then(() => Date.now() - returnedAt);
  const [videoMs, priceMs] = await Promise.all([
    timeUntil('live video after the outage', ({ isLive }) => isLive),
    timeUntil('the price after the outage', ({ offer }) => offer === 'Bid €120'),
  ]);
  report(name, { protocol: first.protocol, videoMs, priceMs });
  if (STRICT) assert.ok(videoMs <= RETURN_GOAL_MS, `the video is back after ${videoMs} ms`);

  await phone.turn();
  await sees('video and button sideways', (now) => now.isSideways && now.fits && now.isLive && now.offer);
  await phone.tap('#bid');
  const last = await sees('that the bid leads', ({ position }) => position === 'leading');
  assert.deepEqual([last.loadedAt, last.protocol], [first.loadedAt, first.protocol]);
  assert.ok(!last.messages.some((message) => /interrupted|ended/.test(message)), last.messages.join());
  assert.equal((await house.must('GET', 'lots/1')).price, 12_000);
}
