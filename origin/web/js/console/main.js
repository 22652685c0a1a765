// The console: shows the view that the address names, and keeps it current.
import { validName } from '../../sdk/request.js';
import { find, showPill } from '../ui.js';
import { changes, explain } from './api.js';
import { auditView } from './audit.js';
import { clusterView } from './cluster.js';
import { closeDialogs } from './dialog.js';
import { nodesOf } from './dom.js';
import { newStreamView } from './new-stream.js';
import { notify } from './notice.js';
import { recordingsView } from './recordings.js';
import { currentRoute } from './routes.js';
import { salesView } from './sales.js';
import { isRelay, loadSession, mayManage, session } from './session.js';
import { settingsView } from './settings.js';
import { askToSignIn, isSigningIn, noteOperator, offerSignIn, startSignIn } from './signin.js';
import { sourcesView } from './sources.js';
import { showFailure, showStatus } from './status.js';
import { streamView } from './stream.js';
import { streamsView } from './streams.js';
import { tokensView } from './tokens.js';
import { emptyState, pageHead } from './widgets.js';

/** @import { Route, View } from './types.js' */

const REFRESH_MS = 2000;
/** @type {Record<string, (route: Route) => View>} */
const VIEWS = {
  streams: streamsView,
  new: newStreamView,
  sources: sourcesView,
  recordings: recordingsView,
  sales: salesView,
  cluster: clusterView,
  tokens: tokensView,
  settings: settingsView,
  audit: auditView,
};
const FOR_ADMINS = ['tokens', 'settings', 'audit'];

/**
 * The view on screen, the rights that it was built for, and the state of its data.
 * @type {{view: View, rights: string, dueAt: number, isLoading: boolean, error: unknown} | null}
 */
let shown = null;
let isConnected = false;

const currentRights = () => `${session.node.operator} ${session.node.role}`;

/**
 * @param {string} title
 * @param {Parameters<typeof emptyState>} reason
 */
const unavailable = (title, ...reason) => ({ title, content: [pageHead(title, null), emptyState(...reason)] });

/**
 * @param {Route} route
 * @returns {View}
 */
function viewOf(route) {
  // The name becomes part of API paths, which a link must not be able to choose.
  if (!Object.hasOwn(VIEWS, route.page) || (route.name && !validName(route.name))) {
    return unavailable('Not found', 'The console has no such page', 'Check the address, or choose from the menu.');
  }
  if (route.page === 'streams' && route.name) return streamView(route);
  const view = VIEWS[route.page](route);
  if (mayManage() || !FOR_ADMINS.includes(route.page)) return view;
  if (isRelay()) return unavailable(view.title, 'Only origins have this page', 'Open the console on an origin.');
  return unavailable(view.title, 'Only admins may see this page', 'Sign in with a token or a user that has admin.');
}

function showRoute() {
  const route = currentRoute();
  const view = viewOf(route);
  shown = { view, rights: currentRights(), dueAt: 0, isLoading: false, error: null };
  closeDialogs();
  document.title = `${view.title} · Headwater`;
  find('#view').replaceChildren(...nodesOf(view.content));
  const section = route.page === 'new' ? 'streams' : route.page;
  for (const link of find('#sections').querySelectorAll('a')) {
    link.ariaCurrent = link.hash === `#/${section}` ? 'page' : null;
  }
}

/** Loads one answer at a time, so that an older one never replaces a newer one. */
async function refreshView() {
  const target = shown;
  if (!target || !isConnected) return;
  showStatus(target.error);
  if (target.isLoading || performance.now() < target.dueAt) return;
  target.isLoading = true;
  target.dueAt = performance.now() + (target.view.intervalMs ?? 0);
  try {
    await target.view.refresh?.();
    target.error = null;
  } catch (error) {
    target.error = error;
    target.dueAt = Math.min(target.dueAt, performance.now());
  }
  target.isLoading = false;
  if (target !== shown || !isConnected) return;
  if (target.dueAt === 0) refreshView();
  else showStatus(target.error);
}

async function refresh() {
  if (document.hidden || isSigningIn()) return;
  try {
    await loadSession();
    isConnected = true;
  } catch (error) {
    isConnected = false;
    if (askToSignIn(error)) showPill(find('#state'), 'Signed out');
    else showFailure(error);
    return;
  }
  noteOperator();
  offerSignIn(session.node.protected && !session.node.operator);
  if (shown?.rights !== currentRights()) showRoute();
  refreshView();
}

async function keepRefreshing() {
  try {
    await refresh();
  } finally {
    setTimeout(keepRefreshing, REFRESH_MS);
  }
}

function focusContent() {
  const main = find('#main');
  const field = main.querySelector('#view [autofocus]');
  const target = field instanceof HTMLElement ? field : main;
  target.focus({ preventScroll: true });
}

window.addEventListener('hashchange', () => {
  if (!shown) return;
  showRoute();
  window.scrollTo(0, 0);
  focusContent();
  refreshView();
});
changes.addEventListener('change', () => {
  if (shown) shown.dueAt = 0;
  refreshView();
});
window.addEventListener('unhandledrejection', ({ reason }) => notify('That did not work', [explain(reason)]));
find('#skip').addEventListener('click', (event) => {
  event.preventDefault();
  focusContent();
});
startSignIn(() => {
  focusContent();
  refresh();
});
keepRefreshing();
