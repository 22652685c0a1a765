// ffmpeg as a publisher, by SRT, RTMP and WHIP.
import { BAND_DIVISOR, COLUMNS, VALUE_BITS, check } from '../../../origin/web/js/clockcode.js';
import { audioOptions, h264Options, livePattern, loopedClip } from './clips.mjs';
import { Program } from './processes.mjs';
import { STATIC_FFMPEG } from './tools.mjs';

/** Debian's ffmpeg. */
const FFMPEG = 'ffmpeg';

const QUIET = ['-hide_banner', '-nostdin', '-loglevel', 'warning'];

/**
 * ffmpeg's arguments up to the output, for the options of `loopedClip`. With `clock` the frames carry the clock code of
 * `clockcode.js`, which takes a live encoder.
 */
function pattern(options) {
  const { clock = false, size = '640x360', audio = 'aac', more = [] } = options;
  if (!clock) return [...QUIET, ...loopedClip(options)];
  const video = ['-vf', clockFilter(size, Date.now()), ...h264Options(options)];
  return [...QUIET, ...livePattern(options), '-map', '0', '-map', '1', ...video, ...audioOptions(audio), ...more];
}

/** A filter that draws the clock code, counting from `startMs`: one box per column, white where its bit is set. */
function clockFilter(size, startMs) {
  const [width, height] = size.split('x').map(Number);
  const box = (column, columns, colour, when) => {
    const x = Math.floor((column * width) / COLUMNS);
    const w = Math.floor(((column + columns) * width) / COLUMNS) - x;
    return `drawbox=x=${x}:y=0:w=${w}:h=${Math.floor(height / BAND_DIVISOR)}:color=${colour}:t=fill${when}`;
  };
  const value = `st(0,floor(mod(${startMs % 2 ** VALUE_BITS}+t*1000,${2 ** VALUE_BITS})))`;
  const odd = (sum) => `:enable='${value};mod(${sum.join('+')},2)'`;
  const bit = (index) => `floor(ld(0)/${2 ** index})`;
  const indexes = Array.from({ length: VALUE_BITS }, (_, i) => VALUE_BITS - 1 - i);
  const boxes = indexes.map((index, i) => box(2 + i, 1, 'white', odd([bit(index)])));
  // Each bit of the check is the parity of some of the value's bits, and a constant.
  for (let i = 0; i < 8; i += 1) {
    const bitOf = (byte) => (byte >> (7 - i)) & 1;
    const counted = indexes.filter((index) => bitOf(check(2 ** index) ^ check(0)));
    boxes.push(box(2 + VALUE_BITS + i, 1, 'white', odd([bitOf(check(0)), ...counted.map(bit)])));
  }
  const ends = [0, COLUMNS - 1].map((column) => box(column, 1, 'white', ''));
  return [box(0, COLUMNS, 'black', ''), ...ends, ...boxes].join(',');
}

/** `host` is the node's address. */
export function publishSrt(name, node, stream, { host = '127.0.0.1', ...options } = {}) {
  const query = new URLSearchParams({
    mode: 'caller',
    streamid: `publish:${stream}`,
    // ffmpeg takes microseconds.
    ...(options.latencyMs ? { latency: String(options.latencyMs * 1000) } : {}),
    ...(options.passphrase ? { passphrase: options.passphrase, pbkeylen: '32' } : {}),
  });
  return new Program(name, FFMPEG, [
    ...pattern(options),
    '-f',
    'mpegts',
    `srt://${host}:${node.ports.srt}?${decodeURIComponent(query)}`,
  ]);
}

/** An RTMP stream name has two parts: application and key. Another server at `alsoToPort` gets the same frames. */
export function publishRtmp(name, node, stream, { host = '127.0.0.1', alsoToPort, ...options } = {}) {
  const [url, other] = [node.ports.rtmp, alsoToPort].map((port) => `rtmp://${host}:${port}/${stream}`);
  // `tee` would pass on the codec tags of MP4 instead of FLV's.
  const both = [
    '-flags',
    '+global_header',
    '-tag:v',
    '7',
    '-tag:a',
    '10',
    '-f',
    'tee',
    `[f=flv]${url}|[f=flv]${other}`,
  ];
  return new Program(name, FFMPEG, [...pattern(options), ...(alsoToPort ? both : ['-f', 'flv', url])]);
}

/** Loops a file's video by RTMP, which leaves the CPU to the transcoder and the player. */
export function publishFile(name, node, stream, file) {
  const input = `-nostdin -loglevel warning -re -stream_loop -1 -i ${file} -re -f lavfi -i sine=r=48000`;
  const output = `-c:v copy -c:a aac -aac_coder fast -b:a 96k -ac 2 -f flv rtmp://127.0.0.1:${node.ports.rtmp}/${stream}`;
  return new Program(name, FFMPEG, `${input} ${output}`.split(' '));
}

export function publishWhip(name, node, stream, options = {}) {
  return new Program(name, STATIC_FFMPEG, [
    ...pattern({ ...options, audio: 'opus' }),
    '-f',
    'whip',
    `${node.url}/whip/${stream}`,
  ]);
}

/**
 * Publishes with the encoder options `codec`, by SRT if the stream's name begins with `srt/`, and else by RTMP. The
 * encoder runs live, since a file would change how its headers arrive.
 */
export function publishAs(name, node, stream, codec, options = {}) {
  const target = stream.startsWith('srt/')
    ? ['-f', 'mpegts', `srt://127.0.0.1:${node.ports.srt}?mode=caller&streamid=publish:${stream}`]
    : ['-f', 'flv', `rtmp://127.0.0.1:${node.ports.rtmp}/${stream}`];
  return new Program(name, STATIC_FFMPEG, [
    ...QUIET,
    ...livePattern(options),
    '-pix_fmt',
    'yuv420p',
    ...codec.split(' '),
    ...audioOptions('aac'),
    ...target,
  ]);
}
