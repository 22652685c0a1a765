// Makes the lot's card compact where the video leaves it little height: beside an upright one, or on a phone held sideways.
import { find } from './ui.js';

const sideways = matchMedia('(orientation: landscape) and (max-height: 30rem)');
const narrow = matchMedia('(max-width: 45.99rem)');

export function followLayout() {
  const player = find('headwater-player');
  const update = () => {
    const isBelowUpright = narrow.matches && player.hasAttribute('upright');
    document.body.classList.toggle('compact', sideways.matches || isBelowUpright);
  };
  for (const query of [sideways, narrow]) query.addEventListener('change', update);
  new MutationObserver(update).observe(player, { attributeFilter: ['upright'] });
  update();
}
