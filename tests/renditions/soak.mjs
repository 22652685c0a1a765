// A ladder and a simulcast stream for a long time, with viewers that come, switch and go. Prints the node's memory and
// the viewers' latency every minute, and fails if either has grown.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch, open, sampleLatency, waitForFrames } from '../e2e/lib/browser.mjs';
import { publishSrt } from '../e2e/lib/encoders.mjs';
import { publishPattern } from '../e2e/lib/fixture.mjs';
import { startNode } from '../e2e/lib/node.mjs';
import { secondsOr } from '../e2e/lib/options.mjs';
import { percentile } from '../e2e/lib/wait.mjs';

const MINUTES = Math.ceil(secondsOr(1800) / 60);
/** The node's windows have filled by then. */
const WARM_UP_MINUTES = 3;

const fixture = {
  browser: await launch(),
  node: await startNode('soak-renditions', {
    env: { HEADWATER_RENDITIONS: '[{streams="ladder",ladder=["270p","180p"]}]' },
  }),
};
fixture.open = (name, route) => open(fixture.browser, `soak-${name}`, fixture.node.url + route);
publishSrt('soak-encoder', fixture.node, 'ladder', { clock: true, rate: 15 });
await publishPattern(fixture, 'simulcast', { layers: '2', fps: '15' });
await fixture.node.live('ladder');

/** Joins by WHEP, takes a layer, and leaves. Returns the median latency. */
async function visit(stream, quality) {
  const page = await fixture.open('viewer', `/play/${stream}?hls=0&log=1`);
  await waitForFrames(page, 'whep');
  await page.evaluate((layer) => {
    window.playerOf('whep').element.quality = layer;
  }, quality);
  await sleep(3000);
  const latency = percentile(await sampleLatency(page, 'whep', 3000, 15), 0.5);
  await page.context().close();
  return latency;
}

const rows = [];
for (let minute = 1; minute <= MINUTES; minute += 1) {
  const end = Date.now() + 60_000;
  const row = { ladder: await visit('ladder', '270p'), simulcast: await visit('simulcast', '180p') };
  // HLS starts the lowest rendition. Both stop again within the minute.
  assert.ok((await fetch(`${fixture.node.url}/hls/ladder/-/video-180p/index.m3u8`)).ok);
  await sleep(end - Date.now());
  const status = fs.readFileSync(`/proc/${fixture.node.program.child.pid}/status`, 'utf8');
  const field = (name) => Number(new RegExp(`${name}:\\s+(\\d+)`).exec(status)[1]);
  rows.push({ minute, mib: Math.round(field('RssAnon') / 1024), threads: field('Threads'), ...row });
  console.log(JSON.stringify(rows.at(-1)));
}
await fixture.browser.close();
await fixture.node.stop();

const warm = rows.slice(WARM_UP_MINUTES);
const growth = (key) => {
  const first = warm.slice(0, warm.length / 2);
  const second = warm.slice(warm.length / 2);
  return (
    percentile(
      second.map((row) => row[key]),
      0.5,
    ) -
    percentile(
      first.map((row) => row[key]),
      0.5,
    )
  );
};
assert.ok(growth('mib') <= 10 && growth('threads') <= 0, 'memory and threads are flat');
assert.ok(Math.max(growth('ladder'), growth('simulcast')) <= 50, 'latency does not drift');
process.exit(0);
