// Types shared by the pages' JSDoc. This file is neither embedded nor served.
import type HlsLibrary from 'hls.js';

// The JSON API: only the fields that the pages read. `/api/v1/openapi.json` has them all.

/** An error response (RFC 9457). */
export interface Problem {
  type?: string;
  title?: string;
  detail?: string;
}

export interface Track {
  name: string;
  kind: string;
  codec?: string | null;
  resolution?: { width: number; height: number } | null;
  bitrate: number;
}

export interface Stream {
  name: string;
  state: string;
  publisher?: { protocol: string } | null;
  since?: string;
  viewers: number;
  hls_viewers?: number;
  tracks?: Track[];
  renditions?: { name: string, state: string }[];
  warnings?: string[];
}

export interface NodeInfo {
  id?: number;
  name?: string;
  role?: string;
  version?: string;
  listeners?: Partial<Record<string, string | string[] | null>>;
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
  /** Only for publishers. `id` is a prefix; `sending` is null for a session on another node. */
  publisher: { id: string; sending: boolean | null } | null;
  /** Only with `?nodes=1`. `this` marks the node that responds. */
  nodes?: (ClusterNode & { this: boolean })[];
}

export interface TreeNode extends ClusterNode {
  id: number;
  /** The planned parent and its fallback. */
  parent: number | null;
  second: number | null;
  place: string;
  reason: string;
  children: number;
  /** What the node currently receives. */
  coming?: { parent: number | null; bytes: number; delay_ms: number | null } | null;
}

export interface Tree {
  stream: string;
  this: number;
  depth: number;
  nodes: TreeNode[];
}

/** A simulcast layer of a WHEP session. */
export interface Layer {
  rid: string;
  width: number;
  height: number;
  bitrate?: number | null;
}

// The pages.

export type PlayerPhase =
  | 'idle' | 'connecting' | 'waiting' | 'playing' | 'away' | 'stalled' | 'retrying' | 'ended' | 'failed';

export type PublisherPhase = 'idle' | 'connecting' | 'live' | 'retrying' | 'failed';

export interface Latency {
  latencyMs: number | null;
  /** How it was measured, for display. */
  latencyFrom: string;
  p95Ms?: number | null;
}

/** All fields are absent while there is no connection, and null if unknown. */
interface MediaStats {
  bitrate?: number | null;
  fps?: number | null;
  width?: number | null;
  height?: number | null;
  codec?: string | null;
  audioCodec?: string | null;
  rttMs?: number | null;
}

export interface PlayerStats extends MediaStats, Partial<Latency> {
  frames?: number;
  dropped?: number | null;
  bufferMs?: number | null;
  // WebRTC only.
  audioLevel?: number | null;
  freezes?: number | null;
  lost?: number;
  received?: number;
  nacks?: number | null;
  // LL-HLS only.
  playerLatencyMs?: number | null;
  targetMs?: number | null;
  rate?: number;
}

export interface PublisherStats extends MediaStats {
  encodeMs?: number | null;
  keyframes?: number | null;
  plis?: number | null;
  limited?: RTCQualityLimitationReason | null;
  lossPercent?: number | null;
  framesSent?: number;
}

/** Video encoder settings. */
export interface Encoding {
  codec: string;
  bitrate: number;
  fps: number;
  /** Number of simulcast layers. */
  layers?: number;
}

/** An open camera, screen or test pattern. */
export interface Source {
  stream: MediaStream;
  stop(): void;
}

/** The controls of the publisher page's form. */
export type SettingsFields = HTMLFormControlsCollection
  & { source: RadioNodeList }
  & Record<'facing' | 'codec' | 'size' | 'fps' | 'bitrate' | 'layers' | 'audio', HTMLSelectElement>;

declare global {
  interface Window {
    /** The page's state, for tests and for debugging in the console. */
    headwater: object;
    Hls?: typeof HlsLibrary;
  }

  // Safari only.
  interface HTMLVideoElement {
    getStartDate?(): Date;
    webkitEnterFullscreen?(): void;
  }

  // Of a captured canvas: on the track, but on the stream in Firefox.
  interface MediaStreamTrack {
    requestFrame?(): void;
  }
  interface MediaStream {
    requestFrame?(): void;
  }
}
