// The library by HTTP: many starts without a stall, and a first viewer at a relay that is at the live edge at once.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { read, waitForFrames } from '../lib/browser.mjs';
import { publishPattern, useFixture } from '../lib/fixture.mjs';
import { openSite } from '../lib/library.mjs';
import { udpLink } from '../lib/longlink.mjs';
import { ports, startNode } from '../lib/node.mjs';
import { countOr } from '../lib/options.mjs';
import { servePlayers } from '../lib/players.mjs';
import { percentile, report } from '../lib/wait.mjs';

const FILLED_MS = 5000;
const SEGMENT_MS = 2000;

const advertised = await ports();
const fixture = useFixture('library-long', { env: { HEADWATER_CLUSTER__ADVERTISE: `127.0.0.1:${advertised}` } });
before(async () => {
  fixture.players = await servePlayers();
});
after(() => fixture.players?.stop());

const play = (name, node, stream, protocol) =>
  openSite(fixture, `long-${name}`, { src: `${node.url}/${stream}`, servers: node.url, protocol });

/** The median latency of each second that a page has played. */
async function latencies(page) {
  const log = await page.evaluate(() => window.seen.clock.log);
  const seconds = [];
  for (const [at, latency] of log) (seconds[Math.floor((at - log[0][0]) / 1000)] ??= []).push(latency);
  return Array.from(seconds, (second) => percentile(second ?? [Infinity], 0.5));
}

test('none of 60 starts stalls', async (t) => {
  const publisher = await publishPattern(fixture, 'starts');
  t.after(() => publisher.context().close());
  await sleep(FILLED_MS);
  const starts = [];
  while (starts.length < countOr(60)) {
    await sleep(Math.random() * SEGMENT_MS);
    const page = await play('start', fixture.node, 'starts', 'http');
    await waitForFrames(page, 'hls', { frames: 130 });
    starts.push({ stalls: (await read(page, 'hls')).stalls, latencies: await latencies(page) });
    await page.context().close();
  }
  const stalled = starts.filter(({ stalls }) => stalls > 0);
  const all = starts.flatMap((start) => start.latencies);
  report('library-starts', { p50: percentile(all, 0.5), p95: percentile(all, 0.95), stalled });
  assert.deepEqual(stalled, []);
});

test("the first viewer of a browser's stream at a relay 10 ms away stays under 0.6 s", async (t) => {
  const link = await udpLink(fixture.node.ports.cluster, { delayMs: 10 }, advertised);
  const join = { ...fixture.node, ports: { cluster: advertised } };
  const relay = await startNode('library-long-relay', { join, relay: true });
  t.after(() => relay.kill().then(link.stop));
  const starts = [];
  while (starts.length < countOr(20)) {
    const stream = `relayed-${starts.length}`;
    const publisher = await publishPattern(fixture, stream);
    await sleep(Math.random() * FILLED_MS);
    const pages = await Promise.all([
      play('first', relay, stream, 'http'),
      play('beside-1', relay, stream, 'webrtc'),
      play('beside-2', fixture.node, stream, 'webrtc'),
    ]);
    await waitForFrames(pages[0], 'hls');
    await sleep(12_000);
    // From the fifth second on.
    starts.push((await latencies(pages[0])).slice(4));
    for (const page of [...pages, publisher]) await page.context().close();
  }
  const worst = starts.map((start) => Math.max(...start));
  report('library-first-at-relay', { medians: starts.map((start) => percentile(start, 0.5)), worst });
  assert.ok(Math.max(...worst) < 600);
});
