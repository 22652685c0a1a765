// The library in WebKitGTK, which has Safari's engine but no WebRTC, and so plays by HTTP.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { publishRtmp } from '../lib/encoders.mjs';
import { startNode } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { serveReportingPage } from '../lib/reports.mjs';
import { scratchFolder } from '../lib/services.mjs';
import { percentile, report, until } from '../lib/wait.mjs';

const WATCH_MS = 30_000;
const RETURNS = 8;
const DISPLAY = ':87';

async function startWebKit(t, url, more) {
  const screen = new Program('webkit-screen', 'Xvfb', [DISPLAY, '-screen', '0', '800x600x24', '-nolock']);
  t.after(() => screen.stop());
  await until('the X server listens', () => execFileSync('ss', ['-Hlx']).includes(`X${DISPLAY.slice(1)}`));
  const files = execFileSync('dpkg', ['--listfiles', 'libwebkit2gtk-4.1-0'], { encoding: 'utf8' }).split('\n');
  const program = files.find((file) => file.endsWith('/MiniBrowser'));
  const env = { DISPLAY, HOME: scratchFolder(), NO_AT_BRIDGE: '1', ...more };
  const options = ['--autoplay-policy=allow', '--enable-write-console-messages-to-stdout=true'];
  const browser = new Program('webkit-browser', program, [...options, url], env);
  t.after(() => browser.stop());
}

async function playsOn(t, name, env) {
  const node = await startNode('webkit');
  t.after(() => node.kill());
  let encoder = publishRtmp('webkit-encoder', node, 'live/cam');
  t.after(() => encoder.kill());
  await node.live('live/cam');
  const site = await serveReportingPage(node.url, { src: `${node.url}/live/cam` });
  t.after(site.stop);
  await startWebKit(t, site.url, env);
  const first = await site.until('it plays', ({ state, stats }) => state === 'playing' && stats.latencyMs);
  const from = site.reports.length;
  await sleep(WATCH_MS);
  const watched = site.reports.slice(from);
  const { stats, time } = watched.at(-1);
  const latencies = watched.map((one) => Math.round(one.stats.latencyMs));
  report(name, { ...stats, p50: percentile(latencies, 0.5), p95: percentile(latencies, 0.95) });
  assert.deepEqual([stats.protocol, stats.width, stats.audioCodec, stats.reconnects], ['http', 640, 'mp4a.40.2', 0]);
  assert.ok(time - first.time > (0.95 * WATCH_MS) / 1000, `it has played ${time - first.time} s`);
  assert.ok(percentile(latencies, 0.5) < 1000);

  for (let returns = 0; returns < RETURNS; returns += 1) {
    await encoder.kill();
    await site.until('it notices that the publisher is away', ({ state }) => state === 'away');
    encoder = publishRtmp('webkit-encoder-again', node, 'live/cam');
    const again = await site.until('it plays again', ({ state }) => state === 'playing');
    await site.until('it goes on', (now) => now.time > again.time + 5 && now.stats.latencyMs < 2000);
  }
}

test('WebKitGTK plays by HTTP, also after the publisher has returned', (t) => playsOn(t, 'webkit', {}));

test('and without compositing, where it tells of no frames', (t) =>
  playsOn(t, 'webkit-plain', { WEBKIT_DISABLE_COMPOSITING_MODE: '1' }));
