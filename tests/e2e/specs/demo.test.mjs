// The built-in demo stream, played by WHEP and by HTTP.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import net from 'node:net';
import path from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { sampleLatency } from '../lib/browser.mjs';
import { playAll, useFixture } from '../lib/fixture.mjs';
import { BINARY } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { scratchFolder } from '../lib/services.mjs';
import { OUT, percentile, report, until } from '../lib/wait.mjs';

/** The node averages HLS viewers over six whole seconds, and a player fetches more than its share when it starts. */
const AVERAGED_MS = 7000;

const fixture = useFixture('demo', { command: 'demo' });

test('the demo plays by WHEP and by LL-HLS, and its clock code can be read', async () => {
  await fixture.node.live('demo');
  const page = await playAll(fixture, 'demo', { size: null });
  const found = {};
  await Promise.all(
    ['whep', 'hls'].map(async (which) => {
      const samples = await sampleLatency(page, which, 3000, 30);
      found[which] = { samples: samples.length, p50: percentile(samples, 0.5) };
      assert.ok(
        found[which].p50 > -50 && found[which].p50 < 30_000,
        `${which} has a latency of ${found[which].p50} ms`,
      );
    }),
  );
  await page.getByText('from the burnt-in clock').nth(1).waitFor();
  await sleep(AVERAGED_MS);
  const { viewers, hls_viewers: byHls } = await fixture.node.api('/api/v1/streams/demo');
  assert.deepEqual([viewers, byHls], [1, 1], 'each player is counted');
  report('demo', found);
  await page.screenshot({ path: path.join(OUT, 'demo.png'), fullPage: true });
  await page.context().close();
  const overview = await fixture.open('overview', '/');
  await overview.locator('.stream', { hasText: 'demo' }).waitFor();
  await overview.screenshot({ path: path.join(OUT, 'overview.png') });
  assert.deepEqual(overview.failures, []);
  await overview.context().close();
});

test('the demo moves off a port that is taken, and says when its data folder has access control', async (t) => {
  const other = net.createServer().listen(8080, '127.0.0.1');
  t.after(() => other.close());
  const data = scratchFolder();
  async function start(name) {
    const demo = new Program(name, BINARY, ['demo', '--data', data], { HEADWATER_DEMO__SPORTS: 'false' });
    t.after(() => demo.stop());
    await until('the demo is ready', async () => (await fetch('http://127.0.0.1:8081/readyz')).ok);
    assert.match(demo.log(100), /^http:\/\/127\.0\.0\.1:8081\/play\/demo$/m);
    return demo;
  }

  const demo = await start('demo-moved');
  assert.match(demo.log(100), /another program has port 8080/);
  assert.doesNotMatch(demo.log(100), /access control is on/);
  const reloaded = await fetch('http://127.0.0.1:8081/api/v1/node/reload', { method: 'POST' });
  assert.deepEqual((await reloaded.json()).needs_restart, []);
  const [, advised] = /first admin with `headwater (.*?)`/.exec(demo.log(100));
  await promisify(execFile)(BINARY, advised.replace('…', 'a-long-password').split(' '));
  await demo.stop();

  const again = await start('demo-protected');
  assert.match(again.log(100), /access control is on.*--data/);
});
