// Figures, times and values as the console writes them.
import { lasted, number } from '../ui.js';

/** @import { Claims, Value } from './types.js' */

/** @param {number} value */
export const count = (value) => Math.round(value).toLocaleString('en');

/**
 * @param {number} value
 * @param {string} noun
 */
export const counted = (value, noun) => `${count(value)} ${noun}${value === 1 ? '' : 's'}`;

/** @param {number | null} [ratio] */
export const percent = (ratio) => number((ratio ?? NaN) * 100, 1, ' %');

/** @param {string | number} time */
export const dateTime = (time) => new Date(time).toLocaleString([], { dateStyle: 'medium', timeStyle: 'medium' });

/** @param {string} time */
export const elapsed = (time) => lasted(Math.max(0, Date.now() - Date.parse(time)) / 1000);

/** @param {string} text */
export const capitalized = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @param {string} protocol */
export const protocolName = (protocol) =>
  ['demo', 'pull'].includes(protocol) ? capitalized(protocol) : protocol.toUpperCase();

/** @param {Value} value */
export const valueText = (value) => [value ?? []].flat().join(', ');

/**
 * What a token allows.
 * @param {Claims} claims
 */
export function rightsOf(claims) {
  const rights = [];
  if (claims.admin) rights.push('admin');
  else if (claims.api) rights.push('read the API');
  for (const claim of /** @type {const} */ (['play', 'publish', 'room'])) {
    if (claims[claim]?.length) rights.push(`${claim} ${valueText(claims[claim])}`);
  }
  if (claims.max_sessions) rights.push(counted(claims.max_sessions, 'session'));
  return rights;
}
