// The quality menu, for streams with simulcast layers.
import { bitrate, element } from './ui.js';

/** @import { WhepPlayer } from './whep.js' */

/** Minimum interval between requests for the list of layers. */
const LOOK_MS = 2000;

/**
 * Adds the menu to a player's panel. It is hidden unless there is a choice.
 * @param {{root: Element, player: WhepPlayer, video: HTMLVideoElement}} panel
 */
export function offerQuality({ root, player, video }) {
  const select = element('select', { 'aria-label': 'Quality' });
  select.hidden = true;
  root.querySelector('.body > .actions').append(select);
  let looked = -Infinity;
  let shape = '';

  const look = async () => {
    if (!player.running || performance.now() - looked < LOOK_MS) return;
    looked = performance.now();
    const found = await player.layers().catch(() => []);
    const layers = found.filter((layer) => layer.bitrate || layer.rid === player.layer);
    select.hidden = layers.length < 2 && !player.layer;
    const options = layers.map(({ rid, width, height, bitrate: rate }) =>
      [`${width} × ${height}${rate ? `, ${bitrate(rate)}` : ''}`, rid]);
    // A change of bitrate alone does not rebuild the menu: the user may have it open.
    const now = layers.map(({ rid, width, height }) => `${rid} ${width} ${height}`).join();
    if (now !== shape) {
      shape = now;
      select.replaceChildren(...[['Best quality', ''], ...options].map(([text, rid]) => new Option(text, rid)));
    }
    select.value = player.layer ?? '';
  };

  select.addEventListener('change', () => {
    player.choose(select.value).catch(({ message }) => console.info(message));
  });
  for (const name of ['pointerenter', 'focusin']) root.addEventListener(name, look);
  video.addEventListener('resize', look);
}
