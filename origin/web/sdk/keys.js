// The keys of `<headwater-player>`.

/** @import { Controls } from './controls.js' */

/** @type {Partial<Record<string, (controls: Controls) => void>>} */
const TOGGLES = {
  ' ': (controls) => controls.togglePlay(),
  k: (controls) => controls.togglePlay(),
  m: (controls) => controls.toggleMute(),
  c: (controls) => controls.sports?.captions.toggle(),
  f: (controls) => controls.toggleFullscreen(),
  i: (controls) => controls.togglePictureInPicture(),
};
/**
 * Seconds.
 * @type {Partial<Record<string, number>>}
 */
const SKIPS = {
  arrowleft: -10,
  j: -10,
  arrowright: 10,
  l: 10,
  pagedown: -60,
  pageup: 60,
  home: -Infinity,
  end: Infinity,
};
/** @type {Partial<Record<string, number>>} */
const STEPS = { arrowup: 1, arrowdown: -1 };

/**
 * Acts on a key, unless the focused control has its own use for it.
 * @param {Controls} controls
 * @param {KeyboardEvent} event
 */
export function onKey(controls, event) {
  const key = event.key.toLowerCase();
  const target = /** @type {Element} */ (event.target);
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  const toggle = TOGGLES[key];
  const step = STEPS[key];
  const skip = SKIPS[key] ?? (step && target.matches('.time') ? step * 10 : 0);
  const pressesButton = key === ' ' && target.matches('button');
  const movesVolume = key.length > 1 && target.matches('.volume');
  if (pressesButton || movesVolume) return;
  if (toggle) {
    if (!event.repeat) toggle(controls);
  } else if (skip) {
    if (!controls.skip(skip)) return;
  } else if (step) {
    controls.setVolume(controls.audible.volume + step / 10);
  } else {
    return;
  }
  event.preventDefault();
}
