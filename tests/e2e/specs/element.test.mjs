// The elements in other people's pages: any layout, a finger, full screen, a Content-Security-Policy and a path prefix.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import fs from 'node:fs';
import http from 'node:http';
import { test } from 'node:test';
import { open } from '../lib/browser.mjs';
import { customerHtml, openCustomer, untilElement } from '../lib/customer.mjs';
import { DEVICES, SHAPES, showControls, streamOf, waitForVideo } from '../lib/devices.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { scratchFolder, serve } from '../lib/services.mjs';
import { until } from '../lib/wait.mjs';

const fixture = useFixture('element', {
  fullScale: true,
  env: { HEADWATER_RECORD: `[{streams="live/wide",to="${scratchFolder()}"}]` },
});
const RATIOS = { wide: 16 / 9, upright: 9 / 16 };
const WINDOW = { width: 1280, height: 800 };

/** Resolves with the address of the stream of that shape, once it is live. */
async function srcOf(shape) {
  const { node, keep } = fixture;
  fixture[shape] ??= keep(publishRtmp(`element-${shape}`, node, streamOf(shape), { size: SHAPES[shape], rate: 15 }));
  await node.live(streamOf(shape));
  return `${node.url}/${streamOf(shape)}`;
}

/** Opens a customer's page with one player, and waits for its video. */
async function openPlayer(t, name, { shape = 'wide', inside = '', around = (html) => html, ...options } = {}) {
  const player = `<headwater-player id="player" src="${await srcOf(shape)}" dvr="0" autoplay muted>${inside}</headwater-player>`;
  const page = await openCustomer(t, fixture, name, around(player), options);
  await waitForVideo(page);
  return page;
}

const sizeOf = (page, id) => page.locator(`#${id}`).evaluate((one) => [one.offsetWidth, one.offsetHeight]);
const untilFaded = (page, opacity = '0') =>
  page.waitForFunction(
    (wanted) => getComputedStyle(window.player.shadowRoot.querySelector('[part~=controls]')).opacity === wanted,
    opacity,
  );

/** Each has 400 pixels for the element, which goes into `.place`. */
const PARENTS = {
  block: '<div class="place" style="width: 400px"></div>',
  flex: '<div class="place" style="width: 400px; display: flex"></div>',
  'centred row': '<div class="place" style="width: 400px; display: flex; justify-content: center"></div>',
  'centred column':
    '<div class="place" style="width: 400px; display: flex; flex-direction: column; align-items: center"></div>',
  grid: '<div class="place" style="width: 600px; display: grid; grid-template-columns: 1fr 200px"></div>',
  'centred grid': '<div class="place" style="width: 400px; display: grid; place-items: center"></div>',
  table:
    '<div style="width: 400px"><table style="border-spacing: 0"><tr><td class="place" style="padding: 0"></td></tr></table></div>',
  dialog: '<dialog open class="place" style="max-width: 400px; padding: 0; border: 0"></dialog>',
  float: '<div style="width: 400px; display: flow-root"><div class="place" style="float: left"></div></div>',
};

/** Each is 400 by 300 pixels. */
const LOW_PARENTS = {
  'block with a ratio': '<div class="place" style="width: 400px; aspect-ratio: 4 / 3"></div>',
  'low grid': '<div class="place" style="display: grid; grid-template: 300px / 400px; align-items: center"></div>',
  'low row': '<div class="place" style="width: 400px; height: 300px; display: flex; align-items: center"></div>',
  'low block': '<div class="place" style="width: 400px; height: 300px"></div>',
};

/** Runs in the page: has the publisher send a canvas of this size. */
function publishCanvas([width, height]) {
  const canvas = Object.assign(document.createElement('canvas'), { width, height });
  setInterval(() => canvas.getContext('2d').fillRect(0, 0, 9, 9), 100);
  window.publisher.stream = canvas.captureStream();
  return window.publisher.start();
}

/** Runs in the page: moves an element into each parent in turn, and measures it and its video. */
function measureInParents([id, parents]) {
  const element = document.getElementById(id);
  return Object.entries(parents).map(([parent, html]) => {
    const box = Object.assign(document.createElement('div'), { innerHTML: html });
    document.body.append(box);
    box.querySelector('.place').append(element);
    const { offsetWidth: width, offsetHeight: height, video } = element;
    return { parent, width, height, videoHeight: video.offsetHeight };
  });
}

