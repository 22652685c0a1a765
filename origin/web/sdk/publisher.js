// The entry for publishing. `tests/run format` bundles it as `../dist/publisher.js`, which nodes serve as
// `/sdk/publisher.js`.
import { PUBLISHER_TEXTS } from './publisher-controls.js';
import { HeadwaterPublisher } from './publisher-element.js';
import { PublisherError } from './publisher-errors.js';
import { Publisher } from './publishing.js';

export { HeadwaterPublisher, PUBLISHER_TEXTS, Publisher, PublisherError };
