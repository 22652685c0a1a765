// Types of the library's JSDoc. This file is not served.
import type { DataFeed } from './data.js';
import type { PlayerError } from './errors.js';
import type { Hold } from './hold.js';
import type { KIT } from './kit.js';
import type { Notices } from './notices.js';
import type { Paywall } from './paywall.js';
import type { PlaybackState } from './playback-state.js';
import type { PolicyWatch } from './policy.js';
import type { Reports } from './reports.js';
import type { Route } from './route.js';
import type { StreamStatus } from './status.js';
import type { Timeshift } from './timeshift.js';
import type { Token } from './token.js';

/** Listeners that know each event's `detail`. */
export interface Listens<Events> {
  addEventListener<Type extends keyof Events & string>(
    type: Type,
    listener: (event: CustomEvent<Events[Type]>) => void,
    options?: boolean | AddEventListenerOptions,
  ): void;
  removeEventListener<Type extends keyof Events & string>(
    type: Type,
    listener: (event: CustomEvent<Events[Type]>) => void,
    options?: boolean | EventListenerOptions,
  ): void;
}

export type Emitter<Events> = Listens<Events> & EventTarget;

/** A token, or a function that gives a fresh one whenever it is called. */
export type TokenSource = string | null | undefined | (() => Promise<string | null> | string | null);

/** Capture times, in milliseconds since 1970. */
export interface TimeRange {
  start: number;
  end: number;
}

/** The first playlist of a recording or a clip. */
export interface Selection {
  path: string;
  query: Record<string, string>;
}

export interface ClusterNode {
  name: string;
  role: string;
  region: string;
  state: string;
  /** Base URLs. */
  http?: string[];
}

/** `/play/NAME/-/status` and `/publish/NAME/-/status`. */
export interface PageStatus {
  /** Null if the stream is not on the node that responds. */
  state: string | null;
  /** The clock of the stream's owner. */
  time: string;
  target_latency_ms: number | null;
  has_video: boolean;
  /** Those of the audio tracks, the default first. */
  languages?: string[];
  /** Those from the API, and those in the video. */
  captions?: { languages?: string[]; channels?: CaptionTrack[] };
  /** The streams that show the same scene, this one among them. */
  angles?: string[];
  /** The start of the running recording. */
  recorded_from?: string | null;
  /** Until the request's token expires. */
  access_left_ms?: number | null;
  /** Whether WebRTC players keep an idle session at a second node. */
  standby?: boolean;
  has_ads: boolean;
  slate: string | null;
  preview: (Offer & { left_ms: number }) | null;
  /** Only for publishers. `id` is a prefix; `sending` is null for a session on another node. */
  publisher: { id: string; sending: boolean | null } | null;
  /** All with `?nodes=1`; a few with `?nodes=best`, each with its `rank`. `this` marks the node that responds. */
  nodes?: (ClusterNode & { this: boolean; rank?: number })[];
}

/** What the operator's service tells a viewer who has yet to pay. */
export interface Offer {
  reason: string;
  url: string | null;
}

export interface Ad {
  duration_ms: number;
  hls: string | null;
  mp4: string | null;
  /** The advertiser's page. */
  link: string | null;
  /** VAST events, each with a URL to request. */
  trackers: [string, string][];
}

export interface AdBreak {
  id: string;
  start: string;
  end: string;
  ads: Ad[];
}

export interface CaptionTrack {
  /** A language, or a channel such as `CC1` or `SERVICE1`. */
  id: string;
  language?: string | null;
}

export interface DataEvent {
  id: number;
  track: string;
  /** The JSON value, or for ID3 and KLV a `Uint8Array`. Null when a track's state is gone. */
  data: any;
  /** A capture time, in milliseconds since 1970. */
  at: number;
}

/** An event as the node sends it. */
export interface EventMessage extends DataEvent {
  /** The capture time of its frame. */
  due: number;
  format?: 'id3' | 'klv' | 'caption' | 'screen';
  state?: boolean;
  duration?: number;
}

export interface ReplayOptions {
  /** A capture time; by default ten seconds before `to`. */
  from?: number | Date | string;
  /** By default the frame on screen. */
  to?: number | Date | string;
  /** By default the camera on screen. */
  angle?: string | null;
  /** From 0.1 to 2. */
  rate?: number;
}

export interface RunningReplay {
  from: number;
  to: number;
  angle: string;
  rate: number;
  /** The element that shows it. */
  video: HTMLVideoElement;
}

export type Kit = typeof KIT;

