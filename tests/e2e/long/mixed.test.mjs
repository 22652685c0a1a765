// A relay serves what its origin does, whichever of the two runs the last release.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { publishRtmp } from '../lib/encoders.mjs';
import { post, publishCamera, segmentWith } from '../lib/match.mjs';
import { BINARY, startNode } from '../lib/node.mjs';
import { call, must } from '../lib/operator.mjs';
import { Program } from '../lib/processes.mjs';
import { Caller, SECRET } from '../lib/sale-api.mjs';
import { download, serve } from '../lib/services.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { until } from '../lib/wait.mjs';

const STREAM = 'match/main';
const REPORT = 'sid="a",sta=p';
const PROXY = { HEADWATER_AUTH__PROXIES: '127.0.0.1' };
const ENCRYPTED = { HEADWATER_DRM: '[{streams="cenc/*",scheme="cenc"},{streams="cbcs/*"}]' };
const MIXES = [
  { name: 'old-relay', origin: BINARY, relay: process.env.E2E_RELEASED },
  { name: 'old-origin', origin: process.env.E2E_RELEASED, relay: BINARY },
];

async function startPair(t, mix, env = {}) {
  const origin = await startNode(`mixed-${mix.name}-origin`, { binary: mix.origin, env: { ...PROXY, ...env } });
  t.after(() => origin.kill());
  const options = { binary: mix.relay, env: PROXY, join: origin, relay: true };
  const relay = await startNode(`mixed-${mix.name}-relay`, options);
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

  test(`${mix.name}: the relay gets audio in the codec that the encoder does not send`, async (t) => {
    const pair = await startPair(t, mix);
    const encoder = publishRtmp(`mixed-${mix.name}-aac`, pair.origin, STREAM, { size: '320x180' });
    t.after(() => encoder.kill());
    const playlist = `${pair.relay.url}/hls/${STREAM}/-/audio-opus/index.m3u8`;
    await until('it serves Opus', async () => (await download(playlist)).includes('#EXTINF'));
  });

  test(`${mix.name}: tickets are checked and counted, and the relay knows the origin's viewers`, async (t) => {
    const { origin, relay } = await startPair(t, mix, KEYS);
    const published = `${STREAM}?token=${sign({ publish: STREAM })}`;
    const encoder = publishRtmp(`mixed-${mix.name}-tickets`, origin, published, { size: '320x180' });
    t.after(() => encoder.kill());
    const play = async (node, token, address) => {
      const headers = { 'x-forwarded-for': address };
      return (await fetch(`${node.url}/hls/${STREAM}/index.m3u8?token=${token}`, { headers })).status;
    };
    const ticket = sign({ play: STREAM, sub: 'ann', max_sessions: 1 });
    await until('the ticket plays', async () => (await play(relay, ticket, '203.0.113.1')) === 200);
    assert.equal(await play(origin, ticket, '203.0.113.2'), 403);
    assert.equal(await play(relay, `${ticket}a`, '203.0.113.3'), 401);

    await until('the relay counts a viewer of the origin', async () => {
      await fetch(`${origin.url}/cmcd/${STREAM}?token=${sign({ play: STREAM })}`, { method: 'POST', body: REPORT });
      const { quality } = await must(relay, null, `GET streams/${STREAM}`);
      const history = await must(relay, null, `GET streams/${STREAM}/-/history`);
      assert.deepEqual(history.unreachable, []);
      return quality.viewers === 1 && history.watch_seconds > 0;
    });
  });

  test(`${mix.name}: a fan at the relay chats and votes; a counted poll needs a new origin`, async (t) => {
    // The listener must stop before its node does.
    let heard = null;
    t.after(() => heard?.stop());
    const { origin, relay } = await startPair(t, mix, { HEADWATER_AUTH__KEYS: `[{secret="${SECRET}"}]` });
    const poll = { question: 'Who?', choices: ['Ana', 'Bo'] };
    await must(origin, null, `PUT rooms/${STREAM}/-/polls/plain`, poll);
    const fan = new Caller(relay.url, STREAM, { play: STREAM, sub: 'ann', room: ['chat', 'vote'] });
    heard = await fan.listen();
    assert.equal((await fan.send({ kind: 'chat', text: 'Hello' })).accepted, true);
    assert.equal((await fan.send({ kind: 'vote', poll: 'plain', choice: 1 })).accepted, true);
    const hears = (check) => heard.messages().some(check);
    await until('both are heard', () => hears(({ text }) => text === 'Hello') && hears(({ votes }) => votes?.[1]));

    const counted = await call(origin, null, `PUT rooms/${STREAM}/-/polls/crowd`, { ...poll, counted: true });
    if (mix.origin !== BINARY) return assert.equal(counted.status, 400);
    assert.equal((await fan.send({ kind: 'vote', poll: 'crowd', choice: 1 })).accepted, true);
    await must(origin, null, `POST rooms/${STREAM}/-/polls/crowd/close`);
    const isResult = ({ poll, state, votes }) => poll === 'crowd' && state === 'closed' && votes.join() === '0,1';
    await until('the result is heard', () => hears(isResult));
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

async function checkWebhook(t, mix, events) {
  const { origin, relay } = await startPair(t, mix);
  const hook = await serve(() => ({}));
  t.after(hook.stop);
  await must(origin, null, 'PUT settings/webhooks/shop', { url: hook.url, events });
  const camera = publishCamera(origin, STREAM);
  t.after(() => camera.kill());
  await segmentWith(relay, STREAM, []);
  const address = `srt://127.0.0.1:${relay.ports.srt}?streamid=read:${STREAM}`;
  const viewer = new Program('mixed-viewer', 'ffmpeg', ['-nostdin', '-i', address, '-c', 'copy', '-f', 'null', '-']);
  t.after(() => viewer.kill());
  const isViewer = ({ body }) => JSON.parse(body).session.role === 'viewer';
  await until('the webhook hears of the viewer', () => hook.requests.some(isViewer));
}

test('an old relay reports its viewers to a stored webhook that also names a new event', (t) =>
  checkWebhook(t, MIXES[0], ['bidder.outbid', 'session.started']));

test("an old origin posts a new relay's viewers to a stored webhook", (t) =>
  checkWebhook(t, MIXES[1], ['session.started']));
