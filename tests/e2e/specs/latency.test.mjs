// Glass-to-glass latency from a browser's WHIP: WHEP against a loop inside the browser, and the library by HTTP
// beside hls.js. The figures go to `tests/out/latency*.json`. `tests/run long goals` enforces the goals.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { allowedOverFloor, checkHls, measureFloor, measureHls, measureWhep } from '../lib/latency.mjs';
import { leave, publishPattern, useFixture } from '../lib/fixture.mjs';
import { STRICT } from '../lib/options.mjs';
import { servePlayers } from '../lib/players.mjs';
import { report } from '../lib/wait.mjs';

const fixture = useFixture('latency');
const short = useFixture('latency-100', { env: { HEADWATER_HLS__PART_TARGET: '100ms' } });
/** Goal at the median. It can be zero because the node asks players to render at once, and the loop does not. */
const WHEP_OVER_FLOOR_MS = 0;
/** Goal for each part duration, at the 95th percentile of all frames of all starts. */
const HLS_P95_MS = { 135: 700, 100: 600 };

test('WHEP stays near the browser’s own floor', async () => {
  const floor = await measureFloor(fixture);
  const publisher = await publishPattern(fixture, 'latency');
  const whep = await measureWhep(fixture, 'latency');
  await leave(publisher);
  const over = whep.p50 - floor.p50;
  report('latency', { floor, whep, whepOverFloorMs: over });
  assert.ok(over <= allowedOverFloor(floor, WHEP_OVER_FLOOR_MS), `WHEP is ${over} ms over the browser's floor`);
});

for (const [parts, at] of [
  [135, fixture],
  [100, short],
]) {
  test(`HTTP with parts of ${parts} ms is measured beside hls.js, which it beats on an idle machine`, async (t) => {
    const players = await servePlayers();
    t.after(() => players.stop());
    const publisher = await publishPattern(at, 'latency');
    const hls = await measureHls(at, 'latency', players);
    await leave(publisher);
    report(`latency-hls-${parts}`, hls);
    checkHls(hls, HLS_P95_MS[parts]);
    // On a busy machine either player may stall, and so fall behind.
    assert.ok(hls.samples > 0 && hls.hlsJs.samples > 0);
    if (!STRICT) return;
    assert.ok(hls.p50 < hls.hlsJs.p50, `${hls.p50} ms, and hls.js ${hls.hlsJs.p50} ms`);
    assert.ok(hls.p95 < hls.hlsJs.p95, `${hls.p95} ms, and hls.js ${hls.hlsJs.p95} ms`);
  });
}
