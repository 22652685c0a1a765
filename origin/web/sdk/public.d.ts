// The library's public types. `tests/run format` bundles them as `declarations/headwater.d.ts`, which nodes serve as
// `/sdk/headwater.d.ts`.
import type { HeadwaterPlayer } from './element.js';
import type { HeadwaterPublisher } from './publisher-element.js';

export { HeadwaterPlayer, PLAYER_TEXTS, Player, PlayerError, Room } from './headwater.js';
export { HeadwaterPublisher, PUBLISHER_TEXTS, Publisher, PublisherError } from './publisher.js';
export type { ErrorCode } from './errors.js';
export type { PublisherTexts } from './publisher-controls.js';
export type { PublisherErrorCode } from './publisher-errors.js';
export type {
  Encoding,
  EventReceipt,
  Limitation,
  PublisherEvents,
  PublisherOptions,
  PublisherState,
  PublisherStats,
} from './publisher-types.js';
export type { PlayerTexts } from './texts.js';
export type {
  Ad,
  BidSource,
  CaptionTrack,
  DataEvent,
  LicenceRequest,
  LicenceServer,
  Lot,
  MediaStats,
  PlayerEvents,
  PlayerOptions,
  PlayerState,
  PlayerStats,
  Quality,
  Receipt,
  ReplayOptions,
  Retraction,
  RoomEvents,
  RoomMessage,
  RoomOptions,
  RoomState,
  RunningReplay,
  Sale,
  Standing,
  TimeRange,
  TokenSource,
} from './types.js';

declare global {
  interface HTMLElementTagNameMap {
    'headwater-player': HeadwaterPlayer;
    'headwater-publisher': HeadwaterPublisher;
  }
}
