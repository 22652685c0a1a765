// How far audio and video are apart over each path, at the origin and at a relay two hops away. The source flashes and
// beeps once a second, and the outputs are decoded.
import assert from 'node:assert/strict';
import path from 'node:path';
import { startNode } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { startRelays } from '../e2e/lib/relays.mjs';
import { AIORTC, STATIC_FFMPEG } from '../e2e/lib/tools.mjs';
import { percentile, until } from '../e2e/lib/wait.mjs';

const APART_MAX_MS = 20;
const PAIRS = 3;
const SOURCE = [
  '-nostdin',
  '-re',
  '-f',
  'lavfi',
  '-i',
  "color=black:320x180:30,drawbox=t=fill:c=white:enable='lt(mod(n,30),6)'",
  '-re',
  '-f',
  'lavfi',
  '-i',
  "aevalsrc='sin(2000*PI*t)*lt(mod(t,1),0.2)/2':s=48000:c=stereo",
  '-pix_fmt',
  'yuv420p',
  '-g',
  '30',
  '-c:a',
  'aac',
];
const CODECS = {
  'b-frames': '-c:v libx264 -preset veryfast -sc_threshold 0 -rc-lookahead 5 -threads 1',
  h265: '-c:v libx265 -preset ultrafast -x265-params keyint=30:scenecut=0:log-level=error',
  av1: '-c:v libsvtav1 -preset 12 -svtav1-params lp=1:pred-struct=1',
};

/** The median of how much later than the video the audio is, in milliseconds. `patterns` find both times in a program's log. */
async function offsetOf(program, patterns) {
  try {
    return await until(
      `${program.name} has flashes and beeps`,
      () => {
        const [flashes, beeps] = patterns.map((pattern) =>
          [...program.log(500).matchAll(pattern)].map(([, time]) => Number(time)).slice(1),
        );
        const offsets = flashes.flatMap((flash) =>
          beeps.map((beep) => (beep - flash) * 1000).filter((offset) => Math.abs(offset) < 500),
        );
        return offsets.length >= PAIRS && { ms: Math.round(percentile(offsets, 0.5)) };
      },
      40_000,
    );
  } finally {
    await program.kill();
  }
}

const byWhep = (name, node, stream) =>
  offsetOf(
    new Program(name, 'python3', [path.join(import.meta.dirname, 'sync.py'), `${node.url}/whep/${stream}`], {
      PYTHONPATH: AIORTC,
    }),
    [/^video (.*)/gm, /^audio (.*)/gm],
  );

async function byFfmpeg(name, inputs) {
  for (const url of inputs.filter((one) => one.startsWith('http')))
    await until(`${url} has a segment`, async () => (await (await fetch(url)).text()).includes('#EXTINF'));
  return offsetOf(
    new Program(name, STATIC_FFMPEG, [
      '-nostdin',
      '-nostats',
      '-copyts',
      ...inputs.flatMap((url) => ['-i', url]),
      '-vf',
      'blackdetect=0.3',
      '-af',
      'silencedetect=-30dB:0.3',
      '-f',
      'null',
      '-',
    ]),
    [/black_end:([\d.]+)/g, /silence_end: ([\d.]+)/g],
  );
}

const origin = await startNode('sync-origin', { env: { HEADWATER_RENDITIONS: '[{streams="**",ladder=["90p"]}]' } });
const relays = await startRelays('sync', origin);
const results = {};
try {
  for (const [stream, codec] of ['srt', 'rtmp'].flatMap((protocol) =>
    Object.entries(CODECS).map(([name, options]) => [`${protocol}/${name}`, options]),
  )) {
    const target = stream.startsWith('srt')
      ? ['mpegts', `srt://127.0.0.1:${origin.ports.srt}?streamid=publish:${stream}`]
      : ['flv', `rtmp://127.0.0.1:${origin.ports.rtmp}/${stream}`];
    const encoder = new Program('sync-encoder', STATIC_FFMPEG, [...SOURCE, ...codec.split(' '), '-f', ...target]);
    await origin.live(stream);
    const paths = Object.entries({ origin, relay: await relays.leafOf(stream) }).flatMap(([where, node]) => {
      const hls = (...names) => names.map((name) => `${node.url}/hls/${stream}/-/${name}/index.m3u8`);
      return [
        [`${where} WHEP`, (name) => byWhep(name, node, stream)],
        [`${where} HLS`, (name) => byFfmpeg(name, hls('video', 'audio'))],
        [`${where} 90p, Opus`, (name) => byFfmpeg(name, hls('video-90p', 'audio-opus'))],
      ];
    });
    results[stream] = Object.fromEntries(
      await Promise.all(paths.map(async ([what, measure], at) => [what, (await measure(`sync-${at}`)).ms])),
    );
    console.log(stream, JSON.stringify(results[stream]));
    await encoder.kill();
  }
} finally {
  await Promise.all([origin, ...relays.nodes].map((node) => node.kill()));
}
assert.ok(
  Object.values(results)
    .flatMap(Object.values)
    .every((ms) => Math.abs(ms) <= APART_MAX_MS),
  `more than ${APART_MAX_MS} ms apart`,
);
