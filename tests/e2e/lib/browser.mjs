// Launches Debian's Chromium and reads the state of the built-in pages (`origin/web`).
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { chromium } from 'playwright-core';
import { STRICT } from './options.mjs';
import { OUT, until } from './wait.mjs';

/** Chromium without its own windows and toolbars, which would more than double the CPU time for opening a page. */
const CHROMIUM = '/usr/bin/chromium-headless-shell';

/** Audio level (0 to 1) that counts as audible. The test tone is at 0.05. */
const AUDIBLE = 0.01;

const FLAGS = [
  '--no-sandbox',
  '--disable-gpu',
  '--no-first-run',
  '--disable-background-networking',
  '--disable-component-update',
  '--disable-sync',
  '--disable-dev-shm-usage',
  '--autoplay-policy=no-user-gesture-required',
  '--use-fake-ui-for-media-stream',
  '--use-fake-device-for-media-stream',
  '--disable-features=WebRtcHideLocalIpsWithMdns',
  '--allow-loopback-in-peer-connection',
  '--disable-background-timer-throttling',
  '--disable-renderer-backgrounding',
  '--disable-backgrounding-occluded-windows',
];

/**
 * With `nice`, the browser runs at a lower priority than the node and the publishers. It trusts the key whose SHA-256
 * hash is `spki` (Base64), and uses HTTP/3 for the host and port `quic`.
 *
 * Without a GPU, painting a video costs twice as much as decoding it, so pages are painted at half scale. That thickens
 * their borders: tests of layout ask for `fullScale`.
 */
export async function launch({ nice = false, quic = null, spki = null, fullScale = STRICT, flags = [] } = {}) {
  const executablePath = nice ? path.join(import.meta.dirname, 'chromium-nice') : CHROMIUM;
  const quicFlags = quic ? ['--enable-quic', `--origin-to-force-quic-on=${quic}`] : ['--disable-quic'];
  const trustFlags = spki ? [`--ignore-certificate-errors-spki-list=${spki}`] : [];
  const scaleFlags = fullScale ? [] : ['--force-device-scale-factor=0.5'];
  const args = [...FLAGS, ...quicFlags, ...trustFlags, ...scaleFlags, ...flags];
  return chromium.launch({ executablePath, headless: true, args });
}

/** Runs in the page: `playerOf('whep')` is the player page's first player, and `playerOf('hls')` its last. */
function definePlayerOf() {
  window.playerOf = (which) => {
    const { element, figures } = window.headwater.players.at(which === 'hls' ? -1 : 0);
    return { element, player: element.player, video: element.video, burntInClock: figures?.burntInClock };
  };
}

/** Opens a page in a new context; its console goes to `tests/out/{name}.console.log`. */
export async function open(browser, name, url, { before, ...options } = {}) {
  // Without these permissions, WebRTC gathers no candidate on loopback.
  const permissions = ['camera', 'microphone'];
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, permissions, ...options });
  const page = await context.newPage();
  const log = path.join(OUT, `${name.replaceAll('/', '-')}.console.log`);
  fs.writeFileSync(log, '');
  const failures = [];
  page.on('console', (message) => fs.appendFileSync(log, `${message.type()}: ${message.text()}\n`));
  page.on('pageerror', (error) => {
    failures.push(error.message);
    fs.appendFileSync(log, `uncaught: ${error.stack}\n`);
  });
  await page.addInitScript(definePlayerOf);
  if (before) await page.addInitScript(before);
  await page.goto(url);
  return Object.assign(page, { failures });
}

/** The state and statistics of a page's player (`whep` or `hls`) or of its `publisher`. */
export function read(page, which) {
  return page.evaluate((name) => {
    if (name === 'publisher') {
      const { phase, message, stats, reconnects } = window.headwater.publisher;
      return { phase, message, stats, reconnects };
    }
    const {
      player: { state, message, error, stats },
      video,
    } = window.playerOf(name);
    return {
      phase: state,
      message,
      code: error?.code,
      reason: error?.reason,
      stats,
      startupMs: stats.startupMs,
      reconnects: stats.reconnects,
      stalls: stats.stalls,
      time: video.currentTime,
      presented: video.getVideoPlaybackQuality().totalVideoFrames,
    };
  }, which);
}