async function assertWithinLowParents(page) {
  for (const id of ['player', 'publisher']) {
    for (const { parent, width, height, videoHeight } of await page.evaluate(measureInParents, [id, LOW_PARENTS])) {
      assert.deepEqual([width, height], [400, 300], `the ${id} in a ${parent}`);
      assert.ok(id === 'player' ? videoHeight === 300 : videoHeight < 260, `the ${id}’s video in a ${parent}`);
    }
  }
  await page.evaluate(() => (window.publisher.style.display = 'block'));
  const box = await page.locator('#publisher').boundingBox();
  const button = await page.locator('#publisher .air').boundingBox();
  assert.ok(button.y + button.height <= box.y + box.height, 'a page’s own `display` hides no controls');
  for (const style of ['width: 400px; height: 400px', 'width: 400px; aspect-ratio: 1']) {
    await page.evaluate((text) => window.player.setAttribute('style', text), style);
    await until(`${style} holds in a lower parent`, async () => (await sizeOf(page, 'player'))[1] === 400);
    await page.evaluate(() => window.player.removeAttribute('style'));
    await until('it fits in again', async () => (await sizeOf(page, 'player'))[1] === 300);
  }
}

for (const [shape, ratio] of Object.entries(RATIOS)) {
  test(`both elements fill any parent, and take the shape of ${shape} video`, async (t) => {
    const publisher = `<headwater-publisher id="publisher" src="${fixture.node.url}/studio-${shape}"></headwater-publisher>`;
    const viewport = { width: 1280, height: 1000 };
    const page = await openPlayer(t, `parents-${shape}`, { shape, around: (html) => html + publisher, viewport });
    await page.evaluate(publishCanvas, SHAPES[shape].split('x').map(Number));
    await page.waitForFunction(() => window.publisher.video.videoWidth > 0);
    for (const id of ['player', 'publisher']) {
      for (const { parent, width, height, videoHeight } of await page.evaluate(measureInParents, [id, PARENTS])) {
        assert.deepEqual([width, videoHeight], [400, Math.round(400 / ratio)], `the ${id} in a ${parent}`);
        assert.ok(id === 'player' ? height === videoHeight : height > videoHeight, `the ${id} in a ${parent}`);
      }
    }
    if (shape === 'upright') await assertWithinLowParents(page);
  });
}

test('a page’s own size holds, and a width alone gives the video’s height, up to the window’s', async (t) => {
  const page = await openPlayer(t, 'sizes', { shape: 'upright', inside: 'Your browser is too old.', viewport: WINDOW });
  for (const [style, wanted] of [
    ['width: 640px; height: 360px', [640, 360]],
    ['width: 640px; height: 1000px', [640, 1000]],
    ['width: 640px; aspect-ratio: 16 / 9', [640, 360]],
    ['width: 600px; aspect-ratio: 1 / 2', [600, 1200]],
    ['width: 640px; max-height: 300px', [640, 300]],
    ['width: 360px', [360, 640]],
    ['width: 640px', [640, WINDOW.height]],
    ['width: 90px', [90, 160]],
    ['margin: 0 100px', [600, WINDOW.height]],
  ]) {
    await page.evaluate((text) => window.player.setAttribute('style', text), style);
    assert.deepEqual(await sizeOf(page, 'player'), wanted, style);
  }
  assert.equal(await page.evaluate(() => window.player.firstChild.assignedSlot), null, 'only an overlay is shown');
  await page.evaluate(() => window.player.pause());
  assert.deepEqual(await sizeOf(page, 'player'), [600, WINDOW.height], 'it keeps its shape without a source');
});

test('a page’s colours and parts apply', async (t) => {
  const style = `<style>
    headwater-player { --headwater-accent: rgb(1, 1, 1); --headwater-live: rgb(2, 2, 2); --headwater-background: rgb(3, 3, 3); font-family: serif }
    ::part(video) { object-fit: cover } ::part(controls) { background: rgb(4, 4, 4) }
  </style>`;
  const page = await openPlayer(t, 'styles', { around: (html) => style + html });
  const found = await page.evaluate(() => {
    const styleOf = (selector, pseudo) => getComputedStyle(window.player.shadowRoot.querySelector(selector), pseudo);
    return [
      styleOf('.volume').accentColor,
      styleOf('.badge', '::before').backgroundColor,
      getComputedStyle(window.player).backgroundColor,
      styleOf('.bar').backgroundColor,
      styleOf('.mute').fontFamily,
      styleOf('video').objectFit,
    ];
  });
  assert.deepEqual(found, [...[1, 2, 3, 4].map((n) => `rgb(${n}, ${n}, ${n})`), 'serif', 'cover']);
});

