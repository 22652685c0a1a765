// Compares decoded frames with those that were sent.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/** Runs ffmpeg or ffprobe without holding up this process's servers. Arguments are separated by spaces. */
function run(program, args, seconds = 0, encoding = 'utf8') {
  const options = { encoding, maxBuffer: 64 << 20, timeout: 60_000 + seconds * 1000, killSignal: 'SIGKILL' };
  return promisify(execFile)(program, `-hide_banner ${args}`.split(/\s+/), options);
}

/** The checksums of the decoded video of `input`, which may have options after it, and last `seconds`. */
export async function frameChecksums(input, seconds = 0) {
  const { stdout } = await run(
    'ffmpeg',
    `-nostdin -v error ${input} -map 0:v:0 -fps_mode passthrough -f framemd5 -`,
    seconds,
  );
  return stdout.match(/(?<=, )[\da-f]{32}$/gm) ?? [];
}

/** What ffprobe says of the tracks of a file or a URL. */
export async function tracksOf(input) {
  return JSON.parse((await run('ffprobe', `-v error -show_streams -of json ${input}`)).stdout).streams;
}

/** The frequency of the tone in 1.5 s of an audio track, from `fromSeconds` on; 0 for silence. */
export async function toneOf(input, track = 0, fromSeconds = 0.5) {
  const filter = `atrim=${fromSeconds}:${fromSeconds + 1.5},aresample=48000,astats=measure_overall=none:measure_perchannel=Zero_crossings_rate`;
  const { stderr } = await run('ffmpeg', `-nostdin -t 3 ${input} -map 0:a:${track} -af ${filter} -f null -`);
  return Number(/Zero crossings rate: ([\d.]+)/.exec(stderr)[1]) * 24_000;
}

export async function assertTone(input, hertz, track = 0, fromSeconds = undefined) {
  const tone = await toneOf(input, track, fromSeconds);
  assert.ok(Math.abs(tone - hertz) < 20, `${input} has ${tone} Hz, not ${hertz}`);
}

/** The share of the energy of `samples` that a tone has which advances by `radians` with each. */
function toneShare(samples, radians) {
  const sum = (weight) => samples.reduce((total, sample, at) => total + sample * weight(at), 0);
  const tone = sum((at) => Math.sin(at * radians)) ** 2 + sum((at) => Math.cos(at * radians)) ** 2;
  return (2 * tone) / (samples.length * sum((at) => samples[at])) || 0;
}

/** When, in seconds, a steady tone is interrupted: by silence, or by the jump in phase that a lost packet leaves. */
export async function toneBreaks(input, hertz, seconds) {
  const rate = 8000;
  const window = 200;
  // The decoder settles in the first half second.
  const filter = `aresample=${rate},atrim=start_sample=${rate / 2}:end_sample=${rate / 2 + seconds * rate}`;
  const args = `-nostdin -v error -t ${seconds + 3} ${input} -map 0:a:0 -af ${filter} -ac 1 -f f32le -`;
  const { stdout } = await run('ffmpeg', args, seconds, 'buffer');
  const samples = new Float32Array(new Uint8Array(stdout).buffer);
  assert.equal(samples.length / rate, seconds, `the audio of ${input} ends early`);
  const breaks = [];
  for (let at = 0; at + window <= samples.length; at += window / 2) {
    if (toneShare(samples.subarray(at, at + window), (2 * Math.PI * hertz) / rate) < 0.9) breaks.push(at / rate);
  }
  return breaks;
}

/** How often `frames` skip some of `sent`, which is sent in a loop. Fails if one was never sent. */
export function breaksIn(frames, sent, what) {
  const numbers = frames.map((frame) => sent.indexOf(frame));
  assert.ok(frames.length > 0 && !numbers.includes(-1), `${what} has frames that were not sent: ${numbers}`);
  return numbers.filter((number, at) => at > 0 && number !== (numbers[at - 1] + 1) % sent.length).length;
}

/** Takes out the repeats and stills with which the node has filled pauses, and counts those pauses. */
export function withoutFillers(frames, sent) {
  const isFiller = (at) => at >= 0 && (!sent.includes(frames[at]) || frames[at] === frames[at - 1]);
  return {
    frames: frames.filter((_, at) => !isFiller(at)),
    pauses: frames.filter((_, at) => isFiller(at) && !isFiller(at - 1)).length,
  };
}
