// Test media that is encoded once, kept in the build folder, and published in a loop without an encoder.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import fs from 'node:fs';
import path from 'node:path';
import { TARGET } from './tools.mjs';

const FOLDER = path.join(TARGET, 'tmp/clips');
const SAMPLE_RATE = 48_000;
/** The shortest whole number of seconds with a whole number of AAC and of Opus frames. */
const AUDIO_CYCLE_SECONDS = 8;
/** Longer than any long run. */
const LOOPED_SECONDS = 25 * 3600;
/** Each audio codec's options, and the samples that its encoder adds at the start. */
const AUDIO = {
  aac: { codec: ['-c:a', 'aac', '-b:a', '96k'], delaySamples: 1024 },
  opus: { codec: ['-c:a', 'libopus', '-b:a', '64k'], delaySamples: 312 },
};
const BEEPING_TONE = 'frequency=440:beep_factor=2';

/** ffmpeg's inputs for the test pattern and for each tone, each preceded by `flags`. */
function patternInputs({ size = '640x360', rate = 30, tones = [BEEPING_TONE] }, flags = []) {
  const sources = [`testsrc2=size=${size}:rate=${rate}`, ...tones.map((tone) => `sine=${tone}:r=${SAMPLE_RATE}`)];
  return sources.flatMap((source) => [...flags, '-f', 'lavfi', '-i', source]);
}

/** The test pattern in real time, for an encoder that must run live. */
export const livePattern = (options) => patternInputs(options, ['-re']);

/** `gop` is in frames. */
export function h264Options({ rate = 30, gop = rate * 2 }) {
  const fixed = '-c:v libx264 -preset ultrafast -tune zerolatency -profile:v baseline -pix_fmt yuv420p -b:v 1M';
  return `${fixed} -g ${gop} -sc_threshold 0 -bf 0`.split(' ');
}

export const audioOptions = (codec) => [...AUDIO[codec].codec, '-ac', '2'];

/** A clip's length: both audio frames and groups end with it, so that its loop has no seam. */
function secondsOf({ rate = 30, gop = rate * 2 }) {
  let seconds = AUDIO_CYCLE_SECONDS;
  while ((seconds * rate) % gop !== 0) seconds += AUDIO_CYCLE_SECONDS;
  return seconds;
}

function encoding(options, seconds) {
  const { audio = 'aac', tones = [BEEPING_TONE], more = [] } = options;
  const samples = seconds * SAMPLE_RATE - AUDIO[audio].delaySamples;
  const maps = [0, ...tones.map((_, index) => index + 1)].flatMap((input) => ['-map', String(input)]);
  const video = ['-vf', `trim=duration=${seconds}`, ...h264Options(options)];
  const trimmedAudio = ['-af', `atrim=end_sample=${samples}`, '-bsf:a', 'setts=ts=PTS-STARTPTS'];
  return [...patternInputs(options), ...maps, ...video, ...trimmedAudio, ...audioOptions(audio), ...more];
}

/** Makes a file under another name first, since specs run side by side. */
function makeOnce(file, write) {
  if (fs.existsSync(file)) return;
  fs.mkdirSync(FOLDER, { recursive: true });
  const draft = `${file}.${process.pid}`;
  write(draft);
  fs.renameSync(draft, file);
}

/**
 * ffmpeg's arguments that read the test pattern in real time and copy it to an output. `audio` is `aac` or `opus`,
 * `tones` has the options of `sine` for each audio track, and `more` further options of the encoders, such as `-an`.
 */
export function loopedClip(options = {}) {
  const seconds = secondsOf(options);
  const args = encoding(options, seconds);
  const name = createHash('sha256').update(args.join(' ')).digest('hex').slice(0, 16);
  makeOnce(path.join(FOLDER, `${name}.mp4`), (draft) =>
    execFileSync('ffmpeg', ['-nostdin', '-loglevel', 'error', '-y', ...args, '-f', 'mp4', draft]),
  );
  // Debian's ffmpeg loses an audio frame's time in each round of `-stream_loop`, but not in a list.
  const list = path.join(FOLDER, `${name}.ffconcat`);
  const round = `file ${name}.mp4\nduration ${seconds}\n`;
  makeOnce(list, (draft) => fs.writeFileSync(draft, round.repeat(Math.ceil(LOOPED_SECONDS / seconds))));
  return ['-re', '-f', 'concat', '-auto_convert', '0', '-i', list, '-map', '0', '-c', 'copy'];
}
