// The player library in a customer's page: protocols and their fallback, capture times, renditions, and changes of
// the stream. `tests/library` has its errors and messages.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { deadLink } from '../lib/badlink.mjs';
import { read, sampleLatency, waitForAudio, waitForFrames } from '../lib/browser.mjs';
import { choose } from '../lib/controls.mjs';
import { publishAs, publishRtmp } from '../lib/encoders.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { eventOf, openSite } from '../lib/library.mjs';
import { viewerLink } from '../lib/longlink.mjs';
import { WEBRTC_PORTS } from '../lib/node.mjs';
import { servePlayers } from '../lib/players.mjs';
import { percentile, report, until } from '../lib/wait.mjs';

const FRAME_MS = 1000 / 30;
const fixture = useFixture('library', {
  command: 'demo',
  env: {
    HEADWATER_DEMO__WIDTH: '640',
    HEADWATER_DEMO__HEIGHT: '360',
    HEADWATER_DEMO__BITRATE: '1Mbps',
    HEADWATER_INGEST__RECONNECT_WINDOW: '6s',
    HEADWATER_RENDITIONS: '[{streams="ladder/*",ladder=["180p@200k"]}]',
  },
});
before(async () => {
  fixture.players = await servePlayers();
});
after(() => fixture.players?.stop());

/** Opens a page that is closed with the test. */
async function site(t, name, attributes, options) {
  const page = await openSite(fixture, name, { src: `${fixture.node.url}/demo`, ...attributes }, options);
  t.after(() => page.context().close());
  return page;
}

async function link(t, settings, options) {
  const made = await viewerLink(fixture.node, settings, options);
  t.after(() => made.stop());
  return made;
}

test('older pages can still load hls.js from the node', async () => {
  const response = await fetch(`${fixture.node.url}/assets/vendor/hls.js`);
  assert.match(response.headers.get('content-type'), /^text\/javascript/);
  assert.match(await response.text(), /lowLatencyMode/);
});

const protocolOf = async (page) => (await waitForFrames(page, 'whep')).stats.protocol;

for (const [protocol, attributes] of [
  ['webrtc', {}],
  ['http', { protocol: 'http' }],
]) {
  test(`two lines of HTML play by ${protocol}, and know each frame's capture time`, async (t) => {
    const page = await site(t, protocol, attributes);
    assert.equal(await protocolOf(page), protocol);
    await waitForAudio(page, 'whep');
    await sampleLatency(page, 'whep', 3000, 60);
    const { frames, log } = await page.evaluate(() => ({ frames: window.seen.frames, log: window.seen.clock.log }));
    const errors = log.slice(-60).map(([at, latency]) => {
      const [, mediaTime] = frames.findLast(([shownAt]) => shownAt <= at);
      return mediaTime - (at - latency);
    });
    report(`library-${protocol}`, { mediaTimeErrorMs: percentile(errors, 0.5), ...(await read(page, 'whep')).stats });
    // A busy browser reads the clock code one frame late.
    assert.ok(Math.round(Math.abs(percentile(errors, 0.5)) / FRAME_MS) <= 1, `mediaTime is off by ${errors}`);
    const exact = errors.filter((error) => Math.abs(error) < 3);
    assert.ok(exact.length > 0, `mediaTime is off in every reading: ${errors}`);
    await eventOf(page, 'latency');
    await eventOf(page, 'quality', { reason: 'highest' });

    await page.evaluate(() => {
      const now = performance.now.bind(performance);
      performance.now = () => now() + 60_000;
    });
    const { cmcd } = await eventOf(page, 'report');
    assert.match(cmcd, /cid="demo",.*e=t,.*sid="[0-9a-f]{32}"/);
    await page.evaluate(() => document.querySelector('headwater-player').remove());
    await until('the session has ended', async () => (await fixture.node.api('/api/v1/streams/demo')).viewers === 0);
    assert.deepEqual(page.failures, []);
  });
}

