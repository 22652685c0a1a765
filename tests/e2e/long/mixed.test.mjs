// A relay serves the same bytes as its origin, whichever of the two runs the last release.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { publishRtmp } from '../lib/encoders.mjs';
import { post, publishCamera, segmentWith } from '../lib/match.mjs';
import { BINARY, startNode } from '../lib/node.mjs';
import { must } from '../lib/operator.mjs';
import { Program } from '../lib/processes.mjs';
import { Caller, SECRET } from '../lib/sale-api.mjs';
import { download, serve } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const STREAM = 'match/main';
const ENCRYPTED = { HEADWATER_DRM: '[{streams="cenc/*",scheme="cenc"},{streams="cbcs/*"}]' };
const MIXES = [
  { name: 'old-relay', origin: BINARY, relay: process.env.E2E_RELEASED },
  { name: 'old-origin', origin: process.env.E2E_RELEASED, relay: BINARY },
];

async function startPair(t, mix, env = {}) {
  const origin = await startNode(`mixed-${mix.name}-origin`, { binary: mix.origin, env });
  t.after(() => origin.kill());
  const relay = await startNode(`mixed-${mix.name}-relay`, { binary: mix.relay, join: origin, relay: true });
  t.after(() => relay.kill());
  return { origin, relay };
}

async function assertSameBytes({ origin, relay }, route) {
  const atRelay = await download(relay.url + route);
  const atOrigin = await download(origin.url + route);
  assert.ok(atRelay.equals(atOrigin), route);
}

for (const mix of MIXES) {
  test(`${mix.name}: segments and parts have the same bytes, with an event that the relay took`, async (t) => {
    const pair = await startPair(t, mix);
    const camera = publishCamera(pair.origin, STREAM);
    t.after(() => camera.kill());
    await segmentWith(pair.relay, STREAM, []);
    await post(pair.relay, STREAM, 'events', { track: 'score', data: 'two-one', state: true });
    const route = await segmentWith(pair.relay, STREAM, ['two-one'], { isNew: true });
    await assertSameBytes(pair, route.replace('.m4s', '.0.m4s'));
    await assertSameBytes(pair, route);
  });

  test(`${mix.name}: both encrypt a broadcast alike`, async (t) => {
    const pair = await startPair(t, mix, ENCRYPTED);
    for (const scheme of ['cenc', 'cbcs']) {
      const stream = `${scheme}/film`;
      const encoder = publishRtmp(`mixed-${mix.name}-${scheme}`, pair.origin, stream, { size: '320x180' });
      t.after(() => encoder.kill());
      await assertSameBytes(pair, await segmentWith(pair.relay, stream, ['senc']));
    }
  });
}

test('an old relay takes bids in a sale with the new rules, and passes on a pause and its reason', async (t) => {
  const { origin, relay } = await startPair(t, MIXES[0], { HEADWATER_AUTH__KEYS: `[{secret="${SECRET}"}]` });
  const clerk = new Caller(origin.url, STREAM, { play: STREAM, sub: 'cleo', room: 'clerk' });
  const bidder = new Caller(relay.url, STREAM, { play: STREAM, sub: 'ann', paddle: 7, room: 'bid' });
  await clerk.must('PUT', 'sale', { currency: 'EUR', online_fee: 3 });
  await clerk.must('POST', 'lots', 'Lot,Title,Start\n1,Clock,100\n');
  await clerk.must('POST', 'lots/1/open');
  const heard = await bidder.listen();
  await clerk.must('PUT', 'notice', { paused: true });
  await until('the bidder hears of the pause', () => heard.messages().some(({ paused }) => paused));
  heard.stop();
  const maximum = { kind: 'max-bid', lot: '1', amount: 25_500 };
  assert.equal((await bidder.send(maximum)).reason, 'paused');
  await clerk.must('DELETE', 'notice');
  assert.equal((await bidder.send(maximum)).amount, 25_500);
});

test('an old relay reports its viewers to a stored webhook that also names a new event', async (t) => {
  const { origin, relay } = await startPair(t, MIXES[0]);
  const hook = await serve(() => ({}));
  t.after(hook.stop);
  const webhook = { url: hook.url, events: ['bidder.outbid', 'session.started'] };
  await must(origin, null, 'PUT settings/webhooks/shop', webhook);
  const camera = publishCamera(origin, STREAM);
  t.after(() => camera.kill());
  await segmentWith(relay, STREAM, []);
  const address = `srt://127.0.0.1:${relay.ports.srt}?streamid=read:${STREAM}`;
  const viewer = new Program('mixed-viewer', 'ffmpeg', ['-nostdin', '-i', address, '-c', 'copy', '-f', 'null', '-']);
  t.after(() => viewer.kill());
  const isViewer = ({ body }) => JSON.parse(body).session.role === 'viewer';
  await until('the webhook hears of the viewer', () => hook.requests.some(isViewer));
});
