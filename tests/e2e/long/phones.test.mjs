// The bidder's journey in WebKitGTK, and the viewers' pages beside Mux Player.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { test } from 'node:test';
import { open } from '../lib/browser.mjs';
import { DEVICES, KEYS, PAGES, SHAPES, screenshotPath, showsOf, streamOf, tokenFor } from '../lib/devices.mjs';
import { useFixture } from '../lib/fixture.mjs';
import { followSale } from '../lib/journey.mjs';
import { serve } from '../lib/services.mjs';
import { OUT } from '../lib/wait.mjs';
import { driveWebKit } from '../lib/webkit.mjs';

const MUX_SCRIPT = path.join(OUT, 'mux/node_modules/@mux/mux-player/dist/mux-player.js');
const UPRIGHT = { x: 0, y: 0, width: 500, height: 880 };
const fixture = useFixture('phones', { fullScale: true, env: KEYS });

/** It has no touch and hides no tab, so the taps are clicks, and its window is minimized. */
async function openInWebKit(t, url) {
  const send = await driveWebKit(t);
  const evaluate = (script) => send('POST', '/execute/sync', { script: `return (${script})()`, args: [] });
  await send('POST', '/window/rect', UPRIGHT);
  await send('POST', '/url', { url });
  return {
    evaluate,
    async tap(selector) {
      const [id] = Object.values(await send('POST', '/element', { using: 'css selector', value: selector }));
      await send('POST', `/element/${id}/click`, {});
    },
    turn: () => send('POST', '/window/rect', { width: 844, height: 430 }),
    async leaveTab() {
      await send('POST', '/window/minimize', {});
      return () => send('POST', '/window/rect', UPRIGHT);
    },
  };
}

test('a bidder in WebKitGTK never has to reload', (t) =>
  followSale(t, 'journey-webkit', (url) => openInWebKit(t, url)));

/** Saves Mux Player, with its controls shown, as a page would embed it. */
async function shootMux(site, shape, device) {
  const stream = streamOf(shape);
  const src = `${fixture.node.url}/hls/${stream}/index.m3u8?token=${tokenFor(stream)}`;
  const page = await open(fixture.browser, 'phones-mux', `${site.url}/?${encodeURIComponent(src)}`, DEVICES[device]);
  await page.waitForFunction(() => document.querySelector('mux-player').currentTime > 0);
  await page.waitForFunction(() => document.querySelector('mux-player').readyState > 2);
  if (DEVICES[device].hasTouch) await page.touchscreen.tap(90, 70);
  else await page.mouse.move(200, 200);
  await page.evaluate(() => document.querySelector('mux-player').mediaController.removeAttribute('userinactive'));
  await page.screenshot({ path: screenshotPath('mux', shape, device), animations: 'disabled' });
  await page.context().close();
}

/** Joins the screenshots of one device and shape, which the spec `devices` has made, and Mux Player's. */
async function makeSheet(shape, device) {
  const figures = ['mux', ...Object.keys(PAGES)].map((name) => {
    const image = fs.readFileSync(screenshotPath(name, shape, device)).toString('base64');
    return `<figure style="margin: 0"><figcaption>${name}</figcaption><img src="data:image/png;base64,${image}"></figure>`;
  });
  const { width } = DEVICES[device].viewport;
  const viewport = { width: (width + 16) * (width < 400 ? figures.length : 2) + 16, height: 100 };
  const page = await open(fixture.browser, 'phones-sheet', 'about:blank', { viewport });
  await page.setContent(
    `<body style="display: flex; flex-wrap: wrap; gap: 16px; background: #bbb">${figures.join('')}`,
  );
  await page.screenshot({ path: screenshotPath('sheet', shape, device), fullPage: true });
  await page.context().close();
}

test('the pages stand beside Mux Player', async (t) => {
  await showsOf(fixture);
  const site = await serve(({ url }) => {
    if (url === '/mux.js') return { type: 'text/javascript', body: fs.readFileSync(MUX_SCRIPT) };
    const src = decodeURIComponent(url.slice(2));
    const body = `<!doctype html><meta name="viewport" content="width=device-width"><script src="/mux.js"></script>
      <body style="margin: 0"><mux-player src="${src}" stream-type="live" autoplay muted disable-tracking style="max-height: 100vh"></mux-player>`;
    return { type: 'text/html; charset=utf-8', body };
  });
  t.after(site.stop);
  for (const shape of Object.keys(SHAPES)) {
    for (const device of Object.keys(DEVICES)) {
      await shootMux(site, shape, device);
      await makeSheet(shape, device);
      assert.ok(fs.existsSync(screenshotPath('sheet', shape, device)));
    }
  }
  console.log(`The sheets are ${screenshotPath('sheet', '*', '*')}`);
});
