// A clip that flashes and beeps together, and how far apart the two are in a player or a file.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

export const FRAME_RATE = 15;
const WIDTH = 256;
const HEIGHT = 144;
const PERIOD_S = 3;
/** The mean of a flash's first row is above this, also in a rendition that takes several frames to become white. */
const FLASH_LUMA = 190;
const LISTEN_RATE = 8000;
/** Not at the very start, where a player or a takeover may cut the beep. */
const isOn = (time) => `gt(${time},1)*lt(mod(${time},${PERIOD_S}),0.39)`;

function ffmpeg(args) {
  const options = { encoding: 'buffer', maxBuffer: 256 << 20, timeout: 120_000, killSignal: 'SIGKILL' };
  return promisify(execFile)('ffmpeg', `-hide_banner -nostdin -nostats -y ${args}`.trim().split(/\s+/), options);
}

/**
 * Makes an FLV file with keyframes two seconds apart. `video` and `audio` are expressions of `t` that say when a track
 * has frames. With `audioSlow`, the audio has that share fewer samples than its timestamps say.
 */
export async function flashingClip(file, seconds, options = {}) {
  const { video = '1', audio = '1', audioSlow = 0, x264 = '-bf 0', size = `${WIDTH}x${HEIGHT}` } = options;
  const flash = `drawbox=color=white:thickness=fill:enable='${isOn('t')}'`;
  const videoSource = `testsrc2=size=${size}:rate=${FRAME_RATE},${flash},select='${video}'`;
  const audioSource = `aevalsrc='sin(2*PI*440*t)*(0.04+0.5*${isOn(`t*${1 + audioSlow}`)})':sample_rate=48000`;
  const damage = `setts=ts=TS*${1 + audioSlow},noise=drop='not(${audio.replaceAll(/\bt\b/g, '(pts/1000)').replaceAll(',', '\\,')})':amount=0`;
  await ffmpeg(`-f lavfi -i ${videoSource} -f lavfi -i ${audioSource} -t ${seconds} -fps_mode passthrough
    -c:v libx264 -preset veryfast -threads 1 -pix_fmt yuv420p -sc_threshold 0 -crf 24 -g 1000 ${x264}
    -force_key_frames expr:lt(mod(t+0.001,2),0.01) -c:a aac -aac_coder fast -bsf:a ${damage} -max_interleave_delta 0 ${file}`);
  return file;
}

/** The frames of a file, each with its `time` from the first and its `luma`. */
export async function framesOf(file) {
  const { stdout, stderr } = await ffmpeg(
    `-copyts -i ${file} -map 0:v:0 -vf extractplanes=y,scale=${WIDTH}:${HEIGHT},showinfo -fps_mode passthrough -f rawvideo -`,
  );
  const times = [...stderr.toString().matchAll(/pts_time:(\S+)/g)].map(([, time]) => Number(time));
  const size = WIDTH * HEIGHT;
  return times.map((time, at) => ({ time, luma: stdout.subarray(at * size, (at + 1) * size) }));
}

/** In decibels; infinite for equal frames. */
export function psnr(one, other) {
  const squares = one.luma.reduce((sum, value, at) => sum + (value - other.luma[at]) ** 2, 0);
  return 10 * Math.log10((255 ** 2 * one.luma.length) / squares);
}

/** For each flash that has a beep: its time, and by how many milliseconds the beep follows. */
function pair(flashes, beeps) {
  return flashes.flatMap((time) => {
    const beep = beeps.find((at) => Math.abs(at - time) < PERIOD_S / 2);
    return beep === undefined ? [] : [{ time, lateMs: Math.round((beep - time) * 1000) }];
  });
}

/** The lip sync of a file whose audio is played one sample after the other. */
export async function lipSyncOfFile(file) {
  const frames = await framesOf(file);
  const isFlash = ({ luma }) => luma.subarray(0, WIDTH).reduce((sum, value) => sum + value) > FLASH_LUMA * WIDTH;
  const flashes = frames.filter((frame, at) => at > 0 && isFlash(frame) && !isFlash(frames[at - 1]));
  const { stdout, stderr } = await ffmpeg(
    `-copyts -i ${file} -map 0:a:0 -af ashowinfo -ac 1 -ar ${LISTEN_RATE} -f f32le -`,
  );
  const start = Number(/pts_time:(\S+)/.exec(stderr.toString())[1]);
  const beeps = [];
  let lastLoud = 0;
  new Float32Array(new Uint8Array(stdout).buffer).forEach((sample, at) => {
    if (Math.abs(sample) < 0.25) return;
    if (at - lastLoud > LISTEN_RATE) beeps.push(start + at / LISTEN_RATE);
    lastLoud = at;
  });
  return pair(
    flashes.map(({ time }) => time),
    beeps,
  );
}

/** Runs in the page: notes the media times at which flashes are shown and beeps are played. */
async function listen([frameSeconds, flashLuma]) {
  const video = window.playerOf?.().video ?? document.querySelector('video');
  const noted = { flashes: [], beeps: [] };
  window.lipSync = noted;
  let before = { isFlash: true };
  const look = async (_, { mediaTime }) => {
    video.requestVideoFrameCallback(look);
    const frame = new VideoFrame(video);
    const options = { rect: { x: 0, y: 0, width: frame.visibleRect.width, height: 2 } };
    const rows = new Uint8Array(frame.allocationSize(options));
    await frame.copyTo(rows, options);
    const { width } = options.rect;
    const isFlash = rows.subarray(0, width).reduce((sum, value) => sum + value) > flashLuma * width;
    // A busy browser leaves frames out, or has gone on to the next. Such a flash has no known start.
    const isCurrent = Math.abs(frame.timestamp / 1e6 - mediaTime) < 0.01;
    const isKnown = isCurrent && before.isCurrent && mediaTime - before.mediaTime < 1.6 * frameSeconds;
    frame.close();
    if (isFlash && !before.isFlash && isKnown) noted.flashes.push(mediaTime);
    before = { isFlash, isCurrent, mediaTime };
  };
  video.requestVideoFrameCallback(look);

  const context = new AudioContext();
  const processor = `registerProcessor('beeps', class extends AudioWorkletProcessor {
    lastLoud = currentTime;
    process([[samples]]) {
      if (!samples?.some((sample) => Math.abs(sample) > 0.25)) return true;
      if (currentTime - this.lastLoud > 1) this.port.postMessage(currentTime);
      this.lastLoud = currentTime;
      return true;
    }
  })`;
  await context.audioWorklet.addModule(URL.createObjectURL(new Blob([processor], { type: 'text/javascript' })));
  const beeps = new AudioWorkletNode(context, 'beeps');
  beeps.port.onmessage = ({ data }) => noted.beeps.push(video.currentTime - (context.currentTime - data));
  context.createMediaElementSource(video).connect(beeps).connect(context.destination);
  video.muted = false;
}

/** Begins to measure in a page that plays the clip by HTTP. The returned function gives the lip sync so far. */
export async function watchLipSync(page) {
  await page.evaluate(listen, [1 / FRAME_RATE, FLASH_LUMA]);
  return async () => {
    const { flashes, beeps } = await page.evaluate(() => window.lipSync);
    return pair(flashes, beeps);
  };
}