export interface LicenceRequest {
  url: string;
  headers?: Record<string, string>;
  /** The challenge, without PlayReady's envelope. */
  body: ArrayBuffer;
  /** With FairPlay, what follows `skd://` in the playlist. */
  contentId: string;
}

export interface LicenceServer {
  /** With FairPlay it may contain `[CONTENT_ID]`. */
  url?: string;
  headers?: Record<string, string>;
  /** The URL of the server's certificate, which FairPlay needs. */
  certificate?: string;
  /** Gets a licence in place of the library, from a server that wants another form of request. */
  getLicence?(request: LicenceRequest): Promise<ArrayBuffer>;
}

export interface PlayerOptions {
  /** `https://HOST/STREAM`, or the address of a recording or a clip. */
  src: string;
  token?: TokenSource;
  /** The audio language, such as `de`; by default the stream's first. */
  language?: string | null;
  /** A language, a channel such as `CC1`, or empty for the first; by default `off`. */
  captions?: string | null;
  /** One of the stream's angles. */
  angle?: string | null;
  /** How many milliseconds a viewer may go back in a stream that is recorded; by default two hours. */
  dvr?: number | null;
  protocol?: 'auto' | 'webrtc' | 'http';
  /** Milliseconds; by default the node's `[play] target_latency`. */
  targetLatency?: number | null;
  /** `auto`, or the highest resolution to play, such as `360p`. */
  quality?: string;
  /** Base URLs of the nodes to play from; by default those that the node names. */
  servers?: string[];
  /** Adds CMCD to media requests too. Caches must leave it out of their key. */
  cmcd?: boolean;
  /** Licence servers or their URLs by key system, such as `com.widevine.alpha`. By default the node's ClearKey. */
  drm?: Record<string, LicenceServer | string>;
}

export type PlayerState =
  | 'idle'
  | 'connecting'
  | 'waiting'
  | 'playing'
  | 'paused'
  | 'buffering'
  | 'away'
  | 'reconnecting'
  | 'ended'
  | 'locked'
  | 'failed';

/** A layer or rendition of the video. */
export interface Quality {
  width: number;
  height: number;
  /** Bits per second. */
  bitrate: number;
}

/** What an engine measures. A field is absent or null if unknown. */
export interface MediaStats {
  /** Bits per second. */
  bitrate?: number | null;
  fps?: number | null;
  width?: number | null;
  height?: number | null;
  codec?: string | null;
  audioCodec?: string | null;
  frames?: number;
  dropped?: number | null;
  bufferMs?: number | null;
  rttMs?: number | null;
  // WebRTC only.
  lost?: number;
  received?: number;
  /** Packets arrive, but so many are lost that only keyframes are shown. */
  keyframesOnly?: boolean;
  // HTTP only.
  throughput?: number | null;
  rate?: number;
}

export interface PlayerStats extends MediaStats {
  protocol: Engine['name'] | null;
  /** The name of the node. */
  node: string | null;
  latencyMs: number | null;
  targetMs: number | null;
  startupMs: number | null;
  stalls: number;
  reconnects: number;
}

/** The `detail` of each of a player's events. */
export interface PlayerEvents {
  state: { state: PlayerState; message: string };
  latency: { latency: number; target: number | null };
  quality: { width: number; height: number; reason: 'highest' | 'chosen' | 'connection'; qualities: Quality[] };
  /** Twice a second, and at each seek. */
  time: { position: number | null; seekable: TimeRange | null; live: boolean };
  language: { language: string | null; languages: string[] };
  error: PlayerError;
  /** Once, with its frame. */
  data: DataEvent;
  /** `captions` is the track that is shown, and `text` what it says now. */
  captions: { captions: string | null; tracks: CaptionTrack[]; text: string };
  /** The camera on screen, and the element that shows it. */
  angle: { angle: string; angles: string[]; video: HTMLVideoElement };
  /** Null at its end. */
  replay: { replay: RunningReplay | null };
  /** Like `data`, with a replay's frame. */
  'replay-data': DataEvent;
  ad: { event: string; id: string; ad: Ad };
  report: PlayerStats & { cmcd: string };
}

/** Fires one of a player's events. */
export type Emit = <Type extends keyof PlayerEvents>(type: Type, detail: PlayerEvents[Type]) => void;

/** What a player, its playback and its runs share. Each lasts as long as the player. */
export interface PlayerParts {
  video: HTMLVideoElement;
  /** The current options. */
  options: PlayerOptions;
  token: Token;
  /** What the node says about the stream. */
  status: StreamStatus;
  /** What the page and the viewer are told. */
  state: PlaybackState;
  timeshift: Timeshift;
  hold: Hold;
  feed: DataFeed;
  paywall: Paywall;
  notices: Notices;
  policy: PolicyWatch;
  reports: Reports;
}

