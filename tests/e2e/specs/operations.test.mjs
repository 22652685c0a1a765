// What an operator sees and steers: viewers' quality, a publisher's health, traces and metrics by OTLP, and content steering.
// `tests/run long goals` requires the quality figures to be within 5 % of the player's own.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import http from 'node:http';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { launch, open, read, waitForFrames } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { ports, startNode } from '../lib/node.mjs';
import { STRICT } from '../lib/options.mjs';
import { openPlayer, servePlayers } from '../lib/players.mjs';
import { Program } from '../lib/processes.mjs';
import { checkScreen } from '../lib/screens.mjs';
import { OTLP } from '../lib/tools.mjs';
import { OUT, report, until } from '../lib/wait.mjs';

const CONFIG = path.join(OUT, 'operations.toml');
const events = [];
const hook = http.createServer(async (request, response) => {
  events.push(JSON.parse((await request.toArray()).join('')));
  response.end();
});
let browser, players, receiver, origin, relay, settings;

before(async () => {
  const otlp = await ports();
  const hookPort = await ports();
  hook.listen(hookPort, '127.0.0.1');
  receiver = new Program('operations-otlp', 'python3', [path.join(import.meta.dirname, '../lib/otlp.py'), otlp], {
    PYTHONPATH: OTLP,
  });
  settings = `[telemetry]\notlp = "http://127.0.0.1:${otlp}"\nheaders = ["api-key: 7"]\ninterval = "2s"
[[webhooks]]\nurl = "http://127.0.0.1:${hookPort}"\nevents = ["publisher.unhealthy"]\n[cluster]\nrelay_secret = "a-secret-for-relays"\n`;
  fs.writeFileSync(CONFIG, settings);
  browser = await launch({ fullScale: true });
  players = await servePlayers();
  origin = await startNode('operations-origin', {
    args: ['-c', CONFIG, '--name', 'origin', '--region', 'eu'],
    everywhere: ['http'],
  });
  relay = await startNode('operations-relay', {
    args: ['-c', CONFIG, '--name', 'relay', '--region', 'us', '--role', 'relay'],
    env: { HEADWATER_CLUSTER__JOIN_URL: origin.url },
  });
});
after(async () => {
  await browser?.close();
  players?.stop();
  hook.close().closeAllConnections();
  await Promise.all([relay, origin, receiver].map((one) => one?.kill()));
});

async function publish(t, stream) {
  const encoder = publishRtmp('operations-encoder', origin, stream, { size: '320x180', gop: 30 });
  t.after(() => encoder.kill());
  await until(
    'it has segments',
    async () => (await origin.api(`/api/v1/streams/${stream}`)).health?.keyframe_interval_ms,
  );
  return encoder;
}

const exported = () =>
  receiver
    .log(10_000)
    .split('\n')
    .filter(Boolean)
    .map((line) => JSON.parse(line));
const valueOf = ({ attributes }, key) => attributes.find((one) => one.key === key)?.value.stringValue;

test('a WHEP start at a relay is one trace, and its player is counted in its region', async (t) => {
  await publish(t, 'live/traced');
  const page = await open(browser, 'operations-whep', `${relay.url}/play/live/traced`);
  t.after(() => page.context().close());
  await waitForFrames(page, 'whep');
  const spans = await until('the owner has added its span', () => {
    const all = exported()
      .flatMap(({ resourceSpans = [] }) => resourceSpans)
      .flatMap(({ resource, scopeSpans }) =>
        scopeSpans[0].spans.map((span) => ({ ...span, node: valueOf(resource, 'service.instance.id') })),
      );
    return ['whep', 'owner-forward'].every((name) => all.some((span) => span.name === name)) && all;
  });
  const root = spans.find(({ name }) => name === 'whep');
  const steps = spans.filter(({ traceId, parentSpanId }) => traceId === root.traceId && parentSpanId === root.spanId);
  assert.deepEqual(
    steps.map(({ node, name }) => `${node} ${name}`).toSorted((a, b) => a[0].localeCompare(b[0])),
    [
      'origin owner-forward',
      ...['authorize', 'find-stream', 'wait-for-tracks', 'negotiate', 'connect', 'first-frame'].map(
        (name) => `relay ${name}`,
      ),
    ],
  );
  report(
    'trace',
    Object.fromEntries(
      [root, ...steps].map((span) => [span.name, Math.round((span.endTimeUnixNano - span.startTimeUnixNano) / 1e6)]),
    ),
  );

  const { startupMs } = await read(page, 'whep');
  const quality = await until('the origin knows the viewer', async () => {
    const { regions } = (await origin.api('/api/v1/streams/live/traced')).quality;
    return regions.us?.starts === 1 && regions.us.packet_loss !== null && regions.us;
  });
  assert.deepEqual([quality.viewers, quality.reporting, quality.startup_ms], [1, 1, Math.round(startupMs)]);
  await until('the metrics arrive', () =>
    exported().some(
      ({ key, resourceMetrics }) =>
        key === '7' &&
        resourceMetrics?.[0].scopeMetrics[0].metrics.some(
          ({ name, gauge }) =>
            name === 'headwater_quality_viewers' &&
            valueOf(gauge.dataPoints[0], 'region') === 'us' &&
            gauge.dataPoints[0].asDouble === 1,
        ),
    ),
  );
  const overview = await open(browser, 'operations-overview', origin.url);
  await overview.locator('.stream .name').first().click();
  await overview.getByText('Players start in').waitFor();
  await checkScreen(overview, 'quality');
  await overview.context().close();
  await page.evaluate(() => window.playerOf('whep').element.remove());
  await until('it has left', async () => (await origin.api('/api/v1/streams/live/traced')).quality.reporting === 0);
});

