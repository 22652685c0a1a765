// A customer's page on another origin, with the library's elements, and what tests observe in it.
import { open } from './browser.mjs';
import { serve } from './services.mjs';
import { until } from './wait.mjs';

/** Runs in the page: lists the elements' events in `window.seen`, and the times of each player's frames. */
export function observe() {
  window.seen = { events: [], frames: {} };
  const { events, frames } = window.seen;
  for (const type of ['state', 'error', 'quality', 'language']) {
    const note = ({ detail, target }) => {
      if (detail) events.push({ type, of: target.id, ...detail, message: detail.message });
    };
    document.addEventListener(type, note, { capture: true });
  }
  window.addEventListener('load', () => {
    for (const { id, video } of document.querySelectorAll('headwater-player')) {
      frames[id] = [];
      const onFrame = () => {
        frames[id].push(performance.now());
        video.requestVideoFrameCallback(onFrame);
      };
      video.requestVideoFrameCallback(onFrame);
    }
  });
}

/** A whole page with `body`, and both of the library's files from `node`. */
export const customerHtml = (node, body) => `<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>A shop</title>
<link rel="icon" href="data:,">
<script>(${observe})()</script>
<script type="module" src="${node.url}/sdk/headwater.js"></script>
<script type="module" src="${node.url}/sdk/publisher.js"></script>
<main style="max-width: 50rem"><h1>A shop</h1>${body}</main></html>`;

/** Opens it until the test ends. The page's `getToken()` fetches what `token()` returns, or fails if that throws. */
export async function openCustomer(t, { browser, node }, name, body, { token, ...options } = {}) {
  const getToken = `<script>async function getToken() {
    const response = await fetch('/token');
    if (!response.ok) throw new Error('the shop is down');
    return response.text();
  }</script>`;
  const site = await serve(({ url }) => {
    if (url !== '/token') return { type: 'text/html', body: customerHtml(node, getToken + body) };
    try {
      return { body: token() };
    } catch {
      return { status: 503 };
    }
  });
  t.after(site.stop);
  const page = await open(browser, `customer-${name}`, site.url, options);
  t.after(() => page.context().close());
  return page;
}

/** Properties of the element with this id. */
export function propertiesOf(page, id, ...names) {
  return page.evaluate(
    ([wanted, keys]) => Object.fromEntries(keys.map((key) => [key, document.getElementById(wanted)[key]])),
    [id, names],
  );
}

/** Waits until `isWanted` holds for the properties of a player or a publisher, and returns them. */
export function untilElement(page, id, what, isWanted, timeoutMs = 30_000) {
  const names = ['state', 'stats', 'live', 'mediaTime', 'position', 'seekable', 'language', 'languages'];
  const probe = async () => {
    const now = await propertiesOf(page, id, ...names);
    if (isWanted(now)) return now;
    throw new Error(JSON.stringify([now, await page.evaluate(() => window.seen.events.slice(-3))]));
  };
  return until(`${id}: ${what}`, probe, timeoutMs);
}

/** Waits until a player has shown `count` more frames. */
export async function moreFrames(page, id, count = 10) {
  const shown = () => page.evaluate((of) => window.seen.frames[of].length, id);
  const before = await shown();
  const probe = async () => {
    if ((await shown()) >= before + count) return true;
    throw new Error(JSON.stringify(await propertiesOf(page, id, 'state', 'stats')));
  };
  await until(`${id} shows ${count} more frames`, probe, 30_000);
}

/** The longest time between a player's frames since the last call. */
export function takeLongestFreeze(page, id) {
  return page.evaluate((of) => {
    const times = window.seen.frames[of];
    const longest = Math.max(0, ...times.slice(1).map((at, index) => at - times[index]));
    times.splice(0, times.length - 1);
    return Math.round(longest);
  }, id);
}

/** The frequency that a player outputs now; 0 for silence. */
export function toneOfPlayer(page, id, listenMs = 400) {
  return page.evaluate(
    async ([of, milliseconds]) => {
      const { video } = document.getElementById(of);
      video.muted = false;
      const context = new AudioContext();
      const analyser = new AnalyserNode(context, { fftSize: 4096 });
      const tracks = (video.srcObject ?? video.captureStream()).getAudioTracks();
      context.createMediaStreamSource(new MediaStream(tracks)).connect(analyser);
      const levels = new Float32Array(analyser.frequencyBinCount);
      let loudest = { level: -80, bin: 0 };
      for (const end = performance.now() + milliseconds; performance.now() < end;) {
        await new Promise((resolve) => setTimeout(resolve, 40));
        analyser.getFloatFrequencyData(levels);
        const level = Math.max(...levels);
        if (level > loudest.level) loudest = { level, bin: levels.indexOf(level) };
      }
      await context.close();
      return (loudest.bin * context.sampleRate) / analyser.fftSize;
    },
    [id, listenMs],
  );
}

/** The mean brightness of a player's frame, from 0 to 255. */
export function brightnessOf(page, id) {
  return page.evaluate((of) => {
    const context = new OffscreenCanvas(16, 9).getContext('2d');
    context.drawImage(document.getElementById(of).video, 0, 0, 16, 9);
    const colours = context.getImageData(0, 0, 16, 9).data.filter((_, at) => at % 4 !== 3);
    return colours.reduce((sum, value) => sum + value, 0) / colours.length;
  }, id);
}
