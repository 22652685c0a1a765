// A worker that ticks at a frame rate: a page's own timers are throttled in a background tab.

let timer = 0;

/** @param {MessageEvent<number>} event */
self.onmessage = ({ data: fps }) => {
  clearTimeout(timer);
  if (!fps) return;
  const startedAt = performance.now();
  let tick = 0;
  const next = () => {
    self.postMessage(tick);
    // Schedule from the start time, not from the last tick, so that delays do not accumulate.
    const now = performance.now();
    tick = Math.max(tick + 1, Math.floor(((now - startedAt) * fps) / 1000));
    timer = setTimeout(next, startedAt + (tick * 1000) / fps - now);
  };
  next();
};
