// CPU and quality of 480p and 360p from a 720p30 source: each of the node's engines, and ffmpeg by itself, in turn.
import { spawnSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { startNode } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { OUT } from '../e2e/lib/wait.mjs';
import { cpuSeconds, header, row } from '../peers/measure.mjs';

const WARM_UP_SECONDS = 4;
const SECONDS = 12;
const ENGINES = ['openh264', 'libx264'];
const RUNGS = [
  { lines: 480, width: 854, kbps: 1066 },
  { lines: 360, width: 640, kbps: 599 },
];
const file = (name) => path.join(OUT, `cost-${name}.mp4`);
const words = (line) => ['-nostdin', '-y', ...line.split(/\s+/)];

function ffmpeg(line) {
  const { status, stderr } = spawnSync('ffmpeg', words(line), { encoding: 'utf8' });
  if (status !== 0) throw new Error(stderr);
  return stderr;
}

function quality(rendition, source) {
  const log = ffmpeg(`-i ${rendition} -i ${source} -t ${SECONDS} -lavfi
    [0]scale=1280:720,split[a][b];[1]split[c][d];[a][c]psnr=shortest=1;[b][d]ssim=shortest=1 -f null -`);
  const [kbps, psnr, ssim] = [/Video: h264.*? (\d+) kb\/s/, /PSNR y:(\S+)/, /SSIM Y:(\S+)/].map(
    (it) => +it.exec(log)[1],
  );
  return `${kbps} kb/s, ${psnr.toFixed(1)} dB, ${ssim.toFixed(3)}`;
}

/** Saves the first segments of a rendition. */
async function save(node, engine, rendition) {
  const get = async (name) =>
    Buffer.from(await (await fetch(`${node.url}/hls/live/cost/-/${rendition}/${name}`)).arrayBuffer());
  const playlist = (await get('index.m3u8')).toString();
  const names = [/URI="(init[^"]+)/.exec(playlist)[1], ...playlist.match(/^\d+\.m4s$/gm).slice(0, SECONDS / 2)];
  fs.writeFileSync(file(`${engine}-${rendition}`), Buffer.concat(await Promise.all(names.map(get))));
}

/** The share of a core that a program takes, with its children. */
async function percentOfCore(server) {
  await sleep(WARM_UP_SECONDS * 1000);
  const before = cpuSeconds(server);
  await sleep(SECONDS * 1000);
  return (100 * (cpuSeconds(server) - before)) / SECONDS;
}

async function ofNode(engine) {
  const node = await startNode('cost', {
    env: {
      HEADWATER_HLS__SEGMENTS: '30',
      HEADWATER_TRANSCODE__ENCODER: engine,
      HEADWATER_RENDITIONS: '[{streams="**",ladder=["480p","360p"],when="always"}]',
    },
  });
  const line = `-re -i ${file('source')} -c copy -f flv rtmp://127.0.0.1:${node.ports.rtmp}/live/cost`;
  const publisher = new Program('cost-publisher', 'ffmpeg', words(line));
  const percent = await percentOfCore(node);
  if (/suspended/.test(node.program.log(999))) throw new Error('this machine is too slow for the ladder');
  for (const rendition of ['video', ...RUNGS.map(({ lines }) => `video-${lines}p`)])
    await save(node, engine, rendition);
  await Promise.all([publisher.stop(), node.stop()]);
  return percent;
}

async function ofFfmpeg() {
  const outputs = RUNGS.map(
    ({ lines, width, kbps }) =>
      `-s ${width}x${lines} -c:v libx264 -preset veryfast -tune zerolatency -threads 1 -g 60 -sc_threshold 0
       -b:v ${kbps}k -maxrate ${kbps}k -bufsize ${kbps}k ${file(`ffmpeg-video-${lines}p`)}`,
  );
  const program = new Program(
    'cost-ffmpeg',
    'ffmpeg',
    words(`-re -threads 1 -i ${file('source')} ${outputs.join(' ')}`),
  );
  const percent = await percentOfCore({ program });
  await program.exited;
  return percent;
}

console.error('encoding the source; the measurements then take about three minutes');
ffmpeg(`-f lavfi -i mandelbrot=size=1280x720:rate=30:maxiter=200 -t ${WARM_UP_SECONDS + SECONDS + 2} -pix_fmt yuv420p
  -c:v libx264 -preset veryfast -g 60 -sc_threshold 0 -bf 0 -b:v 3500k -maxrate 3500k -bufsize 3500k ${file('source')}`);
header(...ENGINES, 'ffmpeg with x264 veryfast');
await row('% of a core', 0, async () => [await ofNode(ENGINES[0]), await ofNode(ENGINES[1]), await ofFfmpeg()]);
for (const { lines } of RUNGS) {
  const sourceOf = (engine) => file(engine === 'ffmpeg' ? 'source' : `${engine}-video`);
  const cells = [...ENGINES, 'ffmpeg'].map((engine) => quality(file(`${engine}-video-${lines}p`), sourceOf(engine)));
  console.log(`| ${lines}p: bitrate, PSNR, SSIM | ${cells.join(' | ')} |`);
}
