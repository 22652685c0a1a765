// Formats a player's figures as Common Media Client Data (CTA-5004).

/** @import { PlayerStats } from './types.js' */

/** Keys whose values are tokens, written without quotes. */
const CMCD_TOKENS = ['e', 'ot', 'sf', 'st'];

/** @param {number | null | undefined} value */
const hundreds = (value) => (typeof value === 'number' ? Math.round(value / 100) * 100 : null);

/**
 * @param {PlayerStats} stats
 * @param {Record<string, string | number | boolean | null>} more
 */
export function formatCmcd({ bitrate, bufferMs, throughput, rate, latencyMs, startupMs, dropped, protocol }, more) {
  /** @type {Record<string, string | number | boolean | null | undefined>} */
  const keys = {
    v: 2, st: 'l', sf: protocol === 'webrtc' ? 'o' : 'h', bl: hundreds(bufferMs), br: bitrate && Math.round(bitrate / 1000),
    mtp: hundreds(throughput && throughput / 1000), pr: rate === 1 ? null : rate, df: dropped,
    ltc: latencyMs && Math.round(latencyMs), msd: startupMs && Math.round(startupMs), ...more,
  };
  return Object.entries(keys).filter(([, value]) => value !== null && value !== undefined && value !== false)
    .sort(([a], [b]) => (a < b ? -1 : 1)).map(([key, value]) => {
      if (value === true) return key;
      return `${key}=${typeof value === 'string' && !CMCD_TOKENS.includes(key) ? JSON.stringify(value) : value}`;
    }).join();
}
