// A worker that ticks at a frame rate: a page's own timers are throttled in a background tab.

/** A page that is this many ticks behind gets no more: they would queue up in front of its other work. */
const PENDING_MAX = 2;

let timer = 0;
let pending = 0;

/** @param {MessageEvent<number | 'done'>} event the frame rate, or that the page has handled a tick */
self.onmessage = ({ data: fps }) => {
  if (fps === 'done') {
    pending -= 1;
    return;
  }
  clearTimeout(timer);
  if (!fps) return;
  const startedAt = performance.now();
  let tick = 0;
  const next = () => {
    if (pending < PENDING_MAX) {
      pending += 1;
      self.postMessage(tick);
    }
    // Schedule from the start time, not from the last tick, so that delays do not accumulate.
    const now = performance.now();
    tick = Math.max(tick + 1, Math.floor(((now - startedAt) * fps) / 1000));
    timer = setTimeout(next, startedAt + (tick * 1000) / fps - now);
  };
  next();
};
