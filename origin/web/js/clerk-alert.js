// Makes a bid that the clerk did not enter hard to miss: the screen's edge lights up, with a chime if wanted.
import { on } from './room-page.js';
import { find } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */

const GLOW_MS = 1400;
/** Keeps a run of bids below three flashes a second. */
const GLOW_AGAIN_AFTER_MS = 400;
const CHIME = { hertz: 880, volume: 0.2, seconds: 0.35 };

/** @param {AudioContext} context */
function chime(context) {
  const end = context.currentTime + CHIME.seconds;
  const tone = new OscillatorNode(context, { frequency: CHIME.hertz });
  const volume = new GainNode(context);
  volume.gain.setValueAtTime(CHIME.volume, context.currentTime).exponentialRampToValueAtTime(0.001, end);
  tone.connect(volume).connect(context.destination);
  tone.start();
  tone.stop(end);
}

/** @param {Room} room */
export function announceBids(room) {
  const wantsChime = find('#use-chime', HTMLInputElement);
  /** @type {AudioContext | undefined} */
  let audio;
  let lastAt = -Infinity;
  const ring = () => {
    if (wantsChime.checked) chime((audio ??= new AudioContext()));
  };
  wantsChime.addEventListener('change', ring);
  on(room, 'bid', ({ source }) => {
    if ((source !== 'online' && source !== 'max') || performance.now() - lastAt < GLOW_AGAIN_AFTER_MS) return;
    lastAt = performance.now();
    find('#flash').dataset.source = source;
    find('#flash').animate({ opacity: [1, 1, 0] }, GLOW_MS);
    ring();
  });
}
