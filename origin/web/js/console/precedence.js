// Which entry applies, in the sections where the first match does.
import { streamsOf } from './entries.js';

/** @import { Entry } from './types.js' */

/**
 * Whether `wide` matches whatever `narrow` does. Like the node, it tries names that no literal would match.
 * @param {string} wide
 * @param {string} narrow
 */
function covers(wide, narrow) {
  if (!wide.includes('*')) return wide === narrow;
  const source = wide.replaceAll('.', '\\.').replace(/\*+/g, (stars) => (stars === '*' ? '[^/]*' : '.*'));
  const expression = new RegExp(`^${source}$`);
  return ['#', '#/#/#'].every((deep) => expression.test(narrow.replaceAll('**', deep).replaceAll('*', '#')));
}

/**
 * @param {Entry[]} entries
 * @param {string} pattern
 */
export const firstCovering = (entries, pattern) =>
  entries.find((entry) => streamsOf(entry).some((wide) => covers(wide, pattern)));

/**
 * A warning if an earlier entry takes all streams of one of the entry's patterns.
 * @param {Entry} entry
 * @param {Entry[]} leading the section's first entries, in order
 */
export function shadowWarning(entry, leading) {
  for (const pattern of streamsOf(entry)) {
    const first = firstCovering(leading, pattern);
    if (first && first.id !== entry.id) return `Never applies to ${pattern}: the entry ${first.id} matches first.`;
  }
  return null;
}
