// Makes a bid that the clerk did not enter hard to miss: the screen's edge lights up, with a chime if wanted.
import { on } from './room-page.js';
import { find } from './ui.js';

/** @import { Room } from '../sdk/headwater.js' */

/** A run of bids keeps the edge lit, so that it never flickers. */
const GLOW_MS = 900;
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
  const edge = find('#flash');
  let timer = 0;
  const ring = () => {
    if (!wantsChime.checked) return;
    audio ??= new AudioContext();
    chime(audio);
  };
  wantsChime.addEventListener('change', ring);
  on(room, 'bid', ({ source }) => {
    if (source !== 'online' && source !== 'max') return;
    // A maximum's answer to an internet bid needs no second chime.
    if (source === 'online' || edge.hidden) ring();
    edge.dataset.source = source;
    edge.hidden = false;
    clearTimeout(timer);
    timer = setTimeout(() => edge.toggleAttribute('hidden', true), GLOW_MS);
  });
}
