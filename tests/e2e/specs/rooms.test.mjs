// Rooms in a browser: the example pages, messages in step with the video, and the death of the page's node.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { open, waitForFrames } from '../lib/browser.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { startCluster } from '../lib/node.mjs';
import { STRICT } from '../lib/options.mjs';
import { SIZES, checkScreen } from '../lib/screens.mjs';
import { percentile, report, until } from '../lib/wait.mjs';

const APART_MAX_MS = 100;
const fixture = useFixture('rooms', { fullScale: true, command: 'demo' });

async function send(url, body, method = 'POST') {
  const response = await fetch(url, {
    method,
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
  assert.equal(response.status, 200, await response.text());
}

async function visit(t, name, route) {
  const page = await fixture.open(name, route, { viewport: SIZES.desk });
  t.after(() => page.context().close());
  await waitForFrames(page, 'whep');
  return page;
}

test('a visitor bids, chats and votes in the demo’s auction by keyboard', async (t) => {
  const page = await visit(t, 'auction', '/examples/auction/demo?name=Visitor');
  await until(
    'a bid of the visitor is accepted',
    async () => {
      await page.locator('#bid').press('Enter');
      return (await page.locator('#bids').textContent()).includes('Visitor');
    },
    60_000,
  );
  const text = '<img src=x onerror="fail()"> stays text';
  await page.getByLabel('Message').fill(text);
  await page.keyboard.press('Enter');
  await page.getByRole('log').getByText(text).waitFor();
  await page.getByRole('button', { name: 'Cameras' }).press('Space');
  await page.getByRole('button', { name: 'Cameras', pressed: true }).waitFor();
  await page.getByRole('button', { name: 'Love' }).press('Enter');
  await page.locator('#rising').getByText('❤️').first().waitFor();
  await checkScreen(page, 'auction');
});

test('the watch-along page sorts questions by their upvotes, and drops a deleted one', async (t) => {
  const page = await visit(t, 'watch', '/examples/watch/demo');
  const shown = () => page.locator('#questions bdi').allTextContents();
  const texts = ['Will there be a replay?', 'Who built the set?'];
  for (const [at, text] of texts.entries()) {
    await page.getByRole('textbox', { name: 'Question' }).fill(text);
    await page.keyboard.press('Enter');
    await until('the question is listed', async () => (await shown()).length > at);
  }
  const upvoted = page.evaluate(
    () =>
      new Promise((resolve) => {
        window.headwater.room.addEventListener('question', ({ detail }) => resolve(detail.question));
      }),
  );
  await page.locator('#questions button').last().click();
  await until('it is first', async () => (await shown())[0] === texts[1]);
  await checkScreen(page, 'watch');
  await fetch(`${fixture.node.url}/api/v1/rooms/demo/-/messages/${await upvoted}`, { method: 'DELETE' });
  await until('it is gone', async () => (await shown()).join() === texts[0]);
});

test('two players at different latencies show a message beside the same frame', async (t) => {
  const pages = [
    await visit(t, 'near', '/examples/watch/demo?log=1'),
    await visit(t, 'far', '/examples/watch/demo?protocol=http&target-latency=2s&log=1'),
  ];
  for (const page of pages) {
    await page.evaluate(async () => {
      const { BurntInClock } = await import('/assets/js/latency.js');
      const clock = new BurntInClock(window.playerOf('whep').video, () => {});
      window.shown = [];
      window.headwater.room.addEventListener('chat', ({ detail }) => {
        const [at, latency] = clock.log.at(-1) ?? [];
        if (detail.subject === 'guest:marker') window.shown.push({ frame: at - latency, at: Date.now() });
      });
      window.clock = clock;
    });
    await until('the clock in the video is read', () => page.evaluate(() => window.clock.log.length > 0));
  }
  const count = (page) => page.evaluate(() => window.shown.length);
  for (let number = 1; number <= 20; number += 1) {
    await send(`${fixture.node.url}/rooms/demo?name=marker`, { kind: 'chat', id: number, text: `Marker ${number}` });
    await until('the near page shows it', async () => (await count(pages[0])) === number);
  }
  await until('the far page shows all', async () => (await count(pages[1])) === 20);
  const [near, far] = await Promise.all(pages.map((page) => page.evaluate(() => window.shown)));
  const [frames, times] = ['frame', 'at'].map((key) => near.map((one, at) => Math.abs(far[at][key] - one[key])));
  const figures = {
    framesApartMs: { p50: percentile(frames, 0.5), max: Math.max(...frames) },
    shownApartMs: percentile(times, 0.5),
  };
  report('rooms-in-step', figures);
  assert.ok(figures.framesApartMs.p50 < figures.shownApartMs / 2, 'each page waits for its own video');
  if (STRICT) assert.ok(figures.framesApartMs.max <= APART_MAX_MS);
});

test('the auction page goes on after its node dies, with the bid that was under way', async (t) => {
  const nodes = await startCluster('auction', 3, { env: { HEADWATER_ROOMS__GUESTS: 'sale' } });
  t.after(() => Promise.all(nodes.map((node) => node.kill())));
  const api = `${nodes[1].url}/api/v1/rooms/sale`;
  await send(`${api}/-/lots/1`, { start: 100, increment: 10 }, 'PUT');
  const page = await open(fixture.browser, 'auction-failover', `${nodes[0].url}/examples/auction/sale?name=Visitor`);
  t.after(() => page.context().close());
  await page.getByRole('button', { name: 'Bid 100' }).waitFor();
  await send(`${nodes[1].url}/rooms/sale?name=Rival`, { kind: 'chat', id: 1, text: 'Before' });
  await page.getByText('Before').waitFor();
  await nodes[0].kill();
  await page.getByRole('button', { name: 'Bid 100' }).click();
  await page.getByText('You lead').waitFor();
  await send(`${nodes[2].url}/rooms/sale?name=Rival`, { kind: 'bid', id: 2, lot: '1', amount: 110 });
  await page.getByText('Outbid by Rival').waitFor();
  await send(`${api}/-/lots/1/close`);
  await page.getByText('Sold to Rival').waitFor();
  assert.deepEqual(await page.locator('#bids li').allTextContents(), ['Rival110', 'Visitor100']);
  assert.equal(await page.locator('#chat p').count(), 1);
  assert.deepEqual(page.failures, []);
});
