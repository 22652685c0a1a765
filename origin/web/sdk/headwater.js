// The library's entry. `tests/run format` bundles it as `../dist/headwater.js`, which nodes serve as
// `/sdk/headwater.js`.
import { HeadwaterPlayer } from './element.js';
import { PlayerError } from './errors.js';
import { Player } from './player.js';
import { Room } from './room.js';
import { PLAYER_TEXTS } from './texts.js';

export { HeadwaterPlayer, PLAYER_TEXTS, Player, PlayerError, Room };
