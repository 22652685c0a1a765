// The demo's match page, and events that a page publishes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { choose } from '../lib/controls.mjs';
import { openCustomer, untilElement } from '../lib/customer.mjs';
import { DEVICES, findFaults, showControls } from '../lib/devices.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { segmentWith } from '../lib/match.mjs';
import { checkScreen } from '../lib/screens.mjs';
import { until } from '../lib/wait.mjs';

const fixture = useFixture('match', {
  fullScale: true,
  command: 'demo',
  env: { HEADWATER_DEMO__SPORTS: 'true', HEADWATER_DEMO__WIDTH: '64', HEADWATER_DEMO__HEIGHT: '64' },
});

test('a visitor sees the score, changes the camera, replays and chats', async (t) => {
  const page = await fixture.open('page', '/examples/match/match/main');
  t.after(() => page.context().close());
  await page.locator('#score', { hasText: /Red \d : \d Blue/ }).waitFor();
  await choose(page, 'Captions', 'Deutsch');
  await page.getByLabel('Message').fill('Offside!');
  await page.keyboard.press('Enter');
  await page.getByRole('log').getByText('Offside!').waitFor();
  await page.getByRole('button', { name: 'Slow motion' }).click();
  await page.getByRole('button', { name: 'Replay 0.4×' }).waitFor();
  await page.getByRole('button', { name: 'goal camera' }).click();
  await page.getByRole('button', { name: 'goal camera', pressed: true }).waitFor();
  await page.locator('#score', { hasText: /Red \d : \d Blue/ }).waitFor();
  await checkScreen(page, 'match');
});

/** Runs in the page: how many lines lie between the caption and the video's lower edge. */
function linesBelowCaption() {
  const cue = document.querySelector('headwater-player').video.textTracks[0]?.cues[0];
  return cue ? -cue.line - cue.text.split('\n').length : null;
}

test('on a phone, menus are sheets, and captions rise only for the controls', async (t) => {
  const { viewport } = DEVICES.small;
  const page = await fixture.open('phone', '/examples/match/match/main', DEVICES.small);
  t.after(() => page.context().close());
  await until('a caption is at the bottom', async () => (await page.evaluate(linesBelowCaption)) === 0);
  await until('it is above the controls', async () => {
    await showControls(page);
    return (await page.evaluate(linesBelowCaption)) > 0;
  });
  assert.deepEqual(await findFaults(page), []);
  await showControls(page);
  await page.getByRole('button', { name: 'Captions' }).tap();
  const { y, width, height } = await page.getByRole('dialog', { name: 'Captions' }).boundingBox();
  assert.deepEqual([width, Math.round(y + height)], [viewport.width, viewport.height]);
  // The second half of a double tap is made in the page, so that no load can delay it.
  await page.evaluate(() => {
    const below = document.querySelector('#again');
    below.addEventListener('click', () => (window.isHit = true));
    document.addEventListener('click', () => below.click(), { once: true });
  });
  await page.getByRole('menuitemradio', { name: 'Captions off' }).tap();
  await page.getByRole('dialog').waitFor({ state: 'hidden' });
  assert.equal(await page.evaluate(() => window.isHit), undefined, 'what the menu has covered gets no tap');
  assert.equal(await page.evaluate(linesBelowCaption), null);
});

test('a page’s publisher sends events, and learns why one is refused', async (t) => {
  const page = await openCustomer(t, fixture, 'events', '');
  const answers = await page.evaluate(async (url) => {
    const { Publisher } = await import(`${url}/sdk/publisher.js`);
    const publisher = new Publisher({
      src: `${url}/studio`,
      stream: await navigator.mediaDevices.getUserMedia({ video: { width: 160 } }),
    });
    const send = (...event) =>
      publisher.sendEvent(...event).then(
        ({ late }) => `late: ${late}`,
        ({ reason }) => reason,
      );
    const before = await send('lot', 6);
    await publisher.start();
    return Promise.all([
      before,
      send('', 1),
      send('lot', 'x'.repeat(9000)),
      send('lot', 'seven'.repeat(1600), { state: true }),
    ]);
  }, fixture.node.url);
  [/not live/, /track/, /8 KiB/, /late: false/].forEach((wanted, at) => assert.match(answers[at], wanted));
  await segmentWith(fixture.node, 'studio', ['seven'.repeat(1600)]);
});

test('a replay of a stream without video says so', async (t) => {
  const { url } = fixture.node;
  const body = `<headwater-player id="player" src="${url}/radio" autoplay muted></headwater-player>`;
  const page = await openCustomer(t, fixture, 'radio', body);
  await page.evaluate(async (origin) => {
    const { Publisher } = await import(`${origin}/sdk/publisher.js`);
    const stream = await navigator.mediaDevices.getUserMedia({ audio: true });
    await new Publisher({ src: `${origin}/radio`, stream }).start();
  }, url);
  await untilElement(page, 'player', 'it plays', ({ state, stats }) => state === 'playing' && stats.audioCodec);
  const reason = await page.evaluate(async () => {
    const reasons = [];
    window.player.addEventListener('error', ({ detail }) => reasons.push(detail.reason));
    return (await window.player.replay()) || reasons.join();
  });
  assert.match(reason, /has no video/);
});
