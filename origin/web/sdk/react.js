// The entry for React. Each component has its own module, so that a bundler leaves out the one that a page does not use.
export { HeadwaterPlayer } from './react-player.js';
export { HeadwaterPublisher } from './react-publisher.js';
