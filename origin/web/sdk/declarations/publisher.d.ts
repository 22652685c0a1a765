// The types of `@headwater/player/publisher`.
export type * from './headwater.js';
export { HeadwaterPublisher, PUBLISHER_TEXTS, Publisher, PublisherError } from './headwater.js';
