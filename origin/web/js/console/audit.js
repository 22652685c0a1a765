// The audit log: who changed what through the API.
import { get, refreshNow } from './api.js';
import { h, render } from './dom.js';
import { capitalized, dateTime, rightsOf, valueText } from './format.js';
import { PAGE_SIZE, Pager, noMatch, pageButton } from './pager.js';
import { emptyState, note, pageHead, pending, row, table, tags } from './widgets.js';

/** @import { AuditEntry, AuditPage, View } from './types.js' */

const REFRESH_MS = 5000;

/** @param {AuditEntry} entry */
function detailsOf({ details }) {
  if (!details) return null;
  if (!details.changes) return tags([...(details.sub ? [`for ${details.sub}`] : []), ...rightsOf(details)]);
  const changes = Object.entries(details.changes).map(([key, { from, to }]) => {
    const [before, after] = [from, to].map(valueText);
    if (before && before === after) return [h('dt', {}, key), h('dd', {}, `${after} (its hidden part changed)`)];
    return [h('dt', {}, key), h('dd', {}, before && h('del', {}, before), before && after && ' → ', after)];
  });
  return h('dl', { class: 'values' }, changes);
}

/** @param {AuditEntry} entry */
function auditRow(entry) {
  const { id, time, subject, address, node, operation, path } = entry;
  const words = operation.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
  const action = capitalized(words.replace(/^put /, 'store ').replace(/^patch /, 'change '));
  return row(
    String(id),
    [dateTime(time), note(`on ${node}`)],
    [h('span', { class: subject ? 'name' : 'note' }, subject ?? 'No subject'), note(address)],
    [action, h('p', { class: 'note path' }, path.replace('/api/v1/', ''))],
    detailsOf(entry),
  );
}

/** @returns {View} */
export function auditView() {
  /** @type {(number | null)[]} the `before` of each page from the second to the present one */
  let cursors = [];
  const pager = new Pager('Search the log', () => turnTo([]));
  const list = pending();

  /** @param {typeof cursors} wanted */
  function turnTo(wanted) {
    cursors = wanted;
    refreshNow();
  }

  async function refresh() {
    const shown = cursors;
    /** @type {AuditPage} */
    const { entries, next } = await get('audit', { search: pager.search, limit: PAGE_SIZE, before: shown.at(-1) });
    const nothing = pager.search
      ? noMatch()
      : emptyState('No changes yet', 'Each change by the console or the API appears here.');
    render(
      list,
      entries.length > 0 ? table('Changes', ['When', 'Who', 'What', 'Details'], entries.map(auditRow)) : nothing,
      (shown.length > 0 || next !== null) &&
        h(
          'nav',
          { class: 'pager', 'aria-label': 'Pages' },
          pageButton('Newer', shown.length > 0, () => turnTo(shown.slice(0, -1))),
          pageButton('Older', next !== null, () => turnTo([...shown, next])),
        ),
    );
  }

  const content = [
    pageHead('Audit log', 'Changes by the console and the API, newest first.'),
    h('div', { class: 'toolbar' }, pager.searchField),
    list,
  ];
  return { title: 'Audit log', content, refresh, intervalMs: REFRESH_MS };
}