/**
 * Waits until a player has its first frame, or for `timeoutMs`. It waits inside the page: polling from outside slows
 * the start, and players keep that delay as latency.
 */
function waitForFirstFrame(page, which, timeoutMs) {
  return page.evaluate(
    ([name, limitMs]) =>
      new Promise((resolve) => {
        const { video } = window.playerOf(name);
        if (video.readyState >= HTMLMediaElement.HAVE_CURRENT_DATA) resolve();
        video.addEventListener('loadeddata', resolve, { once: true });
        setTimeout(resolve, limitMs);
      }),
    [which, timeoutMs],
  );
}

/** Waits until a player has presented `frames` more frames. */
export async function waitForFrames(page, which, { frames = 30, timeoutMs = 30_000 } = {}) {
  let first = null;
  await waitForFirstFrame(page, which, timeoutMs);
  return until(
    `${which} presents ${frames} frames`,
    async () => {
      const now = await read(page, which);
      if (now.phase !== 'playing') throw new Error(`${now.phase}: ${now.message} ${now.reason ?? ''}`);
      // The counter resets when the player restarts.
      first = Math.min(first ?? now.presented, now.presented);
      return now.presented - first >= frames && now.stats.codec && now;
    },
    timeoutMs,
  );
}

/** Waits until the publisher's page is live and has sent some frames. */
export function waitUntilLive(page, timeoutMs = 20_000) {
  return until(
    'the page is live',
    async () => {
      const now = await read(page, 'publisher');
      if (now.phase !== 'live') throw new Error(`${now.phase}: ${now.message}`);
      return now.stats.framesSent > 10 && now;
    },
    timeoutMs,
  );
}

/** Whether a player's audio exceeds `AUDIBLE` within a second. That is the audio's own time: a busy browser starts late. */
function isAudible(page, which) {
  return page.evaluate(
    async ([name, threshold]) => {
      const { video } = window.playerOf(name);
      video.muted = false;
      const context = new AudioContext();
      await context.resume();
      const stream = video.srcObject ?? video.captureStream();
      const analyser = new AnalyserNode(context, { fftSize: 2048 });
      context.createMediaStreamSource(new MediaStream(stream.getAudioTracks())).connect(analyser);
      const samples = new Float32Array(analyser.fftSize);
      let audible = false;
      const end = context.currentTime + 1;
      const deadline = performance.now() + 10_000;
      while (!audible && context.currentTime < end && performance.now() < deadline) {
        analyser.getFloatTimeDomainData(samples);
        audible = samples.some((sample) => Math.abs(sample) > threshold);
        await new Promise((resolve) => {
          setTimeout(resolve, 20);
        });
      }
      await context.close();
      return audible;
    },
    [which, AUDIBLE],
  );
}

/** Waits until a player outputs audio. */
export function waitForAudio(page, which) {
  return until(`${which} outputs audio`, async () => {
    if (await isAudible(page, which)) return true;
    throw new Error(`silence: ${JSON.stringify(await read(page, which))}`);
  });
}

/**
 * Latencies in milliseconds that a player reads from the clock code, for `milliseconds` and then until there are
 * `minCount`: a slow machine has a low frame rate.
 */
export async function sampleLatency(page, which, milliseconds, minCount) {
  const from = Date.now();
  await sleep(milliseconds);
  return until(
    `${which} reads the clock code in ${minCount} frames`,
    async () => {
      const log = await page.evaluate((name) => window.playerOf(name).burntInClock.log, which);
      const found = log.filter(([at]) => at >= from).map(([, delay]) => delay);
      if (found.length < minCount) throw new Error(`${found.length} so far`);
      return found;
    },
    60_000,
  );
}

/** The reconnect counts of both players. */
export async function reconnectCounts(page) {
  return { whep: (await read(page, 'whep')).reconnects, hls: (await read(page, 'hls')).reconnects };
}

/** Fails if a player has reconnected since `before`, the result of `reconnectCounts`. */
export async function assertNoReconnect(page, which, before) {
  assert.equal((await read(page, which)).reconnects, before[which], `${which} stayed connected`);
}
