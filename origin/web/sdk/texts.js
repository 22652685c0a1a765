// The texts of `<headwater-player>`, which a page may replace.
import { MESSAGES } from './errors.js';

export const STATE_MESSAGES = {
  connecting: 'Connecting',
  reconnecting: 'Reconnecting',
  buffering: 'Buffering',
  paused: 'Paused',
  away: 'The stream is interrupted',
};

/** By a control's name, a state or an error's code. `{…}` stands for a value. */
export const PLAYER_TEXTS = {
  player: 'Video player',
  video: 'Live video',
  recording: 'Recording',
  start: 'Start playing',
  play: 'Play',
  pause: 'Pause',
  replay: 'Play again',
  mute: 'Mute',
  unmute: 'Unmute',
  muted: 'Audio is off',
  unmuted: 'Audio is on',
  'audio-on': 'Turn audio on',
  'audio-only': 'Audio only',
  volume: 'Volume',
  live: 'Live',
  latency: 'Latency',
  'go-live': 'Back to live',
  time: 'Time',
  behind: '{time} behind live',
  elapsed: '{time} of {length}',
  language: 'Audio language',
  captions: 'Captions',
  'captions-off': 'Captions off',
  angle: 'Camera',
  replaying: 'Replay',
  'end-replay': 'Back',
  quality: 'Quality',
  auto: 'Auto',
  'auto-highest': 'Auto: {height}p',
  'auto-connection': 'Auto: {height}p, limited by your connection',
  'auto-chosen': 'Auto: {height}p, switching',
  pip: 'Picture in picture',
  'leave-pip': 'Leave picture in picture',
  fullscreen: 'Full screen',
  'leave-fullscreen': 'Leave full screen',
  pay: 'Continue watching',
  ad: 'Ad',
  'ad-link': 'Ad · Learn more',
  ...STATE_MESSAGES,
  ...MESSAGES,
};

/** @typedef {typeof PLAYER_TEXTS} PlayerTexts */
/** @typedef {(key: keyof PlayerTexts, values?: Record<string, string | number>) => string} Translate */