test('it falls back to HTTP if WebRTC is blocked or a CDN lacks it, and to native HLS without Media Source', async (t) => {
  const { webrtc } = fixture.node.ports;
  const firewall = deadLink(`meta l4proto { tcp, udp } th dport ${webrtc}-${webrtc + WEBRTC_PORTS - 1}`);
  try {
    assert.equal(await protocolOf(await site(t, 'blocked', {})), 'http');
  } finally {
    firewall.restore();
  }
  const cdn = await link(t, { delayMs: 10 }, { only: /^\/hls\// });
  assert.equal(await protocolOf(await site(t, 'cdn', { src: `${cdn.url}/demo` })), 'http');
  const native = await site(t, 'native', {}, { before: 'window.MediaSource = window.RTCPeerConnection = undefined' });
  await until(
    'it plays natively',
    async () => {
      const { phase, presented, stats } = await read(native, 'whep');
      return phase === 'playing' && presented > 30 && stats.protocol === 'native';
    },
    40_000,
  );
});

test('by HTTP it follows the throughput and the quality menu over a ladder', async (t) => {
  const encoder = fixture.keep(publishRtmp('library-ladder', fixture.node, 'ladder/cam'));
  t.after(() => encoder.stop());
  await fixture.node.live('ladder/cam');
  const settings = { delayMs: 10 };
  const page = await site(t, 'ladder', { src: `${(await link(t, settings)).url}/ladder/cam`, protocol: 'http' });
  const shows = async (height) => {
    await until(`${height}p plays`, async () => (await read(page, 'hls')).stats.height === height, 60_000);
    return (await waitForFrames(page, 'hls')).stalls;
  };
  const stalls = { start: await shows(360) };
  await choose(page, 'Quality', '180p');
  stalls.chosen = await shows(180);
  await choose(page, 'Quality', 'Auto');
  stalls.auto = await shows(360);
  settings.kbps = 600;
  stalls.narrow = await shows(180);
  await eventOf(page, 'quality', { height: 180, reason: 'connection' });
  settings.kbps = 0;
  stalls.wide = await shows(360);
  report('library-ladder', stalls);
  assert.equal((await read(page, 'hls')).reconnects, 0);
});

/** Runs in the page: the source's media arrives, but no response with it ever ends. */
function holdSource() {
  const { fetch } = window;
  window.fetch = async (url, options) => {
    const response = await fetch(url, options);
    if (!response.ok || !/\/video\/[\d.]+m4s/.test(url)) return response;
    const { signal } = options;
    const flush = () =>
      new Promise((_, reject) => {
        signal.throwIfAborted();
        signal.addEventListener('abort', () => reject(signal.reason));
      });
    return new Response(response.body.pipeThrough(new TransformStream({ flush })), response);
  };
}

test('by HTTP on a narrow link, it does not wait for a source that the link cannot carry', async (t) => {
  const encoder = fixture.keep(publishRtmp('library-narrow', fixture.node, 'ladder/narrow'));
  t.after(() => encoder.stop());
  await fixture.node.live('ladder/narrow');
  const { url } = await link(t, { delayMs: 10, kbps: 500 });
  // With this latency it starts with a whole segment, which is enough to measure the link.
  const attributes = { src: `${url}/ladder/narrow`, protocol: 'http', 'target-latency': '2500ms' };
  const page = await site(t, 'narrow', attributes, { before: `(${holdSource})()` });
  await eventOf(page, 'quality', { height: 180, reason: 'connection' });
  await waitForFrames(page, 'hls');
  assert.equal((await read(page, 'hls')).reconnects, 0);
});

test('it waits for a stream, follows another size and codec, and tells of its end', async (t) => {
  const src = `${fixture.node.url}/rtmp/changing`;
  const pages = [await site(t, 'changes-webrtc', { src }), await site(t, 'changes-http', { src, protocol: 'http' })];
  const all = (check) => Promise.all(pages.map(check));
  await all((page) => eventOf(page, 'error', { code: 'not-live' }));
  const h264 = '-c:v libx264 -preset ultrafast -tune zerolatency -g 30';
  const av1 = '-c:v libsvtav1 -preset 12 -g 30 -svtav1-params lp=1:pred-struct=1';
  for (const [codec, size, name] of [
    [h264, '320x180', /264|avc/],
    [h264, '256x144', /264|avc/],
    [av1, '320x180', /av0?1/i],
  ]) {
    const encoder = fixture.keep(publishAs('library-changing', fixture.node, 'rtmp/changing', codec, { size }));
    await all(async (page) => {
      await until(
        `${size} plays`,
        async () => {
          const { stats } = await waitForFrames(page, 'whep', { frames: 15 });
          return `${stats.width}x${stats.height}` === size && name.test(stats.codec);
        },
        40_000,
      );
    });
    await encoder.stop();
  }
  await all((page) => eventOf(page, 'error', { code: 'stream-ended', fatal: false }));
  await all((page) => page.getByText('The stream has ended').waitFor());
  assert.deepEqual(
    pages.flatMap((page) => page.failures),
    [],
  );
});
