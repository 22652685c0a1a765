// Glass-to-glass latency over two hops on loopback: origin, relay, and a second relay from which the browser plays.
// `tests/run long goals` enforces the goals. Links with real delay are in `long/regions.test.mjs`.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, before, test } from 'node:test';
import { launch, open } from '../lib/browser.mjs';
import { allowedOverFloor, checkHls, measureFloor, measureHls, measureWhep } from '../lib/latency.mjs';
import { BINARY, startNode } from '../lib/node.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { publishPattern } from '../lib/fixture.mjs';
import { download } from '../lib/services.mjs';
import { report, until } from '../lib/wait.mjs';

const STREAM = 'far/away';
const HLS_P95_MS = 1000;
const WHEP_OVER_FLOOR_MS = 50;

let browser;
const nodes = [];
/** A minimal fixture for one node. */
const at = (node) => ({ open: (name, route, more) => open(browser, `hops-${name}`, node.url + route, more) });

before(async () => {
  browser = await launch();
  nodes.push(await startNode('hops-origin', { args: ['--region', 'a'] }));
  const args = ['--role', 'relay', '--region', 'b'];
  for (const name of ['hops-1', 'hops-2']) nodes.push(await startNode(name, { args, join: nodes[0] }));
  execFileSync(BINARY, ['cluster', 'set', '--gateways', '1', '--api', nodes[0].url]);
});
after(async () => {
  await browser?.close();
  for (const node of nodes) await node.kill();
});

test('two relay hops add little latency', async () => {
  const [origin] = nodes;
  const floor = await measureFloor(at(origin));
  const publisher = await publishPattern(at(origin), STREAM);
  const tree = (node) => node.api(`/api/v1/cluster/tree/${STREAM}`);
  const leaf = await until('one relay is planned below the other', async () => {
    const { nodes: planned } = await tree(origin);
    const id = planned.find(({ depth }) => depth === 2)?.id;
    return nodes[id - 1];
  });
  const other = nodes.find((node) => node !== origin && node !== leaf);
  const page = await open(browser, 'hops-first', `${leaf.url}/play/${STREAM}?hls=0`);
  // After a brief stall of the other relay, the leaf may subscribe at the origin for a while.
  const planned = async () => nodes[(await tree(leaf)).coming?.parent - 1] === other;
  await until('the stream arrives through the other relay', planned, 90_000);
  const whep = await measureWhep(at(leaf), STREAM);
  const hls = await measureHls(at(leaf), STREAM);
  assert.ok(await planned(), 'the leaf has changed its parent');
  const { coming } = await tree(leaf);
  for (const one of [publisher, page]) await one.context().close();
  const over = whep.p50 - floor.p50;
  report('hops', { floor, whep, whepOverFloorMs: over, hls, delayMs: coming.delay_ms });
  assert.ok(over <= allowedOverFloor(floor, WHEP_OVER_FLOOR_MS), `WHEP is ${over} ms over the browser's floor`);
  checkHls(hls, HLS_P95_MS);
});

test('the owner converts audio only once a viewer at a relay needs it', async (t) => {
  const [origin, ...relays] = nodes;
  const encoder = publishRtmp('hops-aac', origin, 'far/aac', { size: '320x180' });
  t.after(() => encoder.kill());
  const serves = (relay, track) =>
    until(`${relay.name} serves ${track}`, async () =>
      (await download(`${relay.url}/hls/far/aac/-/${track}/index.m3u8`)).includes('#EXTINF'),
    );
  const isConverted = async () => (await origin.api('/api/v1/streams/far/aac')).tracks.some(isOpus);
  const isOpus = ({ name }) => name === 'audio-opus';
  for (const relay of relays) await serves(relay, 'audio');
  assert.equal(await isConverted(), false);
  const { nodes: planned } = await origin.api('/api/v1/cluster/tree/far/aac');
  await serves(nodes[planned.find(({ depth }) => depth === 2).id - 1], 'audio-opus');
  assert.equal(await isConverted(), true);
});