/** What the engines need of their player. */
export interface EngineContext {
  video: HTMLVideoElement;
  stream: string;
  route: Route;
  status: StreamStatus;
  hold: Hold;
  token: Token;
  /** The current options. */
  options: PlayerOptions;
  /** Whether the stream was not live at the last attempt. */
  isWaiting: boolean;
  /** Whether another engine can take over. */
  hasFallback: boolean;
  /** Whether only the video is wanted. */
  isSilent?: boolean;
  /** Plays the element, within the browser's autoplay policy. */
  resume(): void;
  /** The highest resolution that the viewer wants. */
  maxHeight(): number;
  cmcd(keys: Record<string, string | number>): string;
  onEvents(events: EventMessage[]): void;
}

export interface Measurement {
  stats: MediaStats;
  /** Null until media flows. */
  state: 'playing' | 'buffering' | 'away' | null;
}

/** One attempt to play by one protocol. */
export interface Engine {
  readonly name: 'webrtc' | 'http' | 'native';
  /** Plays until a new attempt is needed. Throws why, unless that is routine. */
  play(signal: AbortSignal): Promise<void>;
  close(): void;
  /** The capture time of a presented frame, or else of the current one. Undefined for another engine's frame. */
  captureTime(frame: VideoFrameCallbackMetadata | null): number | null | undefined;
  /** Called twice a second, with the latency since the last call. */
  measure(latencyMs: number | null): Promise<Measurement>;
  qualities(): Promise<Quality[]>;
  /** Moves to a capture time, if it can without a new attempt. */
  seek?(time: number): boolean;
  /** Applies a changed `maxHeight`. */
  chooseQuality(): void;
}

export interface RoomOptions {
  /** `https://HOST/STREAM`. */
  src: string;
  token?: TokenSource;
  /** For rooms that take guests. */
  name?: string | null;
  servers?: string[];
  /** A `Player` or `<headwater-player>` whose video the messages wait for. */
  player?: EventTarget & { state: PlayerState; mediaTime: number | null; replay?(options: ReplayOptions): unknown };
  /** Whether that player shows the director's replays; by default it does. */
  replays?: boolean;
  /** With `current`, a new listener gets only a sale's current lot, and reads the others from the catalogue. */
  lots?: 'current';
  /** The kinds that do not wait; by default `lot`, `bid`, `slow-mode` and those of a sale. */
  immediate?: string[];
}

export type RoomState = 'connecting' | 'open' | 'reconnecting' | 'failed' | 'closed';

/** `docs/rooms.md` lists each kind's members. */
export interface RoomMessage {
  kind: string;
  cursor: string;
  time: number;
  [member: string]: any;
}

/** The `detail` of each of a room's events. */
export interface RoomEvents {
  state: { state: RoomState };
  error: PlayerError;
  /** Any of the following. */
  message: RoomMessage;
  /** The room's state and recent history come again. */
  reset: RoomMessage;
  /** Outside a sale, a lot has fewer members. */
  lot: RoomMessage & Lot;
  sale: RoomMessage & Sale;
  standing: RoomMessage & Standing;
  retraction: RoomMessage & Retraction;
  notice: RoomMessage & SaleNotice;
  purchase: RoomMessage & Purchase;
  bid: RoomMessage & { seq: number; lot: string; subject: string; amount: number };
  chat: RoomMessage & { subject: string | null; text: string };
  question: RoomMessage & { question: string; subject: string | null; text: string; votes: number };
  [kind: string]: any;
}

export interface Receipt extends RoomMessage {
  id: string;
  accepted: boolean;
  reason?: string;
  detail?: string;
  /** Milliseconds after which a text that was refused as `too-many` may be sent again. */
  retry_after?: number;
  /** An accepted bid's or vote's place in the log. A vote in a counted poll has none. */
  seq?: number;
  hash?: string;
  /** A compact JWS over `room`, `seq` and `hash`. */
  signature?: string;
}

