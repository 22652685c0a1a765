// The time from a page's navigation to its first frame, with this node and with the one at E2E_BASELINE, in turns.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { open } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { startNode } from '../lib/node.mjs';
import { countOr } from '../lib/options.mjs';
import { serve } from '../lib/services.mjs';
import { percentile, report } from '../lib/wait.mjs';

const STREAM = 'live/start';
const SEGMENT_MS = 2000;
const fixture = useFixture('first-frame');

const pageOf = (url, protocol) => `<!doctype html><link rel="icon" href="data:,">
<script type="module" src="${url}/sdk/headwater.js"></script>
<headwater-player src="${url}/${STREAM}" protocol="${protocol}" autoplay muted style="width: 640px"></headwater-player>
<script type="module">
  const { video } = document.querySelector('headwater-player');
  window.firstFrame = new Promise((resolve) => {
    video.requestVideoFrameCallback(resolve);
    setTimeout(resolve, 20000, null);
  });
</script>`;

/** The mean, and the half width of its 95 % confidence interval. */
function meanOf(values) {
  const sum = (terms) => terms.reduce((total, term) => total + term, 0);
  const mean = sum(values) / values.length;
  const variance = sum(values.map((value) => (value - mean) ** 2)) / (values.length - 1);
  return { mean: Math.round(mean), margin: Math.round(2 * Math.sqrt(variance / values.length)) };
}

test('both nodes’ libraries start, at the same moments of a segment', async (t) => {
  const baseline = await startNode('first-frame-baseline', { binary: process.env.E2E_BASELINE });
  t.after(() => baseline.kill());
  const nodes = { baseline, current: fixture.node };
  fixture.keep(publishRtmp('first-frame-encoder', fixture.node, STREAM, { alsoToPort: baseline.ports.rtmp }));
  const site = await serve(({ url }) => {
    const [, name, protocol] = url.split('/');
    return { type: 'text/html', body: pageOf(nodes[name].url, protocol) };
  });
  t.after(site.stop);
  await sleep(3 * SEGMENT_MS);

  const start = async (name, protocol, phaseMs) => {
    const page = await open(fixture.browser, 'first-frame', 'about:blank');
    await sleep(SEGMENT_MS - ((Date.now() - phaseMs) % SEGMENT_MS));
    await page.goto(`${site.url}/${name}/${protocol}`);
    const milliseconds = await page.evaluate(() => window.firstFrame);
    await page.context().close();
    assert.ok(milliseconds, `${name} starts by ${protocol}`);
    return Math.round(milliseconds);
  };
  const count = countOr(60);
  for (const protocol of ['webrtc', 'http']) {
    const rounds = [];
    while (rounds.length < count) {
      const round = {};
      const phaseMs = (rounds.length * SEGMENT_MS) / count;
      const order = rounds.length % 2 ? ['baseline', 'current'] : ['current', 'baseline'];
      for (const name of order) round[name] = await start(name, protocol, phaseMs);
      console.log(`${protocol} ${rounds.push(round)} of ${count}: ${JSON.stringify(round)}`);
    }
    const medianOf = (name) =>
      percentile(
        rounds.map((round) => round[name]),
        0.5,
      );
    const slowerByMs = meanOf(rounds.map((round) => round.current - round.baseline));
    report(`first-frame-${protocol}`, { baselineMs: medianOf('baseline'), currentMs: medianOf('current'), slowerByMs });
  }
});
