// Types of the publisher's JSDoc. This file is not served.
import type { PublisherError } from './publisher-errors.js';
import type { TokenSource } from './types.js';

export interface Encoding {
  /** `H264`, `VP8`, `VP9` or `AV1`; by default the first of these that the browser sends. */
  codec?: string;
  /** Of the camera and the screen, as far as they allow. */
  width: number;
  height: number;
  fps: number;
  /** Of the video, in bits per second. */
  bitrate: number;
  /** Simulcast layers, from 1 to 3. */
  layers: number;
  /** `music` is in stereo, at a higher bitrate, and without echo cancellation or noise suppression. */
  audio: 'speech' | 'music';
}

export interface PublisherOptions extends Partial<Encoding> {
  /** `https://HOST/STREAM`. */
  src: string;
  token?: TokenSource;
  /** The page's own media. Without it, the publisher opens a camera and a microphone. */
  stream?: MediaStream | null;
  /** A device's id, `user` or `environment`; false for none. */
  camera?: string | false | null;
  /** A device's id; false for none. */
  microphone?: string | false | null;
  /** Base URLs of the origins to publish to; by default those that the node names. */
  servers?: string[];
}

export type PublisherState = 'idle' | 'connecting' | 'live' | 'reconnecting' | 'failed';

/** What keeps the video below its settings. */
export type Limitation = 'bandwidth' | 'cpu' | null;

/** A field is absent while there is no connection, and null if unknown. */
export interface PublisherStats {
  /** The name of the node. */
  node?: string;
  /** Bits per second. */
  bitrate?: number | null;
  /** The browser's estimate of the uplink. */
  availableBitrate?: number | null;
  fps?: number | null;
  width?: number | null;
  height?: number | null;
  codec?: string | null;
  audioCodec?: string | null;
  rttMs?: number | null;
  encodeMs?: number | null;
  keyframes?: number | null;
  plis?: number | null;
  /** The browser's word for this second. */
  limited?: string | null;
  /** Of the packets that retransmission has not saved. */
  lossPercent?: number | null;
  /** Of the video's packets. */
  resentPercent?: number | null;
  framesSent?: number;
}

/** The `detail` of each of a publisher's events. */
export interface PublisherEvents {
  state: { state: PublisherState; message: string };
  quality: { limitedBy: Limitation; width: number | null; height: number | null };
  error: PublisherError;
  /** The tracks, their muting or the `problems` have changed. */
  media: { stream: MediaStream; problems: PublisherError[] };
}

export interface EventOptions {
  /** Whether viewers who join later get it too, until the track's next state. */
  state?: boolean;
  /** A capture time; by default the next frame. */
  at?: number | Date | string;
}

export interface EventReceipt {
  id: number;
  /** Milliseconds since 1970. */
  at: number;
  /** Whether its frame had already gone out. */
  late: boolean;
}
