// Five players on three nodes in two regions show the same frame at the same time, over links with latency and loss.
// The control is the same players without a target. `tests/run long goals` watches for a minute and enforces the goal.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch, read, waitForFrames } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { openSite } from '../lib/library.mjs';
import { udpLink, viewerLink } from '../lib/longlink.mjs';
import { ports, startNode } from '../lib/node.mjs';
import { STRICT } from '../lib/options.mjs';
import { servePlayers } from '../lib/players.mjs';
import { percentile, report } from '../lib/wait.mjs';

const SPREAD_MAX_MS = 100;
/** The players' median spread, as a share of what it is without a target. */
const CONTROL_SHARE_MAX = 0.75;
const SETTLE_MS = STRICT ? 30_000 : 6000;
const WATCH_MS = STRICT ? 60_000 : 4000;
const LOSS = 0.005;
/** Each viewer's node, and its link's latency in one direction. The second viewer's clock is a minute ahead. */
const VIEWERS = [
  [0, 5],
  [0, 80],
  [1, 20],
  [2, 40],
  [2, 80],
];
const CLOCK_ERROR_MS = 60_000;
const TARGETS_MS = { webrtc: 500, http: 1200 };
/** With the audio's requests, five players may take all of two cores, and then stall whatever their target. */
const hasAudio = (protocol) => STRICT || protocol !== 'http';

const fixture = {};
const stops = [];
const nodes = [];

before(async () => {
  fixture.browser = await launch({ nice: true });
  fixture.players = await servePlayers();
  const advertised = await ports();
  const env = {
    HEADWATER_PLAY__TARGET_LATENCY: `${TARGETS_MS.webrtc}ms`,
    HEADWATER_PLAY__RULES: `[{streams="*/http",target_latency="${TARGETS_MS.http}ms"}]`,
  };
  const origin = await startNode('moment-origin', {
    args: ['--region', 'a'],
    env: { ...env, HEADWATER_CLUSTER__ADVERTISE: `127.0.0.1:${advertised}` },
  });
  nodes.push(origin);
  stops.push((await udpLink(origin.ports.cluster, { delayMs: 30, loss: LOSS }, advertised)).stop);
  const join = { ...origin, ports: { cluster: advertised } };
  for (const region of ['a', 'b'])
    nodes.push(await startNode(`moment-${region}`, { args: ['--region', region], env, join, relay: true }));
  fixture.node = origin;
});
after(async () => {
  await fixture.browser?.close();
  fixture.players?.stop();
  for (const node of nodes) await node.kill();
  for (const stop of stops) stop();
});

/** For each tenth of a second, how far the capture times on the players' screens are apart. */
function spreads(logs, from, to) {
  const times = Array.from({ length: (to - from) / 100 }, (_, step) => from + step * 100);
  return times.map((time) => {
    const captured = logs.map((log) => log.findLast(([at]) => at <= time)).map(([at, latency]) => at - latency);
    return Math.max(...captured) - Math.min(...captured);
  });
}

/** Lets the players settle, and watches how far apart they are. */
async function measure(pages) {
  await sleep(SETTLE_MS);
  const from = Date.now();
  await sleep(WATCH_MS);
  const logs = await Promise.all(pages.map((page) => page.evaluate(() => window.seen.clock.log)));
  logs[1] = logs[1].map(([at, latency]) => [at - CLOCK_ERROR_MS, latency - CLOCK_ERROR_MS]);
  const apart = spreads(logs, from, from + WATCH_MS);
  const stats = (await Promise.all(pages.map((page) => read(page, 'whep')))).map((one) => one.stats);
  return {
    p50: percentile(apart, 0.5),
    p95: percentile(apart, 0.95),
    targets: stats.map(({ targetMs }) => targetMs),
    latencies: stats.map(({ latencyMs }) => Math.round(latencyMs)),
    stalls: stats.map(({ stalls }) => stalls),
  };
}

/** The player starts again, at the lowest latency that its link allows. */
async function dropTarget(page) {
  await page.evaluate(() => window.playerOf().element.setAttribute('target-latency', '0ms'));
  await waitForFrames(page, 'whep');
}

for (const [protocol, targetMs] of Object.entries(TARGETS_MS)) {
  test(`five players show the same frame by ${protocol}`, async (t) => {
    const stream = `moment/${protocol}`;
    const encoder = publishRtmp(`moment-${protocol}`, nodes[0], stream, {
      size: '320x180',
      clock: true,
      more: ['-b:v', '200k', ...(hasAudio(protocol) ? [] : ['-an'])],
    });
    t.after(() => encoder.kill());
    await nodes[0].live(stream);
    const pages = [];
    for (const [at, [node, delayMs]] of VIEWERS.entries()) {
      const link = await viewerLink(nodes[node], { delayMs, loss: LOSS });
      stops.push(link.stop);
      const script = at === 1 ? `{ const now = Date.now; Date.now = () => now() + ${CLOCK_ERROR_MS}; }` : '';
      const page = await openSite(
        fixture,
        `moment-${at}`,
        { src: `${link.url}/${stream}`, servers: link.url, protocol },
        { before: script },
      );
      await page.setViewportSize({ width: 320, height: 200 });
      t.after(() => page.context().close());
      await waitForFrames(page, 'whep');
      pages.push(page);
    }
    const figures = await measure(pages);
    report(`moment-${protocol}`, figures);
    assert.deepEqual(
      figures.targets,
      VIEWERS.map(() => targetMs),
    );
    // A busy machine adds latency, but never takes any away.
    assert.ok(
      figures.latencies.every((latency) => latency > targetMs / 2),
      'the players wait for the target',
    );
    if (STRICT) assert.ok(figures.p95 <= SPREAD_MAX_MS, `${figures.p95} ms apart`);

    for (const page of pages) await dropTarget(page);
    const control = await measure(pages);
    report(`moment-${protocol}-control`, control);
    assert.ok(
      figures.p50 <= control.p50 * CONTROL_SHARE_MAX,
      `${figures.p50} ms apart, ${control.p50} without a target`,
    );
  });
}
