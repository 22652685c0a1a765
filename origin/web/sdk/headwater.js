// The library's entry. `tests/run format` bundles it as `../dist/headwater.js`, which nodes serve as
// `/sdk/headwater.js`.
import { HeadwaterPlayer } from './element.js';
import { PlayerError } from './errors.js';
import { Player } from './player.js';
import { Room } from './room.js';

export { HeadwaterPlayer, Player, PlayerError, Room };
