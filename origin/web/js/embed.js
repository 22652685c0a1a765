// The page for iframes: the player alone.
import { playerAttributes, streamOfPage } from './address.js';

const stream = streamOfPage('embed');
const player = document.createElement('headwater-player');
for (const [name, value] of Object.entries(playerAttributes(stream, new URLSearchParams(window.location.search)))) {
  if (value !== null) player.setAttribute(name, value);
}
document.title = stream;
document.querySelector('main')?.append(player);
