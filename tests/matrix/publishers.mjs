// The publishers of the matrix: real programs that send H.264 at 15 fps with a keyframe every two seconds, and audio.
import path from 'node:path';
import { Program } from '../e2e/lib/processes.mjs';
import { leave, publishPattern } from '../e2e/lib/fixture.mjs';
import { STATIC_FFMPEG } from '../e2e/lib/tools.mjs';

export const FPS = 15;
const KEYFRAMES = String(2 * FPS);
/** Debian's ffmpeg. */
const FFMPEG = 'ffmpeg';
/** The Python that has GStreamer's bindings. */
const DEBIAN_PYTHON = '/usr/bin/python3';

const x264 = [
  '-c:v',
  'libx264',
  '-preset',
  'ultrafast',
  '-tune',
  'zerolatency',
  '-pix_fmt',
  'yuv420p',
  '-profile:v',
  'baseline',
  '-b:v',
  '400k',
  '-g',
  KEYFRAMES,
  '-sc_threshold',
  '0',
  '-bf',
  '0',
  '-threads',
  '1',
];
const aac = ['-c:a', 'aac', '-b:a', '96k', '-ac', '2'];
const opus = ['-c:a', 'libopus', '-b:a', '64k', '-ac', '2'];

function ffmpeg(name, command, size, output) {
  return new Program(name, command, [
    '-hide_banner',
    '-nostdin',
    '-loglevel',
    'warning',
    '-re',
    '-f',
    'lavfi',
    '-i',
    `testsrc2=size=${size.join('x')}:rate=${FPS}`,
    '-re',
    '-f',
    'lavfi',
    '-i',
    'sine=frequency=440:sample_rate=48000',
    ...output,
  ]);
}

const srt = (node, stream) => `srt://127.0.0.1:${node.ports.srt}?mode=caller&streamid=publish:${stream}`;

/** A pipeline of `gst-launch-1.0`, whose muxer is called `mux`. */
function gstreamer(name, [width, height], audio, output) {
  const pipeline = `videotestsrc is-live=true pattern=ball ! video/x-raw,width=${width},height=${height},framerate=${FPS}/1
    ! x264enc tune=zerolatency speed-preset=ultrafast key-int-max=${KEYFRAMES} bitrate=400 threads=1
    ! video/x-h264,profile=baseline ! h264parse ! queue ! mux.
    audiotestsrc is-live=true volume=0.1 ! audio/x-raw,rate=48000,channels=2 ! ${audio} ! queue ! mux.
    ${output}`;
  return new Program(name, 'gst-launch-1.0', ['-e', ...pipeline.split(/\s+/)]);
}

/** Each takes `(name, fixture, stream, [width, height])`, starts publishing, and returns an object with `stop`. */
export const PUBLISHERS = {
  chromium: async (name, fixture, stream, [width, height]) => {
    const page = await publishPattern(fixture, stream, { width, height, fps: FPS, bitrate: 400_000 });
    return { stop: () => leave(page) };
  },
  'ffmpeg-whip': (name, { node }, stream, size) =>
    ffmpeg(name, STATIC_FFMPEG, size, [...x264, ...opus, '-f', 'whip', `${node.url}/whip/${stream}`]),
  'ffmpeg-srt': (name, { node }, stream, size) =>
    ffmpeg(name, FFMPEG, size, [...x264, ...aac, '-f', 'mpegts', srt(node, stream)]),
  'ffmpeg-rtmp': (name, { node }, stream, size) =>
    ffmpeg(name, FFMPEG, size, [...x264, ...aac, '-f', 'flv', `rtmp://127.0.0.1:${node.ports.rtmp}/${stream}`]),
  // Like hardware encoders: constant bitrate, several slices per frame, many audio frames per PES packet.
  'ffmpeg-ts': (name, { node }, stream, size) =>
    ffmpeg(name, FFMPEG, size, [
      ...x264,
      '-x264-params',
      'slices=4',
      ...aac,
      '-f',
      'mpegts',
      '-muxrate',
      '1500k',
      '-pes_payload_size',
      '8000',
      srt(node, stream),
    ]),
  'gstreamer-whip': (name, { node }, stream, size) =>
    new Program(name, DEBIAN_PYTHON, [
      path.join(import.meta.dirname, 'whip.py'),
      `${node.url}/whip/${stream}`,
      ...size.map(String),
      String(FPS),
    ]),
  'gstreamer-srt': (name, { node }, stream, size) =>
    gstreamer(
      name,
      size,
      'avenc_aac ! aacparse',
      `mpegtsmux name=mux alignment=7 ! srtsink uri=srt://127.0.0.1:${node.ports.srt} mode=caller streamid=publish:${stream}`,
    ),
  'gstreamer-rtmp': (name, { node }, stream, size) =>
    gstreamer(
      name,
      size,
      'avenc_aac ! aacparse',
      `flvmux name=mux streamable=true ! rtmp2sink location=rtmp://127.0.0.1:${node.ports.rtmp}/${stream}`,
    ),
};
