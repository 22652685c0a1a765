// The check's report for support: plain text, without the token.
import { verdictOf } from './check-verdict.js';

/** @import { Failure, Results, StepName } from './check-types.js' */

/** @type {[StepName, string][]} */
const SECTIONS = [
  ['server', 'Server'],
  ['room', 'Room'],
  ['webrtc', 'WebRTC'],
  ['http', 'HTTP (MSE)'],
  ['native', 'Native HLS'],
];
/** A browser's error may quote an address with a token, or with a pass, which grants access too. */
const CREDENTIALS = /([?&](?:token|jwt)=|\/-\/~)[^\s&/"']+/g;
const REMOVED = '[removed]';

/** @param {unknown} value */
function valueText(value) {
  if (typeof value === 'boolean') return value ? 'yes' : 'no';
  if (typeof value === 'number') return String(Math.round(value * 10) / 10);
  return String(value ?? '');
}

/**
 * Those of the values that are known, each with its name.
 * @param {object} values
 * @param {string} separator
 */
function namedValues(values, separator) {
  const texts = Object.entries(values).map(([name, value]) => [name, valueText(value)]);
  return texts.filter(([, text]) => text).map((pair) => pair.join(separator));
}

/**
 * @param {string} title
 * @param {{failure?: Failure} | undefined} result
 */
function sectionOf(title, result) {
  if (!result) return `${title}: not tested`;
  const { failure, ...figures } = result;
  const outcome = failure ? `${failure.code} (${failure.reason || 'no reason given'})` : 'ok';
  const details = namedValues(figures, '=').join(' ');
  return `${title}: ${outcome}\n  ${details}`.trimEnd();
}

/**
 * @param {Results} results
 * @param {{page: string, token: string | null, time: Date}} context `page` is the address without its query
 */
export function reportOf(results, { page, token, time }) {
  const { headline, summary } = verdictOf(results);
  const lines = [
    'Headwater device check',
    `Verdict: ${headline}. ${summary}`,
    `Time: ${time.toISOString()}`,
    `Page: ${page}`,
    `Token: ${token ? 'given' : 'none'}`,
    '',
    ...SECTIONS.map(([name, title]) => sectionOf(title, results[name])),
    '',
    ...namedValues(results.device.details, ': '),
  ];
  const report = lines.join('\n').replace(CREDENTIALS, `$1${REMOVED}`);
  return token ? report.replaceAll(token, REMOVED) : report;
}
