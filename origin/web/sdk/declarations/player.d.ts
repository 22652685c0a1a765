// The types of `@headwater/player/player`.
export type * from './headwater.js';
export { Player, PlayerError } from './headwater.js';
