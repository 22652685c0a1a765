// WebRTC players return to live after their publisher's link was slow for a while.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import net from 'node:net';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { waitForFrames } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { openSite } from '../lib/library.mjs';
import { servePlayers } from '../lib/players.mjs';
import { keepConnections } from '../lib/reports.mjs';
import { KEYS, sign } from '../lib/tokens.mjs';
import { report, until } from '../lib/wait.mjs';

const STREAM = 'slow/show';
const fixture = useFixture('slow-publisher', { env: KEYS });

/** A link to the node's RTMP port, on which data takes `delayMs` and stays in order. */
async function uplink(t) {
  const link = { delayMs: 0, waiting: [] };
  const server = net.createServer((encoder) => {
    const node = net.connect({ port: fixture.node.ports.rtmp, host: '127.0.0.1', noDelay: true });
    node.on('error', () => encoder.destroy()).pipe(encoder.on('error', () => node.destroy()));
    encoder.on('data', (data) => link.waiting.push([performance.now(), data]));
    const timer = setInterval(() => {
      while (link.waiting[0]?.[0] + link.delayMs <= performance.now()) node.write(link.waiting.shift()[1]);
    }, 5);
    encoder.on('close', () => clearInterval(timer));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close());
  return Object.assign(link, { ports: { rtmp: server.address().port } });
}

/** The mean time in the buffer of the audio that the page's newest connection plays in the next half second. */
function audioBufferMs(page) {
  return page.evaluate(async () => {
    const connection = window.connections.at(-1);
    const audio = async () =>
      [...(await connection.getStats()).values()].find(({ type, kind }) => type === 'inbound-rtp' && kind === 'audio');
    const first = await audio();
    await new Promise((resolve) => {
      setTimeout(resolve, 500);
    });
    const last = await audio();
    const added = (key) => last?.[key] - first?.[key];
    return (1000 * added('jitterBufferDelay')) / added('jitterBufferEmittedCount');
  });
}

test('the late audio does not keep a player behind, also one whose token has a single session', async (t) => {
  fixture.players = await servePlayers();
  t.after(() => fixture.players.stop());
  const link = await uplink(t);
  const target = `${STREAM}?token=${sign({ publish: [STREAM] })}`;
  const encoder = publishRtmp('slow-publisher', link, target, { size: '320x180', rate: 15 });
  t.after(() => encoder.kill());
  await fixture.node.live(STREAM);
  const pages = [];
  for (const claims of [{ sub: 'any' }, { sub: 'single', max_sessions: 1 }, { sub: 'refused' }]) {
    const token = sign({ play: [STREAM], ...claims });
    const attributes = { src: `${fixture.node.url}/${STREAM}`, protocol: 'webrtc', 'target-latency': '500ms', token };
    const page = await openSite(fixture, `slow-${claims.sub}`, attributes, { before: `(${keepConnections})()` });
    t.after(() => page.context().close());
    await waitForFrames(page, 'whep');
    pages.push(page);
  }
  // For this player the node is full.
  const refused = pages.pop();
  const full = { status: 503, headers: { 'access-control-allow-origin': '*' } };
  await refused.route(/\/whep\/slow\/show\?/, (route) => route.fulfill(full));
  // The link carries half of the stream, and then all that has piled up.
  while ((link.delayMs += 50) < 2500) await sleep(100);
  link.delayMs = 0;
  for (const page of pages) {
    await until('the connection is replaced', () => page.evaluate(() => window.connections.length > 1));
    await until('the buffer is short again', async () => (await audioBufferMs(page)) < 1000);
    await waitForFrames(page, 'whep');
    report('slow-publisher', await page.evaluate(() => ({ latencyMs: window.playerOf().player.latency })));
  }
  const states = () => refused.evaluate(() => window.connections.slice(0, 2).map((one) => one.connectionState));
  await until('the replacement is refused', async () => (await states())[1] === 'closed');
  await waitForFrames(refused, 'whep');
  assert.deepEqual(await states(), ['connected', 'closed'], 'it plays on by its first connection');
});
