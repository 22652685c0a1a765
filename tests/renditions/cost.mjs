// CPU and quality of 480p and 360p from a 720p30 source: the node beside ffmpeg, which makes the same ladder meanwhile.
import { spawnSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { startNode } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { OUT } from '../e2e/lib/wait.mjs';

const SECONDS = 20;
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

/** CPU seconds so far of a process's threads, by their name. */
function cpu(pid) {
  const seconds = {};
  for (const thread of fs.readdirSync(`/proc/${pid}/task`)) {
    const read = (name) => fs.readFileSync(`/proc/${pid}/task/${thread}/${name}`, 'utf8').trim();
    seconds[read('comm')] = (seconds[read('comm')] ?? 0) + parseInt(read('schedstat'), 10) / 1e9;
  }
  return seconds;
}

function quality(rendition, source) {
  const log = ffmpeg(`-i ${rendition} -i ${source} -t ${SECONDS} -lavfi
    [0]scale=1280:720,split[a][b];[1]split[c][d];[a][c]psnr=shortest=1;[b][d]ssim=shortest=1 -f null -`);
  const kbps = /Video: h264.*? (\d+) kb\/s/.exec(log)[1];
  return `${kbps} kb/s, PSNR ${Number(/PSNR y:(\S+)/.exec(log)[1]).toFixed(1)} dB, SSIM ${Number(/SSIM Y:(\S+)/.exec(log)[1]).toFixed(3)}`;
}

/** Saves the first segments of a rendition. */
async function save(node, rendition) {
  const get = async (name) =>
    Buffer.from(await (await fetch(`${node.url}/hls/live/cost/-/${rendition}/${name}`)).arrayBuffer());
  const playlist = (await get('index.m3u8')).toString();
  const names = [/URI="(init[^"]+)/.exec(playlist)[1], ...playlist.match(/^\d+\.m4s$/gm).slice(0, SECONDS / 2)];
  fs.writeFileSync(file(rendition), Buffer.concat(await Promise.all(names.map(get))));
  return file(rendition);
}

console.log('encoding the source');
ffmpeg(`-f lavfi -i mandelbrot=size=1280x720:rate=30:maxiter=200 -t ${SECONDS + 10} -pix_fmt yuv420p
  -c:v libx264 -preset veryfast -g 60 -sc_threshold 0 -bf 0 -b:v 3500k -maxrate 3500k -bufsize 3500k ${file('source')}`);
const node = await startNode('cost', {
  env: { HEADWATER_HLS__SEGMENTS: '30', HEADWATER_RENDITIONS: '[{streams="**",ladder=["480p","360p"],when="always"}]' },
});
const publisher = new Program(
  'cost-publisher',
  'ffmpeg',
  words(`-re -i ${file('source')} -c copy -f flv rtmp://127.0.0.1:${node.ports.rtmp}/live/cost`),
);
const peer = new Program(
  'cost-ffmpeg',
  'ffmpeg',
  words(
    `-re -threads 1 -i ${file('source')} ${RUNGS.map(
      ({ lines, width, kbps }) =>
        `-s ${width}x${lines} -c:v libx264 -preset veryfast -tune zerolatency -threads 1 -g 60 -sc_threshold 0
    -b:v ${kbps}k -maxrate ${kbps}k -bufsize ${kbps}k ${file(`ffmpeg-${lines}`)}`,
    ).join(' ')}`,
  ),
);
await sleep(4000);
const pids = [node.program.child.pid, peer.child.pid];
const before = pids.map(cpu);
await sleep(SECONDS * 1000);
const [own, other] = pids.map((pid, at) =>
  Object.entries(cpu(pid)).map(([name, now]) => [name, now - (before[at][name] ?? 0)]),
);
const share = (threads) => `${Math.round((100 * threads.reduce((sum, [, used]) => sum + used, 0)) / SECONDS)} %`;
const named = (wanted) => share(own.filter(([name]) => name === wanted));
const source = await save(node, 'video');
const saved = await Promise.all(RUNGS.map(({ lines }) => save(node, `video-${lines}p`)));
await Promise.all([peer.exited, publisher.exited]);
await node.stop();

console.log('| | Headwater | ffmpeg with x264 veryfast |\n| --- | --- | --- |');
console.log(`| share of a core, in all | ${share(own)} | ${share(other)} |\n| decoding | ${named('decode')} | |`);
RUNGS.forEach(({ lines }, at) => {
  console.log(
    `| ${lines}p | ${named(`encode-${lines}p`)}; ${quality(saved[at], source)} | ${quality(file(`ffmpeg-${lines}`), file('source'))} |`,
  );
});
