// The built-in publisher page when its node dies, an operator ends its session, or another publisher takes over its
// stream. `tests/library` has the publisher's other decisions.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch, open } from '../lib/browser.mjs';
import { startCluster } from '../lib/node.mjs';
import { until } from '../lib/wait.mjs';

const STREAM = 'show/from-a-page';
const QUERY = 'source=pattern&autostart=1&width=320&height=180&fps=10';
/** A page that reconnects by itself does so within this time. */
const RECONNECT_MS = 3000;
/** Shorter than the page would need to notice that its connection has gone silent. */
const TAKEOVER_MS = 5000;

let browser;
let nodes = [];
/** A cluster in which a second publisher replaces the first. */
let replacing = [];

before(async () => {
  browser = await launch();
  nodes = await startCluster('publisher', 3);
  replacing = await startCluster('publisher-replacing', 2, { env: { HEADWATER_INGEST__POLICY: 'replace' } });
});
after(async () => {
  await browser?.close();
  for (const node of [...nodes, ...replacing]) await node?.kill();
});

const publisherOf = (page) =>
  page.evaluate(() => {
    const { phase, message } = window.headwater.publisher;
    return { phase, message };
  });

test('a page reconnects to another node when its own dies, and stops when it is kicked', async () => {
  const [first, second, third] = nodes;
  const address = `${second.url}/publish/${STREAM}?${QUERY}`;
  const page = await open(browser, 'publisher', address);
  const live = async () => (await publisherOf(page)).phase === 'live';
  await until('the page is live', live);
  await second.live(STREAM);
  await second.program.kill();

  const publishedAt = async (node) => {
    const { publisher } = await node.api(`/api/v1/streams/${STREAM}`).catch(() => ({}));
    return publisher && { node, session: publisher.id };
  };
  const found = await until(
    'another node has the stream',
    async () => (await publishedAt(first)) ?? publishedAt(third),
  );
  await until('the page is live again', live);

  const { node, session } = found;
  const kicked = await fetch(`${node.url}/api/v1/sessions/${session}`, { method: 'DELETE' });
  assert.ok(kicked.ok, `${kicked.status}`);
  await until('the page reports the failure', async () => (await publisherOf(page)).phase === 'failed');
  assert.deepEqual(await publisherOf(page), { phase: 'failed', message: 'An operator has ended this session.' });
  await page.context().close();
});

test('a page stops at once when another takes over its stream, on any node', async () => {
  const phase = async (page) => (await publisherOf(page)).phase;
  const pages = [];
  for (const node of [replacing[0], replacing[0], replacing[1]]) {
    const page = await open(browser, 'publisher-next', `${node.url}/publish/a?${QUERY}`);
    pages.push(page);
    await until('the page is live', async () => (await phase(page)) === 'live');
    await node.live('a');
    if (pages.length === 1) {
      // As behind a proxy that blocks the status: the session's own response must be enough.
      await page.route('**/-/status*', (route) => route.fulfill({ status: 403, body: 'Forbidden' }));
      continue;
    }
    const last = pages.at(-2);
    const hasStopped = async () => {
      const states = JSON.stringify(await Promise.all(pages.map(publisherOf)));
      assert.equal(await phase(last), 'failed', `${states}\n${node.program.log()}`);
      return true;
    };
    await until('the previous page has stopped', hasStopped, TAKEOVER_MS);
    await sleep(RECONNECT_MS);
    const message = 'Someone else has taken the stream over.';
    assert.deepEqual(await publisherOf(last), { phase: 'failed', message });
    assert.equal(await phase(page), 'live');
  }
  for (const page of pages) await page.context().close();
});

test('a page whose answer was lost does not mistake its own session for a takeover', async () => {
  const [node] = replacing;
  const page = await open(browser, 'publisher-lost', `${node.url}/publish/lost?${QUERY}`);
  const phase = async () => (await publisherOf(page)).phase;
  await until('the page is live', async () => (await phase()) === 'live');
  await node.live('lost');
  let lost = 0;
  await page.route('**/whip/lost', async (route) => {
    if (route.request().method() !== 'POST' || lost > 0) return route.continue();
    lost += 1;
    await route.fetch();
    return route.abort();
  });
  await page.evaluate(() => fetch(window.headwater.publisher.location, { method: 'DELETE' }));
  await until('an answer is lost', () => lost === 1);
  await until('the page is live again', async () => {
    assert.notEqual(await phase(), 'failed');
    return (await phase()) === 'live';
  });
  await page.context().close();
});
