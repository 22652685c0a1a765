// The built-in pages without a node: what they show, how they wait, and that the player reads its latency from the
// clock code of a peer connection in the same browser.
import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { launch, open, read, sampleLatency, waitForAudio, waitForFrames } from '../lib/browser.mjs';
import { loopInPage, servePages } from '../lib/pages.mjs';
import { checkScreen } from '../lib/screens.mjs';
import { percentile, report, until } from '../lib/wait.mjs';

const STREAMS = [
  {
    name: 'demo',
    state: 'live',
    since: '2026-01-01T00:00:00Z',
    viewers: 7,
    warnings: [],
    publisher: { protocol: 'demo' },
    tracks: [
      { name: 'video', kind: 'video', codec: 'h264', resolution: { width: 640, height: 360 }, bitrate: 900_000 },
    ],
  },
  {
    name: 'auction/lot-7',
    state: 'waiting',
    since: '2026-01-01T00:00:00Z',
    viewers: 1,
    tracks: [],
    publisher: null,
    warnings: ['WebRTC cannot carry B-frames: encode without them.'],
  },
];
const nodeOf = (id, name, region, parent, second, place, children, reason) => ({
  id,
  name,
  region,
  parent,
  second,
  place,
  children,
  reason,
  role: 'relay',
  state: id === 6 ? 'draining' : 'up',
  depth: 0,
  coming:
    {
      1: { parent: null, bytes: 1000, delay_ms: 3.1 },
      3: { parent: 1, bytes: 1000, delay_ms: 40.2 },
      4: { parent: 3, bytes: 1000, delay_ms: 42.1 },
      5: { parent: 2, bytes: 1000, delay_ms: null },
    }[id] ?? null,
});
const TREE = {
  stream: 'demo',
  this: 3,
  owner: 1,
  epoch: 4,
  gateways: 2,
  max_children: 32,
  depth: 2,
  nodes: [
    nodeOf(1, 'origin-1', 'eu-west', null, null, 'owner', 2, 'owns it'),
    nodeOf(3, 'relay-1', 'us-east', 1, 2, 'gateway', 10, 'gateway 1 of its region'),
    ...[4, 5, 6, 7, 8, 9, 10, 11, 12, 13].map((id) =>
      nodeOf(id, `relay-${id - 2}`, 'us-east', 3, 1, 'member', 0, 'from a gateway of its region'),
    ),
    nodeOf(2, 'origin-2', 'eu-west', 1, null, 'near', 0, "in the owner's region"),
  ],
};
/** A full hour, with an outage in its middle and a publisher's problem in its last minute. */
const HISTORY = {
  step_seconds: 10,
  points: Array.from({ length: 360 }, (_, step) => ({
    time: step * 10_000,
    viewers: 5 * step,
    watch_seconds: 60,
    publisher: { bitrate: 900_000, problems: step < 354 ? [] : ['packet-loss'] },
  })).toSpliced(150, 30),
  watch_seconds: 19_800,
  peak_viewers: 1795,
  countries: [],
  knows_countries: false,
  unreachable: [],
};
let browser;
let pages;

before(async () => {
  browser = await launch({ fullScale: true });
  pages = await servePages({
    '/api/v1/cluster': { this: 1, quorum: true, nodes: [{ id: 1, name: 'origin-1', state: 'up', connected: true }] },
    '/api/v1/cluster/streams': {
      streams: STREAMS.map((stream) => ({ ...stream, node: 'origin-1', problems: stream.warnings })),
      unreachable: [],
    },
    '/api/v1/cluster/streams/demo': { ...STREAMS[0], node: 'origin-1' },
    '/api/v1/cluster/sources': { sources: [], unreachable: [] },
    '/api/v1/streams/demo/-/history': HISTORY,
    '/api/v1/cluster/tree/demo': TREE,
    '/api/v1/node': {
      role: 'origin',
      version: '0.1.0',
      listeners: { srt: '127.0.0.1:7001', rtmp: '[::]:1935', webrtc: [] },
    },
  });
});
after(async () => {
  await browser?.close();
  pages?.stop();
});

