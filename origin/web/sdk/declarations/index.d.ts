// The types of `@headwater/player`.
export type * from './headwater.js';
export { HeadwaterPlayer, PLAYER_TEXTS, Player, PlayerError, Room } from './headwater.js';
