// A stream's last hour: its charts, and where it was watched.
import { bitrate, lasted, milliseconds } from '../ui.js';
import { chart } from './chart.js';
import { h, shape } from './dom.js';
import { count, percent } from './format.js';
import { card, emptyState, note } from './widgets.js';

/** @import { Series } from './chart.js' */
/** @import { History } from './types.js' */

const COUNTRIES_SHOWN = 8;
/** A player reports once a minute, so a small audience leaves steps without a value. */
const REPORT_INTERVAL_MS = 60_000;
const countryNames = new Intl.DisplayNames('en', { type: 'region' });

/** @type {Series} */
const VIEWERS = { title: 'Viewers', read: (point) => point.viewers, format: count, minTop: 2 };
/** @type {Series} */
const INPUT = {
  title: 'Publisher’s bitrate',
  read: (point) => point.publisher?.bitrate,
  format: bitrate,
  minTop: 100_000,
};
/** @type {Series[]} */
const QUALITY = [
  { title: 'Latency', read: (point) => point.latency_ms, format: milliseconds, minTop: 100 },
  {
    title: 'Time stalled',
    read: (point) => point.rebuffering_ratio,
    format: percent,
    minTop: 0.01,
    intervalMs: REPORT_INTERVAL_MS,
  },
  { title: 'Viewers’ bitrate', read: (point) => point.bitrate, format: bitrate, minTop: 100_000 },
  { title: 'Start-up time', read: (point) => point.startup_ms, format: milliseconds, minTop: 100 },
  { title: 'WebRTC packet loss', read: (point) => point.packet_loss, format: percent, minTop: 0.01 },
];

/**
 * @param {History} history
 * @returns {Series}
 */
function watchTime({ points }) {
  const sums = new Map();
  let minutes = 0;
  for (const point of points) {
    minutes += point.watch_seconds / 60;
    sums.set(point, minutes);
  }
  const format = (/** @type {number} */ value) => (value < 1 ? lasted(value * 60) : `${count(Math.floor(value))} min`);
  return { title: 'Watch time, summed', read: (point) => sums.get(point), format, minTop: 1 };
}

/** @param {History} history */
export function charts(history) {
  if (history.points.length === 0) {
    return emptyState('Nothing in the last hour', 'Charts appear once the stream is published.');
  }
  const quality = QUALITY.map((series) => chart(series, history));
  const [latency] = quality;
  return h(
    'div',
    { class: 'charts' },
    chart(VIEWERS, history),
    chart(INPUT, history, (point) => point.publisher?.problems.join(', ') ?? ''),
    chart(watchTime(history), history),
    quality,
    !quality.some(Boolean) &&
      emptyState('No reports from players', 'Latency, start-up time and stalls appear once a player reports them.'),
    quality.some(Boolean) &&
      !latency &&
      emptyState('Latency unknown', 'The players report none, or the encoder’s timestamps are ahead of the clock.'),
  );
}

/** @param {string | null} code */
function countryName(code) {
  const isRegionCode = code !== null && /^[A-Z]{2}$/.test(code);
  const name = isRegionCode ? countryNames.of(code) : code;
  return name ?? 'Unknown';
}

/** @param {History} history */
export function countriesCard({ countries, knows_countries: isKnown }) {
  if (!isKnown) {
    return card(
      'Countries',
      note(['To see where viewers are, set ', h('code', {}, '[auth] geo'), ' to a country database on each node.']),
    );
  }
  const shares = countries.map(({ country, watch_seconds: seconds }) => ({ name: countryName(country), seconds }));
  shares.sort((a, b) => b.seconds - a.seconds);
  const rest = shares.splice(COUNTRIES_SHOWN);
  if (rest.length > 0) {
    shares.push({ name: `${rest.length} more`, seconds: rest.reduce((sum, { seconds }) => sum + seconds, 0) });
  }
  const longest = Math.max(1, ...shares.map(({ seconds }) => seconds));
  const bars = shares.map(({ name, seconds }) =>
    h(
      'li',
      {},
      h('span', {}, name),
      shape(
        'svg',
        { 'aria-hidden': 'true' },
        shape('rect', { width: `${(100 * seconds) / longest}%`, height: '100%', rx: 4 }),
      ),
      h('span', { class: 'note' }, lasted(seconds)),
    ),
  );
  return card('Countries', bars.length > 0 ? h('ul', { class: 'bars' }, bars) : note('No viewers in the last hour.'));
}