test('the console lists live streams and links to them', async () => {
  const page = await open(browser, 'overview', pages.url);
  await page.getByText('1 live').waitFor();
  const names = await page.locator('.stream .name').allTextContents();
  assert.deepEqual(names, ['auction/lot-7', 'demo']);
  await page.getByText('WebRTC cannot carry B-frames').waitFor();
  await page.getByText('7 viewers').waitFor();
  await page.getByText('Headwater 0.1.0').waitFor();
  await page.getByRole('link', { name: 'New stream' }).click();
  await page.getByLabel('Stream name').fill('not valid!');
  await page.keyboard.press('Enter');
  await page.getByText('Letters, digits').waitFor();
  await page.getByLabel('Stream name').fill('auction/lot-9');
  await page.keyboard.press('Enter');
  const address = (name) => page.getByRole('textbox', { name }).inputValue();
  assert.equal(await address('SRT server'), 'srt://127.0.0.1:7001?streamid=publish:auction/lot-9');
  assert.equal(await address('RTMP server'), 'rtmp://127.0.0.1:1935/auction');
  assert.equal(await page.getByText('WHIP').count(), 0, 'a listener that is off is not offered');
  await page.getByRole('link', { name: 'Streams', exact: true }).click();
  await page.locator('.stream a', { hasText: 'demo' }).click();
  assert.equal(await page.locator('.tag').last().textContent(), 'H.264 640×360 900 kb/s');
  await page.getByRole('link', { name: 'Play' }).click();
  await page.waitForURL('**/play/demo');
  assert.deepEqual(page.failures, []);
  await page.context().close();
});

test('charts leave a gap for an outage, and mark the publisher’s problems', async () => {
  const page = await open(browser, 'charts', `${pages.url}/#/streams/demo`);
  const chart = (name) => page.getByRole('img', { name });
  await chart('Watch time, summed: last 330 min').waitFor();
  assert.equal(await chart('Viewers: last 1,795').locator('.line').count(), 2);
  assert.equal(await chart('Publisher’s bitrate').locator('.problem').count(), 6);
  assert.deepEqual(await page.locator('.axis.y').first().locator('span').allTextContents(), ['2,000', '1,000', '0']);
  await checkScreen(page, 'charts');
  await page.context().close();
});

test("a stream's tree shows its owner, gateways and other nodes, also on a phone", async () => {
  for (const viewport of [
    { width: 1200, height: 900 },
    { width: 360, height: 740 },
  ]) {
    const page = await open(browser, `tree-${viewport.width}`, pages.url, { viewport });
    await page.getByRole('link', { name: 'demo' }).click();
    await page.getByText('13 nodes, 2 hops at most.').waitFor();
    const diagram = page.locator('#tree-drawing svg');
    const names = await diagram.locator('text').allTextContents();
    assert.equal(names.length, 10, `long lists are collapsed: ${names}`);
    assert.match(names[0], /origin-1.*eu-west/);
    assert.match(
      names.find((name) => name.includes('relay-4')),
      /draining/,
    );
    assert.equal(names[8], 'and 4 more');
    assert.match(names[0], /(?<!\d)3 ms behind the camera/);
    assert.match(names[1], /37 ms on this hop · 40 ms behind the camera/);
    assert.match(names[2], /2 ms on this hop · 42 ms behind the camera/);
    assert.match(names[3], /now from origin-2/);
    assert.equal(await diagram.locator('.owner').count(), 1);
    assert.equal(await diagram.locator('.gateway title').textContent(), 'gateway 1 of its region; fallback: origin-2');
    const wide = await page.evaluate(() => document.documentElement.scrollWidth - window.innerWidth);
    assert.ok(wide <= 0, `the page is ${wide} pixels too wide`);
    await page.goBack();
    await diagram.waitFor({ state: 'detached' });
    assert.deepEqual(page.failures, []);
    await page.context().close();
  }
});

test('the console shows why the node refuses it, also on a phone', async () => {
  const closed = await servePages();
  try {
    const phone = { viewport: { width: 390, height: 800 } };
    const page = await open(browser, 'closed', closed.url, phone);
    await page.getByText('Refused').waitFor();
    await page.getByRole('alert').getByText('Nothing is published').waitFor();
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= window.innerWidth));
    await page.context().close();
  } finally {
    closed.stop();
  }
});

test('a player waits for a stream that is not live, and says so', async () => {
  const page = await open(browser, 'waiting', `${pages.url}/play/missing?compare=1`);
  for (const which of ['whep', 'hls']) {
    await until(`${which} waits`, async () => (await read(page, which)).phase === 'waiting');
  }
  assert.equal(await page.getByText('Waiting for the stream to start').count(), 2);
  assert.deepEqual(page.failures, []);
  await page.context().close();
});

