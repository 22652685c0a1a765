// What pulled cameras cost here and in MediaMTX, both with their defaults and at the same time.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { breaksIn, frameChecksums } from '../lib/frames.mjs';
import { startMediaMtx } from '../lib/mediamtx.mjs';
import { privateMebibytes } from '../lib/memory.mjs';
import { startNode } from '../lib/node.mjs';
import { countOr, secondsOr } from '../lib/options.mjs';
import { Program } from '../lib/processes.mjs';
import { ffmpeg, scratchFolder } from '../lib/services.mjs';
import { report, until } from '../lib/wait.mjs';

/** Their keyframes are spread over the two seconds between those of one. */
const ENCODERS = 10;
const WARM_UP_MS = 20_000;

function usageOf({ program }) {
  const stat = fs.readFileSync(`/proc/${program.child.pid}/stat`, 'utf8');
  const [user, system] = stat.split(') ')[1].split(' ').slice(11, 13).map(Number);
  return { ticks: user + system, mebibytes: privateMebibytes(program) };
}

test('cameras of 2 Mb/s take no more CPU and private memory than in MediaMTX', async (t) => {
  const file = `${scratchFolder()}/camera.mp4`;
  ffmpeg(`-f lavfi -i testsrc2=s=1280x720:r=25:d=8 -f lavfi -i sine=d=8:r=16000
    -c:v libx264 -preset ultrafast -g 50 -b:v 2M -maxrate 2M -bufsize 2M -c:a aac -b:a 32k ${file}`);
  const cameras = await startMediaMtx(t, 'cameras-server');
  const urlOf = (number) => `rtsp://${cameras.at.rtsp}/camera-${number % ENCODERS}`;
  for (let number = 0; number < ENCODERS; number += 1) {
    const args = `-nostdin -v warning -re -stream_loop 9999 -i ${file} -c copy -f rtsp -rtsp_transport tcp ${urlOf(number)}`;
    const encoder = new Program(`cameras-encoder-${number}`, 'ffmpeg', args.split(' '));
    t.after(() => encoder.kill());
    await sleep(2000 / ENCODERS);
  }
  const urls = Array.from({ length: countOr(50) }, (_, number) => urlOf(number));
  const paths = Object.fromEntries(urls.map((source, at) => [`cam-${at}`, { source, rtspTransport: 'tcp' }]));
  const mediamtx = await startMediaMtx(t, 'cameras-mediamtx', { paths });
  const pulls = urls.map((from, at) => `{stream="cam-${at}",from="${from}"}`);
  const headwater = await startNode('cameras', { env: { PATH: '', HEADWATER_PULL: `[${pulls}]` } });
  t.after(() => headwater.kill());
  const areAllPulled = async () =>
    (await headwater.api('/api/v1/sources')).sources.filter((it) => it.state === 'connected' && !it.problem).length ===
      urls.length && mediamtx.program.log(9999).match(/is available|is ready/g)?.length === urls.length;
  await until('both have all cameras', areAllPulled);
  await sleep(WARM_UP_MS);

  const seconds = secondsOr(60);
  const samples = [];
  for (let second = 0; second <= seconds; second += 1) {
    samples.push([headwater, mediamtx].map(usageOf));
    await sleep(1000);
  }
  const [ours, theirs] = [0, 1].map((at) => ({
    cpuPercent: Number(((samples.at(-1)[at].ticks - samples[0][at].ticks) / seconds).toFixed(1)),
    peakPrivateMebibytes: Math.round(Math.max(...samples.map((sample) => sample[at].mebibytes))),
  }));
  report('cameras', { cameras: urls.length, headwater: ours, mediamtx: theirs });
  assert.ok(await areAllPulled());
  const played = await frameChecksums(`-i ${headwater.url}/hls/cam-0/index.m3u8 -frames:v 100`);
  assert.equal(breaksIn(played, await frameChecksums(`-i ${file}`), 'a camera'), 0);
  assert.ok(ours.cpuPercent <= theirs.cpuPercent && ours.peakPrivateMebibytes <= theirs.peakPrivateMebibytes);
});
