// The quality menu, for streams with simulcast layers.
import { bitrate, element, find } from './ui.js';

/** @import { WhepPlayer } from './whep.js' */

/** Minimum interval between requests for the list of layers. */
const REFRESH_MS = 2000;

/**
 * Adds the menu to a player's panel. It is hidden unless there is a choice.
 * @param {{root: Element, player: WhepPlayer, video: HTMLVideoElement}} panel
 */
export function offerQuality({ root, player, video }) {
  const select = element('select', { 'aria-label': 'Quality' });
  select.hidden = true;
  find('.body > .actions', HTMLElement, root).append(select);
  let refreshedAt = -Infinity;
  let shownKey = '';

  const refresh = async () => {
    if (!player.running || performance.now() - refreshedAt < REFRESH_MS) return;
    refreshedAt = performance.now();
    const found = await player.layers().catch(() => []);
    const layers = found.filter((layer) => layer.bitrate || layer.rid === player.layer);
    select.hidden = layers.length < 2 && !player.layer;
    const options = layers.map(({ rid, width, height, bitrate: rate }) =>
      [`${width} × ${height}${rate ? `, ${bitrate(rate)}` : ''}`, rid]);
    // A change of bitrate alone does not rebuild the menu: the user may have it open.
    const key = layers.map(({ rid, width, height }) => `${rid} ${width} ${height}`).join();
    if (key !== shownKey) {
      shownKey = key;
      select.replaceChildren(...[['Best quality', ''], ...options].map(([text, rid]) => new Option(text, rid)));
    }
    select.value = player.layer ?? '';
  };

  select.addEventListener('change', () => {
    player.choose(select.value).catch(({ message }) => console.info(message));
  });
  for (const name of ['pointerenter', 'focusin']) root.addEventListener(name, refresh);
  video.addEventListener('resize', refresh);
}
