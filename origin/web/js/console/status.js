// What every view shows about the node and its cluster.
import { NodeError } from '../../sdk/request.js';
import { find, setText, showPill } from '../ui.js';
import { explain } from './api.js';
import { h, render, withCode } from './dom.js';
import { isRelay, session } from './session.js';
import { banner } from './widgets.js';

/** The other origins that this node reached when it last answered. */
const otherOrigins = () =>
  session.cluster.nodes.filter(
    ({ id, role, state, connected }) =>
      role === 'origin' && state !== 'down' && id !== session.cluster.this && (connected || isRelay()),
  );

function originLinks() {
  return otherOrigins().map(({ name, http }, index) => {
    const base = http.find((url) => /^https?:\/\//.test(url));
    return [
      index > 0 && ', ',
      base ? h('a', { class: 'nowrap', href: `${base}/${window.location.hash}` }, name) : name,
    ];
  });
}

/** @param {unknown} viewError why the view could not be loaded, or null */
export function showStatus(viewError) {
  const { node, cluster } = session;
  const own = cluster.nodes.find(({ id }) => id === cluster.this);
  const up = cluster.nodes.filter(({ state, connected }) => state !== 'down' && connected).length;
  const total = cluster.nodes.length;
  if (cluster.quorum) {
    showPill(find('#state'), total === 1 ? 'Running' : `${up} of ${total} nodes up`, up === total ? 'good' : 'warn');
  } else {
    showPill(find('#state'), 'No quorum', 'bad');
  }
  setText('#node', `Connected to ${own?.name ?? node.role}`);
  setText('#version', `Headwater ${node.version}`);
  find('#view').classList.toggle('stale', viewError !== null);
  render(
    find('#banners'),
    !cluster.quorum &&
      banner(
        'bad',
        'The cluster has no quorum. Live streams go on, but changes and new publishers are refused until most origins are back.',
      ),
    cluster.fault && banner('bad', cluster.fault),
    ...(cluster.tls_problems ?? []).map((problem) => banner('bad', `This node’s ${problem}`)),
    cluster.low_on_space && banner('warn', 'This node’s disk is nearly full.'),
    isRelay() && banner('', 'This node is a relay. To change anything, open the console on an origin: ', originLinks()),
    !node.operator &&
      banner(
        '',
        'You may read, but not change anything. For that, sign in as an admin, or use the node’s own machine.',
      ),
    viewError !== null && banner('bad', explain(viewError)),
  );
}

/** @param {unknown} error why the node did not describe itself */
export function showFailure(error) {
  const isRefused = error instanceof NodeError && error.status !== 0;
  showPill(find('#state'), isRefused ? 'Refused' : 'Unreachable', 'bad');
  find('#view').classList.add('stale');
  render(
    find('#banners'),
    banner(
      'bad',
      withCode(explain(error)),
      !isRefused &&
        session.cluster && [
          ' This page shows its last answer, and keeps trying.',
          otherOrigins().length > 0 && [' Try the console on another origin: ', originLinks()],
        ],
    ),
  );
}