test('a player that waits for a click has the shape of its thumbnail', async (t) => {
  const html = `<headwater-player id="player" src="${await srcOf('upright')}" style="width: 180px"></headwater-player>`;
  const page = await openCustomer(t, fixture, 'thumbnail', html);
  await until('it is upright', async () => Math.abs((await sizeOf(page, 'player'))[1] - 320) < 4);
});

test('the first tap only shows the controls, and the page’s own button needs none', async (t) => {
  const inside = '<button slot="overlay" style="margin: 50px 0 0" onclick="this.textContent = \'Bid\'">Offer</button>';
  const page = await openPlayer(t, 'taps', { inside, ...DEVICES.phone });
  const stateOf = () => page.evaluate(() => [window.player.state, window.player.muted, document.fullscreenElement]);
  const tapAt = async (name) => {
    const { x, y, width, height } = await page.getByRole('button', { name, exact: true }).boundingBox();
    await page.touchscreen.tap(x + width / 2, y + height / 2);
  };
  for (const name of ['Pause', 'Unmute', 'Full screen']) {
    await untilFaded(page);
    assert.ok(await page.getByText('Live', { exact: true }).isVisible());
    await tapAt(name);
    await untilFaded(page, '1');
    assert.deepEqual(await stateOf(), ['playing', true, null], name);
  }
  await untilFaded(page);
  await tapAt('Offer');
  await page.getByRole('button', { name: 'Bid' }).waitFor();
  await tapAt('Pause');
  await tapAt('Pause');
  await untilElement(page, 'player', 'the second tap pauses', ({ state }) => state === 'paused');
  await page.getByRole('button', { name: 'Start playing' }).tap();
  await waitForVideo(page);
});

test('a small player’s pause button and an overlay above the controls keep clear of the time bar', async (t) => {
  const style = 'position: absolute; right: 1em; bottom: var(--headwater-controls-height)';
  const inside = `<button slot="overlay" style="${style}">Bid</button>`;
  const page = await openPlayer(t, 'small', { inside, ...DEVICES.small });
  await page.evaluate(() => window.player.removeAttribute('dvr'));
  const time = page.getByRole('slider', { name: 'Time' });
  await time.waitFor();
  const bid = await page.getByRole('button', { name: 'Bid' }).boundingBox();
  assert.ok(bid.y + bid.height <= (await time.boundingBox()).y);
  await page.evaluate(() => (window.player.style.width = '200px'));
  await showControls(page);
  await page.getByRole('button', { name: 'Pause' }).tap();
  await untilElement(page, 'player', 'it pauses', ({ state }) => state === 'paused');
});

/** Runs in the page: lists in `window.asked` what is asked of the screen. */
function watchScreen() {
  window.asked = [];
  screen.orientation.lock = async (orientation) => window.asked.push(orientation);
  navigator.wakeLock.request = async () => {
    window.asked.push('awake');
    return Object.assign(new EventTarget(), { release: () => window.asked.push('asleep') });
  };
}

const OVERLAY = '<input slot="overlay" aria-label="Message" style="position: absolute; top: 50%; left: 0">';

test('the screen stays on and turns to the video, and an overlay is there in full screen', async (t) => {
  const page = await openPlayer(t, 'screen', { inside: OVERLAY, before: watchScreen });
  await page.getByRole('button', { name: 'Full screen' }).click();
  await page.getByRole('button', { name: 'Leave full screen' }).waitFor();
  await page.getByLabel('Message').click();
  await page.keyboard.type('kfm ');
  assert.equal(await page.getByLabel('Message').inputValue(), 'kfm ', 'the player’s keys leave it alone');
  await page.evaluate(() => window.player.pause());
  assert.deepEqual(await page.evaluate(() => [...new Set(window.asked)]), ['awake', 'landscape', 'asleep']);
});

