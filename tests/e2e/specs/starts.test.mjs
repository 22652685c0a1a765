// HLS players start at random moments of a segment: each must show the full frame rate and keep requesting media.
//
// `tests/run long starts` is the full series: 20 starts of each player with each source, on an idle machine and with
// two busy loops beside the browser. Otherwise there are only a few starts, and the full frame rate is that of a
// file that plays meanwhile.
import assert from 'node:assert/strict';
import os from 'node:os';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { launch } from '../lib/browser.mjs';
import { publishRtmp } from '../lib/encoders.mjs';
import { LONG, countOr, selected } from '../lib/options.mjs';
import { PLAYERS, servePlayers } from '../lib/players.mjs';
import { busyLoops } from '../lib/processes.mjs';
import { publishPattern, useFixture } from '../lib/fixture.mjs';
import { ffmpeg, scratchFolder } from '../lib/services.mjs';
import { fault, formatStart, startOnce } from '../lib/starts.mjs';
import { report } from '../lib/wait.mjs';

const count = countOr(1);
/**
 * Players at a time. Each idle start gets two cores, since its frame rate is judged.
 * Busy starts only have to keep requesting media, and a second player just adds to their load.
 */
const atOnce = (load) => (load === 'idle' ? Math.max(1, Math.floor(os.availableParallelism() / 2)) : 2);
const FPS = 30;
/** The frame rate that a start is judged by. */
const expectedFps = (load) => (load === 'busy' ? 0 : FPS);
/** Time for the playlist to reach the length that players need to start. */
const FILLED_MS = 8000;
/** One start in this many may fail, and always one. The short series is counted whole, so no player can always fail. */
const FAULTS_ONE_IN = 100;

const env = { HEADWATER_DEMO__WIDTH: '640', HEADWATER_DEMO__HEIGHT: '360', HEADWATER_DEMO__BITRATE: '1Mbps' };
const fixture = useFixture('starts', { command: 'demo', env });
let players;
before(async () => {
  const control = `${scratchFolder()}/control.mp4`;
  ffmpeg(`-f lavfi -i testsrc2=s=640x360:r=${FPS}:d=30 -c:v libx264 -preset ultrafast -b:v 1M ${control}`);
  players = await servePlayers({ '/control.mp4': control });
});
after(() => players?.stop());

/** Each starts a stream and returns a function that stops it. */
const SOURCES = {
  demo: async () => () => {},
  browser: async (stream) => {
    const page = await publishPattern(fixture, stream);
    return () => page.context().close();
  },
  ffmpeg: async (stream) => {
    const encoder = fixture.keep(publishRtmp('starts-ffmpeg', fixture.node, stream, { gop: 61, clock: true }));
    return () => encoder.kill();
  },
};

const [loads, sources, playerNames] = LONG
  ? selected(['idle', 'busy'], Object.keys(SOURCES), PLAYERS)
  : [['idle'], ['demo', 'ffmpeg'], PLAYERS];

const allStarts = [];

for (const load of loads) {
  for (const source of sources) {
    test(`players start well: ${source} as publisher, machine ${load}`, async () => {
      const stream = source === 'demo' ? 'demo' : `starts/${source}-${load}`;
      const end = await SOURCES[source](stream);
      await fixture.node.live(stream);
      await sleep(FILLED_MS);
      const quiet = load === 'busy' ? busyLoops('starts') : () => {};
      const browser = await launch({ nice: load === 'busy' });
      const seen = [];
      const queue = Array.from({ length: count }, () => playerNames).flat();
      const startAll = async () => {
        for (let player = queue.shift(); player; player = queue.shift()) {
          const url = `${fixture.node.url}/hls/${stream}/index.m3u8`;
          const start = await startOnce(browser, players, player, url, { withControl: !LONG });
          console.log(formatStart(player, `${source}, ${load}`, start, FPS, expectedFps(load)));
          seen.push({ player, ...start, fault: fault(start, expectedFps(load)) });
        }
      };
      await Promise.all(Array.from({ length: atOnce(load) }, startAll));
      await browser.close();
      await quiet();
      await end();
      report(`starts-${source}-${load}`, seen);
      allStarts.push(...seen);
      const counted = LONG ? seen : allStarts;
      const faults = counted.filter(({ fault: found }) => found);
      assert.ok(faults.length <= Math.max(1, counted.length / FAULTS_ONE_IN), `${faults.length} of ${counted.length}`);
    });
  }
}