/** Runs in the page: plays, and keeps the player's own figures. */
function playAndMeasure([url, cmcd]) {
  const video = document.querySelector('video');
  const own = { startup_ms: null, rebuffering_ms: 0 };
  let since = null;
  video.addEventListener('waiting', () => {
    since ??= performance.now();
  });
  video.addEventListener('playing', () => {
    if (since !== null && own.startup_ms !== null) own.rebuffering_ms += performance.now() - since;
    own.startup_ms ??= performance.now() - since;
    since = null;
  });
  Object.assign(window, {
    hlsConfig: { cmcd },
    own: () => since === null && { ...own, latency_ms: Date.now() - window.hls.playingDate },
  });
  window.play('hls.js', url);
  since = performance.now();
}

for (const mode of ['events', 'headers']) {
  test(`hls.js with CMCD by ${mode} has the figures that the API shows`, async (t) => {
    const stream = `live/${mode}`;
    const encoder = await publish(t, stream);
    const page = await openPlayer(browser, players, 'hls.js');
    t.after(() => page.context().close());
    const cmcd =
      mode === 'headers'
        ? { useHeaders: true }
        : { version: 2, eventTargets: [{ url: `${origin.url}/cmcd/${stream}`, events: ['ps', 't'], interval: 30 }] };
    await page.evaluate(playAndMeasure, [`${origin.url}/hls/${stream}/index.m3u8`, cmcd]);
    await until('it plays', () => page.evaluate(() => window.own() && window.seen.frames.length > 30));
    encoder.child.kill('SIGSTOP');
    await until('the webhook knows', () =>
      events.some((event) => event.stream === stream && event.problem.kind === 'frozen'),
    );
    assert.match((await origin.api(`/api/v1/streams/${stream}`)).health.problems[0].message, /sends nothing/);
    encoder.child.kill('SIGCONT');
    const frames = await page.evaluate(() => window.seen.frames.length);
    const own = await until(
      'it has played on',
      () => page.evaluate((least) => window.seen.frames.length > least && window.own(), frames + (STRICT ? 600 : 60)),
      40_000,
    );
    const { quality } = await origin.api(`/api/v1/streams/${stream}`);
    report(
      `quality-${mode}`,
      Object.fromEntries(Object.keys(own).map((key) => [key, [Math.round(own[key]), quality[key]]])),
    );
    assert.ok(
      quality.starts === 1 &&
        quality.rebuffers > 0 &&
        quality.rebuffering_ms > 0 &&
        quality.latency_ms > 0 &&
        quality.bitrate > 0,
      JSON.stringify(quality),
    );
    if (!STRICT) return;
    // Requests alone cannot time a start.
    for (const key of Object.keys(own).slice(mode === 'events' ? 0 : 1))
      assert.ok(Math.abs(quality[key] / own[key] - 1) <= 0.05, key);
  });
}

test('HLS and DASH players follow the steering server to another host', async (t) => {
  await publish(t, 'live/steered');
  const steer = async (weights) => {
    const pathways = weights.map(
      (weight, at) =>
        `[[steering.pathways]]\nname = "cdn-${at}"\nurl = "http://127.0.0.${at + 2}:${origin.ports.http}"\nweight = ${weight}\n`,
    );
    fs.writeFileSync(
      CONFIG,
      `${settings}[steering]\nurl = "${origin.url}/steering.json"\ninterval = "1s"\n${pathways.join('')}`,
    );
    assert.ok(
      (
        await fetch(`${origin.url}/api/v1/node/reload`, {
          method: 'POST',
          headers: { 'content-type': 'application/json' },
          body: '{}',
        })
      ).ok,
    );
  };
  for (const [player, route] of [
    ['hls.js', 'hls/live/steered/index.m3u8'],
    ['dash.js', 'dash/live/steered/manifest.mpd'],
  ]) {
    await steer([1, 0]);
    const page = await openPlayer(browser, players, player);
    const playsFrom = async (host) => {
      await page.waitForResponse(
        (response) => response.url().includes(host) && response.url().includes('.m4s') && response.ok(),
      );
      const frames = await page.evaluate(() => window.seen.frames.length);
      await until(`${player} plays`, () => page.evaluate((least) => window.seen.frames.length > least, frames + 30));
    };
    await page.evaluate(
      ([name, url]) => {
        window.play(name, url);
      },
      [player, `${origin.url}/${route}`],
    );
    await playsFrom('127.0.0.2');
    await steer([0, 1]);
    await playsFrom('127.0.0.3');
    await page.context().close();
  }
});
