// WebRTC over a link with 80 ms round trip that loses packets in both directions, to a viewer and from a publisher.
// `tests/run long goals loss` tries more links for longer, and enforces the goals.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { open, waitForFrames, waitUntilLive } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { openSite } from '../lib/library.mjs';
import { viewerLink } from '../lib/longlink.mjs';
import { STRICT } from '../lib/options.mjs';
import { servePlayers } from '../lib/players.mjs';
import { keepConnections } from '../lib/reports.mjs';
import { report, until } from '../lib/wait.mjs';

const DELAY_MS = 40;
const TARGET = '500ms';
const SETTLE_MS = STRICT ? 10_000 : 3000;
const WATCH_MS = STRICT ? 60_000 : 5000;
/** With the highest share of concealed audio and of frozen time, in percent. */
const LINKS = [
  { loss: 0.2, goal: [3, 10] },
  { loss: 0.1, goal: [1, 2] },
  { loss: 0.2, burstMs: 40, goal: [3, 10] },
  { loss: 0.1, burstMs: 40, goal: [1, 2] },
].slice(0, STRICT ? undefined : 1);
const FRAME_RATE_MIN = 24;

const fixture = useFixture('loss');
before(async () => {
  fixture.players = await servePlayers();
});
after(() => fixture.players?.stop());

/** The browser's own statistics of the page's newest connection, by kind of media. */
function statsOf(page, type) {
  return page.evaluate(async (wanted) => {
    const all = [...(await window.connections.at(-1).getStats()).values()];
    return Object.fromEntries(all.filter((one) => one.type === wanted).map((one) => [one.kind, one]));
  }, type);
}

async function play(t, name, url, stream) {
  const attributes = { src: `${url}/${stream}`, servers: url, protocol: 'webrtc', 'target-latency': TARGET };
  const page = await openSite(fixture, name, attributes, { before: `(${keepConnections})()` });
  t.after(() => page.context().close());
  await waitForFrames(page, 'whep');
  return page;
}

/** Watches the player, reports what it concealed and how long it froze, and holds that against the goal. */
async function watch(name, page, [concealedMax, frozenMax]) {
  await sleep(SETTLE_MS);
  const first = await statsOf(page, 'inbound-rtp');
  await sleep(WATCH_MS);
  const last = await statsOf(page, 'inbound-rtp');
  const added = (kind, key) => (last[kind][key] ?? 0) - (first[kind][key] ?? 0);
  const seconds = added('video', 'timestamp') / 1000;
  const round = (value) => Math.round(value * 100) / 100;
  const figures = {
    concealedPercent: round((100 * added('audio', 'concealedSamples')) / added('audio', 'totalSamplesReceived')),
    frozenPercent: round((100 * added('video', 'totalFreezesDuration')) / seconds),
    frameRate: round(added('video', 'framesDecoded') / seconds),
    latencyMs: Math.round(await page.evaluate(() => window.playerOf().player.stats.latencyMs)),
    kbps: ['video', 'audio'].map((kind) => Math.round((added(kind, 'bytesReceived') * 8) / seconds / 1000)),
    height: last.video.frameHeight,
  };
  report(name, figures);
  assert.equal(await page.evaluate(() => window.connections.length), 1, 'the player stays connected');
  if (!STRICT) return;
  assert.ok(figures.concealedPercent < concealedMax, `${figures.concealedPercent} % of the audio is concealed`);
  assert.ok(figures.frozenPercent < frozenMax, `frozen for ${figures.frozenPercent} % of the time`);
  assert.ok(figures.frameRate >= FRAME_RATE_MIN, `${figures.frameRate} frames per second`);
}

/** Waits until a counter of the page's audio is above zero. */
function audioCounts(page, type, counter) {
  return until(`the audio has ${counter}`, async () => (await statsOf(page, type)).audio[counter] > 0);
}

/** The mean size of the next audio packets. */
async function audioPacketSize(page) {
  const audio = async () => (await statsOf(page, 'inbound-rtp')).audio;
  const first = await until('audio arrives', audio);
  await until('more audio arrives', async () => (await audio()).packetsReceived >= first.packetsReceived + 25);
  const last = await audio();
  return (last.bytesReceived - first.bytesReceived) / (last.packetsReceived - first.packetsReceived);
}

for (const { loss, burstMs = 0, goal } of LINKS) {
  const name = `${loss * 100}${burstMs ? '-bursts' : ''}`;
  const lossy = `${loss * 100} % loss${burstMs ? ' in bursts' : ''}`;

  test(`a viewer's audio and video are repaired at ${lossy}`, async (t) => {
    const stream = `down/${name}`;
    const encoder = publishRtmp(`loss-down-${name}`, fixture.node, stream);
    t.after(() => encoder.kill());
    await fixture.node.live(stream);
    const link = { delayMs: DELAY_MS };
    const proxy = await viewerLink(fixture.node, link);
    t.after(proxy.stop);
    const page = await play(t, `loss-down-${name}`, proxy.url, stream);
    const plain = await audioPacketSize(page);
    Object.assign(link, { loss, burstMs });
    await watch(`loss-down-${name}`, page, goal);
    await until('audio packets also carry earlier ones', async () => (await audioPacketSize(page)) > 1.5 * plain);
    await audioCounts(page, 'inbound-rtp', 'nackCount');
  });

  test(`a publisher's audio and video are repaired at ${lossy}`, async (t) => {
    const stream = `up/${name}`;
    const link = { delayMs: DELAY_MS };
    const proxy = await viewerLink(fixture.node, link);
    t.after(proxy.stop);
    const settings = 'source=pattern&autostart=1&codec=H264&width=640&height=360&fps=30&bitrate=1000000';
    const publisher = await open(fixture.browser, `loss-up-${name}`, `${proxy.url}/publish/${stream}?${settings}`, {
      before: keepConnections,
    });
    t.after(() => publisher.context().close());
    await waitUntilLive(publisher);
    const page = await play(t, `loss-up-${name}`, fixture.node.url, stream);
    Object.assign(link, { loss, burstMs });
    await watch(`loss-up-${name}`, page, goal);
    await audioCounts(publisher, 'outbound-rtp', 'retransmittedPacketsSent');
  });
}
