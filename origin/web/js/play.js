// The player page.
// `docs/playback-protocols.md` lists its query parameters; `log=1` keeps every latency sample, for tests.
import { checkAddress, playerAttributes, streamOfPage, tokenOfPage } from './address.js';
import { followClock } from './clock.js';
import { Figures } from './figures.js';
import { watchAsOperator } from './operator.js';
import { copy, element, find } from './ui.js';

/** @import { HeadwaterPlayer, PlayerError } from '../sdk/headwater.js' */

const stream = streamOfPage('play');
const query = new URLSearchParams(window.location.search);
const isComparing = query.get('compare') === '1';
const details = find('#details', HTMLDetailsElement);
const tokenForm = find('#token-form', HTMLFormElement);
const tokenInput = find('#token', HTMLInputElement);

/** @param {string | null} protocol */
function addPlayer(protocol) {
  const attributes = playerAttributes(stream, query);
  if (isComparing) {
    attributes.protocol = protocol;
    attributes.muted = '';
  }
  const player = /** @type {HeadwaterPlayer} */ (document.createElement('headwater-player'));
  for (const [name, value] of Object.entries(attributes)) if (value !== null) player.setAttribute(name, value);
  const card = element('section', { class: 'card pad stack' });
  find('#players').append(player);
  find('#figures').append(card);
  player.addEventListener('error', ({ detail }) => findToken(player, detail));
  return { element: player, figures: new Figures(player, card) };
}

/**
 * @param {HeadwaterPlayer} player
 * @param {PlayerError} error
 */
async function findToken(player, { code }) {
  if (code === 'token-required' && !player.token && (await watchAsOperator(player, stream))) return;
  if (code === 'not-allowed' && !tokenOfPage()) tokenForm.hidden = false;
  if (!code.startsWith('token-')) return;
  tokenForm.hidden = false;
  tokenInput.focus();
}

function showFigures() {
  if (!details.open && !query.has('log')) return;
  const [first] = players;
  if (!first.figures.burntInClock) followClock(first.element.player?.route?.server.url ?? window.location.origin);
  for (const { figures } of players) figures.start();
}

document.title = `${stream} · Headwater`;
find('#stream').textContent = stream;
find('#publish', HTMLAnchorElement).href = `/publish/${stream}`;
find('#check', HTMLAnchorElement).href = checkAddress(stream);
const players = (isComparing ? ['webrtc', 'http'] : [null]).map(addPlayer);
// For tests and for debugging in the console.
window.headwater = { page: 'play', stream, players };

const compared = new URLSearchParams(query);
for (const name of ['whep', 'hls', 'protocol', 'compare']) compared.delete(name);
if (!isComparing) compared.set('compare', '1');
const compareLink = find('#compare', HTMLAnchorElement);
compareLink.href = `?${compared}`;
compareLink.textContent = isComparing ? 'Show one player' : 'Compare WebRTC and HTTP';
details.open = isComparing;
details.addEventListener('toggle', showFigures);
queueMicrotask(showFigures);

tokenForm.addEventListener('submit', (event) => {
  event.preventDefault();
  for (const player of players) player.element.token = tokenInput.value.trim();
  tokenForm.reset();
  tokenForm.hidden = true;
});

const share = find('#share');
share.addEventListener('click', () => {
  const given = query.get('servers');
  const search = given ? `?${new URLSearchParams({ servers: given })}` : '';
  copy(`${window.location.origin}/play/${stream}${search}`, share);
});
const embed = find('#embed');
embed.addEventListener('click', () =>
  copy(
    `<script type="module" src="${window.location.origin}/sdk/headwater.js"></script>
<headwater-player src="${window.location.origin}/${stream}" autoplay muted></headwater-player>`,
    embed,
  ),
);

/** @type {Partial<Record<string, 'togglePlay' | 'toggleMute' | 'toggleFullscreen'>>} */
const KEYS = { k: 'togglePlay', m: 'toggleMute', f: 'toggleFullscreen' };
document.addEventListener('keydown', (event) => {
  const action = KEYS[event.key.toLowerCase()];
  const [target] = event.composedPath();
  if (!action || event.defaultPrevented || event.repeat || event.ctrlKey || event.metaKey || event.altKey) return;
  if (target instanceof Element && target.matches('input:not([type="range"]), select')) return;
  event.preventDefault();
  const focused = players.find((player) => player.element === document.activeElement) ?? players[0];
  focused.element.ui[action]();
});
