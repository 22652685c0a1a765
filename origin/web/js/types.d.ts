// Types shared by the pages' JSDoc. This file is neither embedded nor served.
import type { BidSource, ClusterNode, Lot } from '../sdk/types.js';

// The JSON API: only the fields that the pages read. `/api/v1/openapi.json` has them all.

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
  renditions?: { name: string; state: string }[];
  warnings?: string[];
  redundancy?: { publishers: { role: string; state: string }[]; links: number } | null;
  recording?: { state: string; upload: { problem: string | null } | null } | null;
  quality?: Quality | null;
  health?: { problems: { kind: string; message: string }[] } | null;
}

export interface Quality {
  viewers: number;
  reporting: number;
  latency_ms: number | null;
  startup_ms: number | null;
  rebuffering_ratio: number | null;
  regions?: Record<string, Quality>;
}

export interface NodeInfo {
  id?: number;
  name?: string;
  role?: string;
  version?: string;
  listeners?: Partial<Record<string, string | string[] | null>>;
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

// The pages.

/** A running test pattern. */
export interface Source {
  stream: MediaStream;
  stop(): void;
}

/** The controls of the publisher page's form. */
export type SettingsFields = HTMLFormControlsCollection & { source: RadioNodeList } & Record<
    'codec' | 'size' | 'fps' | 'bitrate' | 'layers' | 'audio',
    HTMLSelectElement
  >;

/** A maximum in the clerk's book. */
export interface Maximum {
  seq: number;
  subject: string;
  name: string | null;
  amount: number;
  has_bid: boolean;
  goes_with_bid: boolean;
}

/** A lot with what only a clerk may know. */
export interface ClerkLot extends Lot {
  reserve: number | null;
  /** The leader's. */
  name: string | null;
  /** Strongest first. */
  maximums: Maximum[];
  /** The standing bids, newest first. */
  history: { seq: number; subject: string | null; amount: number; source: BidSource }[];
  over_limit: boolean;
  clip: string | null;
}

/** A bidder's name and limit. */
export interface Particulars {
  name: string | null;
  bid_limit: number | null;
}

/** A bidder with the name and the limit that count. */
export interface Bidder extends Particulars {
  paddle: string;
  subject: string | null;
  committed: number;
  won: number;
  token: Particulars | null;
  entered: Particulars;
}

export interface EarlierSale {
  sale: number;
  title: string | null;
  closed_at: number | null;
  lots: number;
  sold: number;
}

/** What is wrong in a catalogue file. */
export interface ImportError {
  row: number | null;
  column: string | null;
  detail: string;
}

declare global {
  interface Window {
    /** The page's state, for tests and for debugging in the console. */
    headwater: object;
  }

  // Of a captured canvas: on the track, but on the stream in Firefox.
  interface MediaStreamTrack {
    requestFrame?(): void;
  }
  interface MediaStream {
    requestFrame?(): void;
  }
}