/** Runs in the page: takes away what an iPhone with iOS 16.0 lacks. */
function beOldIphone() {
  delete Document.prototype.fullscreenEnabled;
  delete ShadowRoot.prototype.adoptedStyleSheets;
  window.CSSStyleSheet = undefined;
  delete AbortSignal.any;
  delete RTCRtpReceiver.prototype.jitterBufferTarget;
}

test('without full screen the player fills the window, out of any ancestor, and gives it back', async (t) => {
  const around = (html) => `<div style="transform: scale(1); overflow: hidden; width: 300px">${html}</div>`;
  const page = await openPlayer(t, 'iphone', { inside: OVERLAY, around, before: beOldIphone, ...DEVICES.phone });
  const inPage = await sizeOf(page, 'player');
  await untilFaded(page);
  await page.locator('#player').tap({ position: { x: 250, y: 60 } });
  await page.getByRole('button', { name: 'Full screen' }).tap();
  assert.deepEqual(await page.locator('#player').boundingBox(), { x: 0, y: 0, ...DEVICES.phone.viewport });
  assert.equal(await page.locator('.faded').count(), 0, 'the controls stay');
  assert.ok(await page.getByLabel('Message').isVisible());

  const devTools = await page.context().newCDPSession(page);
  await devTools.send('Emulation.setSafeAreaInsetsOverride', { insets: { top: 47, bottom: 34 } });
  const leave = page.getByRole('button', { name: 'Leave full screen' });
  const { y, height } = await leave.boundingBox();
  assert.ok(y + height <= DEVICES.phone.viewport.height - 34, 'the bar keeps clear of the home indicator');
  await leave.press('Enter');
  assert.deepEqual(await sizeOf(page, 'player'), inPage);
  assert.deepEqual(page.failures, []);
});

test('the player fills the window if full screen is refused, until Escape', async (t) => {
  const page = await openPlayer(t, 'refused', { viewport: WINDOW });
  const inPage = await sizeOf(page, 'player');
  await page.evaluate(() => {
    window.player.requestFullscreen = () => Promise.reject(new TypeError('not granted'));
  });
  await page.getByRole('button', { name: 'Full screen' }).press('Enter');
  await page.getByRole('button', { name: 'Leave full screen' }).waitFor();
  assert.deepEqual(await sizeOf(page, 'player'), [WINDOW.width, WINDOW.height]);
  await page.keyboard.press('Escape');
  assert.deepEqual(await sizeOf(page, 'player'), inPage);
  assert.deepEqual(page.failures, []);
});

test('an iframe without the permission has no button for full screen', async (t) => {
  await srcOf('wide');
  const frames = ['fullscreen', ''].map(
    (allow) => `<iframe src="${fixture.node.url}/embed/live/wide?muted=1" allow="${allow}" width="400"></iframe>`,
  );
  const page = await openCustomer(t, fixture, 'iframes', frames.join(''));
  for (const [at, count] of [1, 0].entries()) {
    const frame = page.frameLocator('iframe').nth(at);
    await frame.getByText('Live', { exact: true }).waitFor();
    assert.equal(await frame.getByRole('button', { name: 'Full screen' }).count(), count);
  }
});

/** Opens a page with a policy. It has a player by HTTP, a room and a publisher, whose errors go to `window.reasons`. */
async function openWithPolicy(t, name, policy) {
  const src = await srcOf('wide');
  const script = `import { Room } from '${fixture.node.url}/sdk/headwater.js';
    import '${fixture.node.url}/sdk/publisher.js';
    window.room = new Room({ src: '${src}' });
    window.reasons = {};
    const note = (of) => ({ detail }) => detail.code === 'blocked-by-policy' && (reasons[of] = detail.reason);
    for (const of of ['room', 'player', 'publisher']) window[of].addEventListener('error', note(of));
    publisher.start();`;
  const html = `<!doctype html><meta http-equiv="Content-Security-Policy" content="${policy}">
    <script type="module" src="/page.js"></script>
    <headwater-player id="player" src="${src}" protocol="http" autoplay muted></headwater-player>
    <headwater-publisher id="publisher" src="${src}-${name}" resolution="160x90"></headwater-publisher>`;
  const site = await serve(({ url }) =>
    url === '/page.js' ? { type: 'text/javascript', body: script } : { type: 'text/html', body: html },
  );
  t.after(site.stop);
  const page = await open(fixture.browser, `element-${name}`, site.url);
  t.after(() => page.context().close());
  return page;
}

