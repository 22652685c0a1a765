// The types of `@headwater/player/room`.
export type * from './headwater.js';
export { PlayerError, Room } from './headwater.js';
