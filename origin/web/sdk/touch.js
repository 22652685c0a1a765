// What differs for a finger.

const DOUBLE_TAP_MS = 500;

/** Whether the device is mainly used by touch. */
export const isTouchDevice = () => matchMedia('(pointer: coarse)').matches;

/** Call it when a tap uncovers the page. The second half of a double tap would hit what lies there, such as a bid button. */
export function dropSecondTap() {
  if (!isTouchDevice()) return;
  const drop = (/** @type {Event} */ event) => {
    event.preventDefault();
    event.stopImmediatePropagation();
  };
  window.addEventListener('click', drop, { capture: true, signal: AbortSignal.timeout(DOUBLE_TAP_MS) });
}