test('the publisher page reads its settings from the URL and shows a refusal', async () => {
  const address =
    `${pages.url}/publish/x?source=pattern&codec=VP9&width=320&height=180&fps=25` + '&bitrate=300000&autostart=1';
  const page = await open(browser, 'refused', address);
  await page.getByText('The stream is not live').or(page.getByText('Stream not found')).first().waitFor();
  assert.equal(await page.locator('#codec').inputValue(), 'VP9');
  assert.equal(await page.locator('#size').inputValue(), '320x180');
  assert.equal(await page.locator('#fps').inputValue(), '25');
  const size = await until('the preview has a frame', () =>
    page.evaluate(() => {
      const { videoWidth: w, videoHeight: h } = document.querySelector('headwater-publisher').video;
      return w && [w, h];
    }),
  );
  assert.deepEqual(size, [320, 180]);
  await page.getByRole('button', { name: 'Stop' }).click();
  await page.getByText('Off air').waitFor();
  assert.deepEqual(page.failures, []);
  await page.context().close();
});

for (const codec of ['H264', 'VP8', 'VP9', 'AV1']) {
  test(`the latency of ${codec} is read from the clock code of a loop in the browser`, async () => {
    const page = await open(browser, `loop-${codec}`, `${pages.url}/play/loop?hls=0&log=1&codec=${codec}`, {
      before: loopInPage,
    });
    const { stats } = await waitForFrames(page, 'whep', { frames: 60 });
    assert.equal(stats.width, 640, 'the video keeps its size');
    assert.equal(stats.codec, codec);
    await waitForAudio(page, 'whep');
    const found = await sampleLatency(page, 'whep', 2000, 60);
    const p50 = percentile(found, 0.5);
    assert.ok(p50 >= 0 && p50 < 5000, `the latency is ${p50} ms`);
    report(`loop-${codec}`, { codec, samples: found.length, p50, p95: percentile(found, 0.95) });
    await page.keyboard.press('k');
    const methods = await page.evaluate(() => window.loopMethods);
    assert.equal(methods.at(-1), 'DELETE', 'stopping ends the session on the node');
    assert.deepEqual(page.failures, []);
    await page.context().close();
  });
}

test('when the browser blocks autoplay, the player waits for a click', async () => {
  const page = await open(browser, 'refused', `${pages.url}/play/loop?hls=0&whep=0&muted=0`, { before: loopInPage });
  await page.evaluate(() => {
    const { play } = HTMLMediaElement.prototype;
    HTMLMediaElement.prototype.play = function refuse() {
      if (navigator.userActivation.isActive && window.asked) return play.call(this);
      return Promise.reject(new DOMException('ask first', 'NotAllowedError'));
    };
  });
  await page.getByRole('button', { name: 'Start playing' }).click();
  const ask = page.getByRole('button', { name: 'Start playing' });
  await page.getByText('blocks autoplay').waitFor();
  assert.equal((await read(page, 'whep')).code, 'autoplay-blocked');
  await page.evaluate(() => {
    window.asked = true;
  });
  await ask.click();
  await waitForFrames(page, 'whep', { frames: 10 });
  await ask.waitFor({ state: 'hidden' });
  // A media key can pause it too.
  await page.evaluate(() => window.playerOf('whep').video.pause());
  await page.getByText('Paused').waitFor();
  await ask.click();
  await waitForFrames(page, 'whep', { frames: 10 });
  await ask.waitFor({ state: 'hidden' });
  await page.context().close();
});

test('STUN and TURN servers are taken from the links of an answer', async () => {
  const page = await open(browser, 'links', `${pages.url}/play/loop?hls=0&whep=0`);
  const read = (link) =>
    page.evaluate(async (text) => {
      const { iceServersOf } = await import('/assets/sdk/session.js');
      return iceServersOf(text);
    }, link);
  assert.deepEqual(await read(null), []);
  const link =
    '<stun:s.example:3478>; rel="ice-server", </whep/a/-/1/events>; rel="urn:x"; events="active", ' +
    '<turn:t.example?transport=udp>; rel="ice-server"; username="u"; credential="c, d"; credential-type="password"';
  assert.deepEqual(await read(link), [
    { urls: 'stun:s.example:3478' },
    { urls: 'turn:t.example?transport=udp', username: 'u', credential: 'c, d' },
  ]);
  await page.context().close();
});
