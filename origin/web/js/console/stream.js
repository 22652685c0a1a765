// A stream's page: its state, and the tabs below that.
import { getIfPresent, queryOf } from './api.js';
import { h, render } from './dom.js';
import { elapsed } from './format.js';
import { streamAddress } from './routes.js';
import { mayManage } from './session.js';
import { settingsTab } from './settings.js';
import { connectTab } from './stream-connect.js';
import { healthTab } from './stream-health.js';
import { statePill } from './streams.js';
import { actions, linkButton, pageHead } from './widgets.js';

/** @import { Route, Stream, View } from './types.js' */

const TABS = [
  { id: '', label: 'Health', build: healthTab },
  { id: 'connect', label: 'Publish and embed', build: connectTab },
  { id: 'settings', label: 'Its settings', build: settingsTab },
];
/** The pages of the demo's streams. */
const EXAMPLES = [
  { stream: 'demo', page: 'auction', label: 'Auction' },
  { stream: 'match/main', page: 'match', label: 'Match' },
];

/**
 * @param {Route} route
 * @returns {View}
 */
export function streamView({ name, query }) {
  const offered = TABS.filter(({ id }) => id !== 'settings' || mayManage());
  const chosen = offered.find(({ id }) => id === query.get('tab')) ?? offered[0];
  const tab = chosen.build(name);
  const state = actions();
  const example = EXAMPLES.find(({ stream }) => stream === name);

  async function refresh() {
    /** @type {Stream | null | undefined} undefined if its owner does not answer */
    let stream;
    try {
      stream = await getIfPresent(`cluster/streams/${name}`);
    } finally {
      render(
        state,
        statePill(stream === null ? 'offline' : (stream?.state ?? 'unknown'), stream?.fallback),
        stream?.since && `${stream.fallback ? 'live for' : 'for'} ${elapsed(stream.since)}, on ${stream.node}`,
      );
      await tab.refresh(stream);
    }
  }

  const content = [
    pageHead(
      name,
      state,
      example && linkButton(example.label, `/examples/${example.page}/${name}`),
      linkButton('Its recordings', `#/recordings${queryOf({ stream: name })}`),
      linkButton('Play', `/play/${name}`, 'main'),
    ),
    h(
      'nav',
      { class: 'tabs', 'aria-label': 'Stream' },
      offered.map(({ id, label }) =>
        h('a', { href: streamAddress(name, id), 'aria-current': id === chosen.id && 'page' }, label),
      ),
    ),
    tab.content,
  ];
  return { title: name, content, refresh };
}
