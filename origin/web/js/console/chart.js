// Draws one figure of a stream's history as an SVG line chart.
import { h, shape } from './dom.js';

/** @import { History, Point } from './types.js' */
/** @typedef {{title: string, read: (point: Point) => number | null | undefined, format: (value: number) => string, minTop: number, intervalMs?: number}} Series */
/** @typedef {{time: number, value: number}} Sample */

/** The plot's own units. It is stretched to its card, so the labels are HTML. */
const SIZE = 1000;
const MINUTE_MS = 60_000;

/**
 * The next round number whose half is round too.
 * @param {number} value
 */
function roundUp(value) {
  const magnitude = 10 ** Math.floor(Math.log10(value));
  const factor = [1, 2, 4, 6, 8].find((candidate) => candidate * magnitude >= value) ?? 10;
  return factor * magnitude;
}

/**
 * Splits samples where steps are missing, so that no line crosses an outage.
 * @param {Sample[]} samples
 * @param {number} stepMs
 */
function runsOf(samples, stepMs) {
  /** @type {Sample[][]} */
  const runs = [];
  let previous = -Infinity;
  for (const sample of samples) {
    if (sample.time - previous > stepMs * 1.5) runs.push([]);
    runs[runs.length - 1].push(sample);
    previous = sample.time;
  }
  return runs;
}

/**
 * Null if the series has no value.
 * @param {Series} series
 * @param {History} history with at least one point
 * @param {(point: Point) => string} [problemOf] marks the steps for which it has a text
 */
export function chart({ title, read, format, minTop, intervalMs }, { points, step_seconds: stepSeconds }, problemOf) {
  const stepMs = stepSeconds * 1000;
  const end = points[points.length - 1].time;
  const start = Math.min(points[0].time, end - MINUTE_MS);
  const samples = points
    .map((point) => ({ time: point.time, value: read(point) ?? NaN }))
    .filter(({ value }) => Number.isFinite(value));
  const latest = samples.at(-1);
  if (!latest) return null;
  const caption = h('figcaption', {}, title, h('strong', {}, format(latest.value)));

  const peak = Math.max(...samples.map(({ value }) => value));
  const top = roundUp(Math.max(peak, minTop));
  const xOf = (/** @type {number} */ time) => Math.round(((time - start) / (end - start)) * SIZE);
  const clock = new Intl.DateTimeFormat([], {
    timeStyle: end - start < 5 * MINUTE_MS ? 'medium' : 'short',
    hourCycle: 'h23',
  });
  const curves = runsOf(samples, intervalMs ?? stepMs).map((run) => {
    const corners = run.map(({ time, value }) => `${xOf(time)} ${Math.round(SIZE * (1 - value / top))}`);
    const line = `M${corners.join('L')}`;
    return [
      shape('path', { class: 'area', d: `${line}V${SIZE}H${xOf(run[0].time)}Z` }),
      shape('path', { class: run.length === 1 ? 'line dot' : 'line', d: `${line}h0` }),
    ];
  });
  const steps = points.map((point) => {
    const value = read(point) ?? null;
    const problem = problemOf?.(point);
    if (value === null && !problem) return null;
    const left = Math.max(0, xOf(point.time - stepMs / 2));
    const right = Math.min(SIZE, xOf(point.time + stepMs / 2));
    const text = [clock.format(point.time), value !== null && format(value), problem].filter(Boolean).join(' · ');
    return shape(
      'rect',
      { class: problem && 'problem', x: left, width: right - left, height: SIZE },
      shape('title', {}, text),
    );
  });
  const label = `${title}: last ${format(latest.value)}, at most ${format(peak)}`;
  return h(
    'figure',
    { class: 'card chart' },
    caption,
    h(
      'div',
      { class: 'axis y', 'aria-hidden': 'true' },
      [format(top), format(top / 2), '0'].map((text) => h('span', {}, text)),
    ),
    shape(
      'svg',
      { viewBox: `0 0 ${SIZE} ${SIZE}`, preserveAspectRatio: 'none', role: 'img', 'aria-label': label },
      shape('path', { class: 'grid', d: `M0 0H${SIZE}M0 ${SIZE / 2}H${SIZE}M0 ${SIZE}H${SIZE}` }),
      shape('g', {}, curves),
      shape('g', {}, steps),
    ),
    h(
      'div',
      { class: 'axis x' },
      [start, end].map((time) => h('span', {}, clock.format(time))),
    ),
  );
}
