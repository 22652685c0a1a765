// The library's entry. Nodes serve it, joined with all that it imports, as `/sdk/headwater.js`.
import { HeadwaterPlayer } from './element.js';
import { PlayerError } from './errors.js';
import { Player } from './player.js';
import { Room } from './room.js';

export { HeadwaterPlayer, Player, PlayerError, Room };
