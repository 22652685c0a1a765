// The test pattern: colour bars, motion, a clock with its barcode, and a beep every second.
import { nodeTime } from './clock.js';
import { draw as drawCode } from './clockcode.js';
import { twoDigits } from './ui.js';

/** @import { Source } from './types.js' */

/**
 * @typedef {object} PatternOptions
 * @property {number} width
 * @property {number} height
 * @property {number} fps
 * @property {string} label
 * @property {boolean} withCode whether to draw the barcode
 * @property {boolean} withAudio
 */

const BARS = ['#c0c0c0', '#c0c000', '#00c0c0', '#00c000', '#c000c0', '#c00000', '#0000c0'];
const TONE_HZ = 440;
const BEEP_HZ = 880;

/** @param {number} now */
function clock(now) {
  const date = new Date(now);
  const time = [date.getHours(), date.getMinutes(), date.getSeconds()].map(twoDigits).join(':');
  const milliseconds = String(date.getMilliseconds()).padStart(3, '0');
  return `${time}.${milliseconds}`;
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {PatternOptions} options
 * @param {OffscreenCanvas} background
 * @param {number} frame
 * @param {number} now
 */
function drawFrame(context, { width, height, label, withCode }, background, frame, now) {
  context.drawImage(background, 0, 0);

  // A moving ball makes a frozen frame obvious.
  const phase = (now % 4000) / 4000;
  const radius = height / 14;
  const x = radius + (width - 2 * radius) * (phase < 0.5 ? phase * 2 : 2 - phase * 2);
  const bounce = Math.abs(Math.sin(now / 420));
  context.fillStyle = '#f5b301';
  context.beginPath();
  context.arc(x, height * (0.52 - 0.2 * bounce), radius, 0, Math.PI * 2);
  context.fill();

  // A bar that fills once a second.
  context.fillStyle = '#46bdd2';
  context.fillRect(0, Math.floor(height * 0.94), (width * (now % 1000)) / 1000, Math.ceil(height * 0.06));

  const size = Math.round(height / 8);
  context.font = `600 ${size}px ui-monospace, "Liberation Mono", Menlo, monospace`;
  context.textBaseline = 'middle';
  context.textAlign = 'center';
  context.fillStyle = '#fff';
  context.fillText(clock(now), width / 2, height * 0.74);
  context.font = `500 ${Math.round(size / 2.4)}px system-ui, sans-serif`;
  context.fillStyle = '#a9bac8';
  context.fillText(`${label} · frame ${frame}`, width / 2, height * 0.86);
  if (withCode) drawCode(context, width, height, now);
}

/**
 * @param {number} width
 * @param {number} height
 */
function drawBackground(width, height) {
  const canvas = new OffscreenCanvas(width, height);
  const context = canvas.getContext('2d', { alpha: false });
  if (!context) throw new Error('This browser has no 2D canvas.');
  context.fillStyle = '#10181f';
  context.fillRect(0, 0, width, height);
  const barWidth = width / BARS.length;
  BARS.forEach((colour, i) => {
    context.fillStyle = colour;
    context.fillRect(Math.floor(i * barWidth), 0, Math.ceil(barWidth), Math.floor(height * 0.6));
  });
  return canvas;
}

/** A quiet tone, with a beep on every full second. */
function startTone() {
  const context = new AudioContext({ latencyHint: 'interactive' });
  const output = context.createMediaStreamDestination();
  const tone = new OscillatorNode(context, { frequency: TONE_HZ });
  const toneGain = new GainNode(context, { gain: 0.05 });
  const beep = new OscillatorNode(context, { frequency: BEEP_HZ });
  const beepGain = new GainNode(context, { gain: 0 });
  tone.connect(toneGain).connect(output);
  beep.connect(beepGain).connect(output);
  tone.start();
  beep.start();
  const schedule = () => {
    const at = context.currentTime + (1000 - (nodeTime() % 1000)) / 1000;
    beepGain.gain.setValueAtTime(0.25, at);
    beepGain.gain.setValueAtTime(0, at + 0.08);
  };
  schedule();
  const timer = setInterval(schedule, 1000);
  context.resume();
  // After an autostart, the browser keeps audio suspended until a user gesture.
  for (const name of ['pointerdown', 'keydown']) {
    window.addEventListener(name, () => context.resume(), { once: true });
  }
  return {
    track: output.stream.getAudioTracks()[0],
    stop() {
      clearInterval(timer);
      context.close();
    },
  };
}

/**
 * Starts the pattern.
 * @param {PatternOptions} options
 * @returns {Source}
 */
export function startPattern(options) {
  const canvas = document.createElement('canvas');
  canvas.width = options.width;
  canvas.height = options.height;
  const context = canvas.getContext('2d', { alpha: false });
  if (!context) throw new Error('This browser has no 2D canvas.');
  const background = drawBackground(options.width, options.height);
  const stream = canvas.captureStream(0);
  const [video] = stream.getVideoTracks();
  video.contentHint = 'motion';
  let frame = 0;
  const ticker = new Worker('/assets/js/ticker.js');
  ticker.onmessage = () => {
    drawFrame(context, options, background, frame, nodeTime());
    frame += 1;
    // Firefox has `requestFrame` on the stream, not the track.
    if (video.requestFrame) video.requestFrame();
    else stream.requestFrame?.();
    ticker.postMessage('done');
  };
  ticker.postMessage(options.fps);
  const tone = options.withAudio ? startTone() : null;
  if (tone) stream.addTrack(tone.track);
  return {
    stream,
    stop() {
      ticker.terminate();
      tone?.stop();
      for (const track of stream.getTracks()) track.stop();
    },
  };
}