function policyOfManual() {
  const manual = fs.readFileSync(new URL('../../../docs/embed-player.md', import.meta.url), 'utf8');
  const [, policy] = /^Content-Security-Policy: ([^`]+)/m.exec(manual);
  return policy.replaceAll('s://live.example.org', `://${new URL(fixture.node.url).host}`).replaceAll('\n', ' ');
}

test('the manual’s policy lets the player, the room and the publisher work', async (t) => {
  const page = await openWithPolicy(t, 'allowed', `${policyOfManual()}; require-trusted-types-for 'script'`);
  await waitForVideo(page);
  await page.waitForFunction(() => window.room.state === 'open' && window.publisher.state === 'live');
  assert.deepEqual(await page.evaluate(() => [window.reasons, window.player.stats.protocol]), [{}, 'http']);
});

test('a policy that forbids something is named', async (t) => {
  const { url } = fixture.node;
  const needs = (source, directive) => `the Content-Security-Policy needs ${source} in ${directive}`;
  const closed = await openWithPolicy(t, 'closed', `default-src 'self'; script-src 'self' ${url}`);
  await closed.locator('#player').getByText('Content-Security-Policy blocks').waitFor();
  await closed.locator('#publisher').getByText(needs(url, 'connect-src')).waitFor();
  await closed.waitForFunction(() => window.reasons.room?.endsWith('in connect-src'));

  const blobless = await openWithPolicy(t, 'blobless', `default-src 'self' ${url}; media-src 'none'`);
  await blobless.locator('#player').getByText('Content-Security-Policy blocks').waitFor();
  await blobless.waitForFunction(() => window.reasons.room);
  assert.deepEqual(await blobless.evaluate(() => window.reasons), {
    player: needs('blob:', 'media-src'),
    room: needs(url.replace('http', 'ws'), 'connect-src'),
  });
});

/** A proxy that serves the node below `/video`. `strays` lists the requests for other paths. */
async function serveBelowPrefix(t) {
  const strays = [];
  const passOn = (request) => {
    if (!request.url.startsWith('/video/')) strays.push(request.url);
    const { method, headers } = request;
    return http.request(fixture.node.url + request.url.slice('/video'.length), { method, headers });
  };
  const server = http.createServer((request, response) => {
    const passed = passOn(request).on('error', () => response.destroy());
    passed.on('response', (answer) => answer.pipe(response.writeHead(answer.statusCode, answer.headers)));
    request.pipe(passed);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${server.address().port}/video`, strays };
}

test('a node below a path prefix works with every form of `src`', async (t) => {
  await srcOf('wide');
  const proxy = await serveBelowPrefix(t);
  const recording = await until('it is recorded', async () => {
    const [first] = (await fixture.node.api('/api/v1/recordings?stream=live/wide')).recordings;
    return first;
  });
  const marked = ['-/live/wide', 'hls/live/wide/index.m3u8', `vod/live/wide/${recording.id}/index.m3u8`];
  for (const [scriptFrom, paths] of [
    [proxy, ['live/wide', ...marked]],
    [fixture.node, marked],
  ]) {
    const body = `<headwater-player id="player" autoplay muted></headwater-player>
      <headwater-publisher id="publisher" resolution="160x90"></headwater-publisher>`;
    const site = await serve(() => ({ type: 'text/html', body: customerHtml(scriptFrom, body) }));
    t.after(site.stop);
    const page = await open(fixture.browser, 'element-prefix', site.url);
    for (const path of paths) {
      for (const protocol of ['auto', 'http']) {
        await page.evaluate(
          (attributes) => Object.entries(attributes).forEach((one) => window.player.setAttribute(...one)),
          { src: `${proxy.url}/${path}`, protocol },
        );
        await waitForVideo(page);
      }
    }
    const name = `below-${paths.length}`;
    await page.evaluate(
      (src) => Object.assign(window.publisher, { src }).start(),
      `${proxy.url}/${scriptFrom === proxy ? '' : '-/'}${name}`,
    );
    await fixture.node.live(name);
    await page.context().close();
  }
  assert.deepEqual(proxy.strays, []);
});
