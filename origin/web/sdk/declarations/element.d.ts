// The types of `@headwater/player/element`.
export type * from './headwater.js';
export { HeadwaterPlayer } from './headwater.js';
