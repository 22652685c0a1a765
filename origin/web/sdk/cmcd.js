// Formats a player's figures as Common Media Client Data (CTA-5004).

/** @import { PlayerState, PlayerStats } from './types.js' */

/** Keys whose values are tokens, written without quotes. */
const CMCD_TOKENS = ['e', 'ot', 'sf', 'st', 'sta'];
/** Keys whose values are lists. */
const CMCD_LISTS = ['bl', 'br', 'bsa', 'bsda', 'mtp'];
/** @type {Partial<Record<PlayerState, string>>} */
const CMCD_STATES = { idle: 'q', failed: 'f', paused: 'a', waiting: 'w', ended: 'w', away: 'w', playing: 'p' };

/**
 * @param {PlayerState} state
 * @param {boolean} hasStarted
 */
export const cmcdState = (state, hasStarted) => CMCD_STATES[state] ?? (hasStarted ? 'r' : 's');

/** @param {number | null | undefined} value */
const hundreds = (value) => (typeof value === 'number' ? Math.round(value / 100) * 100 : null);

/**
 * @param {PlayerStats} stats
 * @param {Record<string, string | number | boolean | null>} more
 */
export function formatCmcd({ bitrate, bufferMs, throughput, rate, latencyMs, dropped, protocol }, more) {
  /** @type {Record<string, string | number | boolean | null | undefined>} */
  const keys = {
    v: 2,
    st: 'l',
    sf: protocol === 'webrtc' ? 'o' : 'h',
    bl: hundreds(bufferMs),
    br: bitrate && Math.round(bitrate / 1000),
    mtp: hundreds(throughput && throughput / 1000),
    pr: rate === 1 ? null : rate,
    dfa: dropped,
    ltc: latencyMs && Math.round(latencyMs),
    ...more,
  };
  return Object.entries(keys)
    .filter(([, value]) => value !== null && value !== undefined && value !== false)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, value]) => {
      if (value === true) return key;
      if (CMCD_LISTS.includes(key)) return `${key}=(${value})`;
      const isQuoted = typeof value === 'string' && !CMCD_TOKENS.includes(key);
      return `${key}=${isQuoted ? JSON.stringify(value) : value}`;
    })
    .join();
}
