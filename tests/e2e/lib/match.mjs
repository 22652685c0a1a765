// A broadcast encoder, whose frames have their time drawn in and carry captions and its clock; and a stream's events.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { columns } from '../../../origin/web/js/clockcode.js';
import { Program } from './processes.mjs';
import { download, downloadText, ffmpeg, scratchFolder, send } from './services.mjs';
import { until } from './wait.mjs';

export const FRAME_MS = 40;
/** The keyframe interval. In the middle of each, CC1 changes to `LINE n`. */
export const GOP_MS = 2000;
const SECONDS = 200;
let clip;

/** The header and the tags of an FLV file. */
function makeClip() {
  const path = `${scratchFolder()}/match.flv`;
  const codes = Array.from({ length: SECONDS * 25 }, (_, frame) =>
    Buffer.from(columns(frame * FRAME_MS).map((bit) => bit * 255)),
  );
  fs.writeFileSync(`${path}.gray`, Buffer.concat(codes));
  ffmpeg(`-f rawvideo -pix_fmt gray -s 36x1 -r 25 -i ${path}.gray -f lavfi -i anullsrc=r=48000:cl=mono:d=${SECONDS}
    -vf scale=320:16:flags=neighbor,setsar=1,format=yuv420p,pad=320:180:color=green
    -c:v libx264 -preset ultrafast -tune zerolatency -threads 1 -g 50 -c:a aac -aac_coder fast ${path}`);
  const file = fs.readFileSync(path);
  const tags = [];
  for (let at = 13, size; at < file.length; at += size + 15) {
    size = file.readUIntBE(at + 1, 3);
    tags.push({ kind: file[at], time: file.readUIntBE(at + 4, 3), body: file.subarray(at + 11, at + 11 + size) });
  }
  const frames = tags.filter(({ kind, body }) => kind === 9 && body[1] === 1);
  frames.forEach((tag, frame) => Object.assign(tag, { frame }));
  return { header: file.subarray(0, 13), tags };
}

const number = (value, bytes) => Buffer.from(value.toString(16).padStart(2 * bytes, '0'), 'hex');

function sei(type, ...pieces) {
  const body = Buffer.concat(pieces.map((piece) => Buffer.from(piece, 'latin1')));
  return Buffer.concat([number(body.length + 4, 4), Buffer.of(6, type, body.length), body, Buffer.of(0x80)]);
}

/** A pop-on caption of CEA-608, two bytes with each frame (ATSC A/53). */
function caption(frame) {
  const text = `LINE ${String(Math.floor(frame / 50)).padStart(3, '0')}`;
  const pair = ['\x14\x20', '\x14\x2e', '\x14\x70', ...text.match(/../g), '\x14\x2f'][(frame % 50) - 18] ?? '\0\0';
  const withParity = Buffer.from(pair).map((byte) => byte | ((byte.toString(2).split('1').length % 2) << 7));
  return sei(4, '\xb5\0\x31GA94\x03\xc1\xff\xfc', withParity, '\xff');
}

/** MISB ST 0604. */
function timeStamp(milliseconds) {
  const bytes = [...number(milliseconds * 1000, 8)].flatMap((byte, at) =>
    at > 0 && at % 2 === 0 ? [0xff, byte] : byte,
  );
  return sei(5, 'MISPmicrosectime\x1f', bytes);
}

/** Publishes by RTMP. The frame with 0 drawn in is captured at `start`, and each is sent `delayMs` after its capture. */
export function publishCamera(node, stream, { start: given, delayMs = 0 } = {}) {
  clip ??= makeClip();
  const start = given ?? Date.now() + 500;
  const args = `-v warning -fpsprobesize 0 -analyzeduration 100k -f flv -i - -c copy -f flv rtmp://127.0.0.1:${node.ports.rtmp}/${stream}`;
  const program = new Program(
    `${node.name}-${stream.slice(0, 24).replace(/\W/g, '-')}`,
    'ffmpeg',
    args.split(' '),
    {},
    'pipe',
  );
  const { stdin } = program.child;
  // One that joins later begins with the next keyframe.
  const first = Math.ceil((Date.now() - start) / GOP_MS) * GOP_MS;
  const tags = clip.tags.filter(({ kind, time, body }) => kind !== 18 && (time >= first || body[1] === 0));
  stdin.write(clip.header);
  const timer = setInterval(() => {
    while (tags[0]?.time <= Date.now() - start - delayMs) {
      const { kind, time, body, frame } = tags.shift();
      const units = frame === undefined ? [] : [caption(frame), timeStamp(start + frame * FRAME_MS)];
      const data = Buffer.concat([body.subarray(0, 5), ...units, body.subarray(5)]);
      stdin.write(
        Buffer.concat([
          Buffer.of(kind),
          number(data.length, 3),
          number(time, 3),
          Buffer.alloc(4),
          data,
          number(data.length + 11, 4),
        ]),
      );
    }
  }, 5).unref();
  for (const type of ['error', 'close']) stdin.on(type, () => clearInterval(timer));
  return Object.assign(program, { start });
}

/** The stream's date of the frame with 0 drawn in. */
export async function dateOfZero(node, stream, { start }) {
  const dates = await until(`${stream} has two segments`, async () => {
    const found = (await downloadText(`${node.url}/hls/${stream}/-/video/index.m3u8`)).match(/(?<=DATE-TIME:).*/g);
    return found.length > 1 && found;
  });
  // A segment's date is when its first frame is decoded, a frame before it is shown.
  const date = Date.parse(dates.at(-1)) + FRAME_MS;
  return date - Math.floor((date - start + 200) / GOP_MS) * GOP_MS;
}

/** Posts to `events` or `captions`, and returns the receipt. */
export async function post(node, stream, kind, body) {
  const response = await send(node, 'POST', `/api/v1/streams/${stream}/-/${kind}`, body);
  const answer = await response.json();
  assert.equal(response.status, 202, answer.detail);
  return answer;
}

/** Waits for a segment that has all of `texts`, and returns its route. With `isNew`, it has not begun yet. */
export async function segmentWith(node, stream, texts, { track = 'video', isNew = false } = {}) {
  const folder = `/hls/${stream}/-/${track}/`;
  const list = async () => (await downloadText(`${node.url}${folder}index.m3u8`)).match(/^\d+(?=\.(m4s|vtt)$)/gm);
  let after = isNew ? Number((await until(`${folder} is listed`, list)).at(-1)) + 1 : -1;
  const probe = async () => {
    for (const seq of (await list()).map(Number).filter((one) => one > after)) {
      after = seq;
      const route = `${folder}${seq}.${track.includes('~') ? 'vtt' : 'm4s'}`;
      const bytes = await download(node.url + route);
      if (texts.every((text) => bytes.includes(text))) return route;
    }
    return null;
  };
  return until(`${folder} at ${node.name} has ${texts}`, probe, 40_000);
}

/** Runs in a page: defines `drawn(video)`, the time that is drawn into the frame on screen, or NaN without one. */
export function defineDrawn() {
  const context = new OffscreenCanvas(36, 1).getContext('2d', { willReadFrequently: true });
  context.imageSmoothingEnabled = false;
  window.drawn = (video) => {
    context.clearRect(0, 0, 36, 1);
    context.drawImage(video, 0, 4, video.videoWidth, 1, 0, 0, 36, 1);
    const { data } = context.getImageData(2, 0, 24, 1);
    if (data[3] === 0) return NaN;
    const bits = data.filter((_, at) => at % 4 === 0);
    return 40 * Math.round(bits.reduce((value, level) => 2 * value + Number(level > 127), 0) / 40);
  };
}