/** A `sale` message: the terms, and where the sale is. Amounts are minor units. */
export interface Sale {
  /** Its number in the room, from 1. Lots and standings with a lower one are an earlier sale's. */
  sale: number;
  title: string | null;
  currency: string;
  /** The currency's number of decimals. */
  decimals: number;
  increments: { from: number; step: number }[];
  /** In milliseconds. */
  extend_by: number | null;
  /** Each percentage applies to the part of the hammer price in its band. */
  premium: { from: number; percent: number }[];
  /** It stays on a lot after its hammer. */
  current: string | null;
  /** The number of lots. */
  lots: number;
  /** Changes when the catalogue must be fetched again. */
  catalogue: number;
  /** When the room got its first terms. */
  began_at: number;
  /** Bids and receipts with a lower `seq` are an earlier sale's. */
  first_seq: number;
  // Older nodes omit the following.
  /** The version of the rules by which it runs. */
  rules?: number;
  /** The name of `increments`, if they are a ready table. */
  table?: 'usual' | '2-5-8' | null;
  /** Per cent of the premium and the online fee. */
  premium_tax?: number | null;
  /** Per cent of the hammer price, if the buyer's own online bid or maximum wins. */
  online_fee?: number | null;
  /** Per cent of the low estimate, for lots without a start of their own. */
  start_percent?: number | null;
  /** The URL of the conditions of sale. */
  conditions?: string | null;
  /** A URL or a path. */
  logo?: string | null;
  /** Such as `Europe/London`. */
  time_zone?: string | null;
  /** Changes come as `notice` messages. */
  notice?: SaleNotice | null;
}

/** A `notice` message: what the clerk tells everybody. Without a text or a pause there is none. */
export interface SaleNotice {
  text: string | null;
  /** Open lots take no bids, and nothing opens or closes by time. */
  paused: boolean;
}

export type BidSource = 'online' | 'floor' | 'phone' | 'max';

/** How a bid reached the house. `internet` includes a bidder's own maximum; `commission` is one that a clerk has left. */
export type BidChannel = 'internet' | 'floor' | 'phone' | 'commission';

/** A lot of a sale, in a `lot` message or in the catalogue. */
export interface Lot {
  /** The number of its sale. */
  sale: number;
  lot: string;
  title: string;
  description: string | null;
  image: string | null;
  estimate_low: number | null;
  estimate_high: number | null;
  start: number;
  opens_at: number | null;
  closes_at: number | null;
  state: 'waiting' | 'open' | 'closed';
  outcome: 'sold' | 'unsold' | 'withdrawn' | null;
  /** `start` until there is a bid. */
  price: number;
  /** A paddle, or `floor` for an unnamed bidder in the saleroom. */
  leader: string | null;
  source: BidSource | null;
  /** The leading bid's `seq`. */
  bid: number | null;
  bids: number;
  minimum: number;
  increment: number;
  reserve_met: boolean;
  warning: boolean;
  currency: string;
  extend_by: number | null;
  /** The buyer's premium, once it is sold. */
  premium: number | null;
  /** Of two versions of a lot, the higher is newer. */
  revision: number;
  // Older nodes omit the following.
  /** All photos; `image` is the first. */
  images?: string[];
  /** The condition report. */
  condition?: string | null;
  /** Without a `unit` it only describes. */
  quantity?: number | null;
  /** If it is set, prices, estimates, bids and maximums are for one of `quantity` units. */
  unit?: string | null;
  /** A late bid extends all open timed lots of this group. */
  extend_group?: string | null;
  /** The clerk's step, in place of the table: a bid is `minimum` plus a multiple of it. */
  step?: number | null;
  /** The duration of a running countdown, in milliseconds. It ends at `closes_at`, and each bid starts it again. */
  countdown?: number | null;
  /** Once it is sold: the price of all units. */
  hammer?: number | null;
  /** Once it is sold: the online fee. */
  fee?: number | null;
  /** Once it is sold: the tax on the premium and the fee. */
  tax?: number | null;
  /** Once it is sold: what the buyer pays. */
  total?: number | null;
}

/** A `purchase` message: a lot that this client's account has won in one of the room's last ended sales. */
export interface Purchase {
  sale: number;
  sale_title: string | null;
  lot: string;
  title: string;
  paddle: string;
  currency: string;
  decimals: number;
  quantity: number | null;
  unit: string | null;
  /** For one unit, if `unit` is set. */
  price: number;
  hammer: number;
  premium: number;
  fee: number;
  tax: number;
  total: number;
}

/** A `standing` message: this client's part in a lot. */
export interface Standing {
  sale: number;
  lot: string;
  leading: boolean;
  max: number | null;
  won: boolean;
  /** Present if all of this client's bids and its maximum on the lot were taken back, so that it is not outbid. */
  retracted?: true;
  /** Present if a clerk has left `max`, so that no online fee is due for its bids. */
  commission?: true;
}

/** A `retraction` message. */
export interface Retraction {
  seq: number;
  lot: string;
  /** The `seq` of each bid that no longer stands. */
  bids: number[];
}
