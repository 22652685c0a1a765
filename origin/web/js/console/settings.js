// The entries of all sections of the settings, by section or for one stream.
import { refreshNow } from './api.js';
import { h, render } from './dom.js';
import { listEntries, listSections } from './entries.js';
import { askToAdd, described, entryActions } from './entry-editor.js';
import { count, valueText } from './format.js';
import { PAGE_SIZE, Pager, noMatch } from './pager.js';
import { shadowWarning } from './precedence.js';
import { actions, button, emptyState, note, pageHead, pending, row, table } from './widgets.js';

/** @import { Entry, Route, Section, View } from './types.js' */

/** @type {Partial<Record<string, string>>} */
const TITLES = {
  pull: 'Cameras',
  push: 'Restreams',
  fallback: 'Fallbacks',
  record: 'Recording',
  renditions: 'Renditions',
  'play.rules': 'Player rules',
  'auth.rules': 'Access rules',
  'auth.users': 'Users',
  'auth.keys': 'Token keys',
  webhooks: 'Webhooks',
  drm: 'DRM',
  ads: 'Ads',
  captions: 'Captions',
  angles: 'Angles',
  'steering.pathways': 'CDN pathways',
  regions: 'Regions',
};
const COLUMNS = ['Entry', 'Values', ''];
/** How many of a section's first entries are checked for hiding a listed one. */
const LEADING_MAX = 1000;

/** @param {Section} section */
const titleOf = ({ name }) => TITLES[name] ?? name;

/**
 * @param {Section} section
 * @param {Entry} entry
 * @param {Entry[]} leading the entries that may precede it, in order
 */
function entryCells(section, entry, leading) {
  const warning = section.ordered && shadowWarning(entry, leading);
  const names = section.keys
    .map(({ name }) => name)
    .filter((name) => !['id', 'enabled'].includes(name) && valueText(entry[name]));
  if (entry.order) names.push('order');
  const values = names.map((name) => [h('dt', {}, name), h('dd', {}, valueText(entry[name]))]);
  return [
    h('span', { class: 'name' }, entry.id),
    [
      h('dl', { class: 'values' }, values),
      entry.enabled === false && note('Turned off', 'warn'),
      entry.problem && note(`Not in force on this node: ${entry.problem}`, 'bad'),
      warning && note(warning, 'warn'),
    ],
    entryActions(section, entry),
  ];
}

/**
 * @param {Route} route
 * @returns {View}
 */
export function settingsView({ name }) {
  const pager = new Pager('Search entries', refreshNow);
  const menu = h('nav', { class: 'menu', 'aria-label': 'Sections' });
  const about = h('div');
  const add = actions();
  const list = pending();

  async function refresh() {
    const sections = await listSections();
    sections.sort((a, b) => titleOf(a).localeCompare(titleOf(b)));
    const section = name ? sections.find((candidate) => candidate.name === name) : sections[0];
    render(
      menu,
      sections.map((listed) =>
        h(
          'a',
          { href: `#/settings/${listed.name}`, 'aria-current': listed === section && 'page' },
          titleOf(listed),
          listed.entries > 0 && h('span', { class: 'tag' }, count(listed.entries)),
        ),
      ),
    );
    if (!section) {
      render(list, emptyState('There is no such section', 'Choose one from the list.'));
      return;
    }
    const { entries, total } = await listEntries(section.name, {
      search: pager.search,
      offset: pager.offset,
      limit: PAGE_SIZE,
    });
    const lacksEarlier = section.ordered && (pager.search || pager.offset > 0);
    const leading = lacksEarlier ? (await listEntries(section.name, { limit: LEADING_MAX })).entries : entries;
    if (pager.clamp(total)) refreshNow();
    render(
      about,
      h('h2', {}, titleOf(section), ' ', h('code', { class: 'tag' }, section.name)),
      note(described(section.description)),
    );
    render(
      add,
      button('Add an entry', () => askToAdd(section), 'main'),
    );
    const rows = entries.map((entry) => row(entry.id, ...entryCells(section, entry, leading)));
    if (total > 0) {
      render(list, table('Entries', COLUMNS, rows), pager.controls(total));
    } else {
      render(
        list,
        pager.search ? noMatch() : emptyState('No entries yet', 'An entry that you add here applies on all nodes.'),
      );
    }
  }

  const content = [
    pageHead('Settings', 'Stored in the cluster, and in force on all nodes without a restart.'),
    h(
      'div',
      { class: 'with-menu' },
      menu,
      h('div', { class: 'stack' }, about, h('div', { class: 'toolbar' }, pager.searchField, add), list),
    ),
  ];
  return { title: 'Settings', content, refresh };
}

/**
 * The tab with the entries that match a stream.
 * @param {string} stream
 */
export function settingsTab(stream) {
  const content = pending();

  /** @param {Section} section */
  async function rowsOf(section) {
    if (section.entries === 0 || !section.keys.some(({ name }) => ['stream', 'streams'].includes(name))) return [];
    const { entries } = await listEntries(section.name, { stream });
    return entries.map((entry) =>
      row(
        `${section.name}/${entry.id}`,
        h('a', { href: `#/settings/${section.name}` }, titleOf(section)),
        ...entryCells(section, entry, entries),
      ),
    );
  }

  async function refresh() {
    const sections = await listSections();
    const rows = (await Promise.all(sections.map(rowsOf))).flat();
    render(
      content,
      rows.length > 0
        ? table('Entries', ['Section', ...COLUMNS], rows)
        : emptyState('No entry matches this stream', [
            'Add one under ',
            h('a', { href: '#/settings' }, 'Settings'),
            '.',
          ]),
    );
  }
  return { content, refresh };
}
