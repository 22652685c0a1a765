// Types shared by the pages' JSDoc. This file is neither embedded nor served.
import type { BidChannel, BidSource, Lot } from '../sdk/types.js';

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
  channel?: BidChannel | null;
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
  // Older nodes omit the following.
  /** Of the leading bid. */
  channel?: BidChannel | null;
  underbidder?: string | null;
  /** For all units. */
  underbid?: number | null;
  /** The lot has no start of its own. */
  is_start_derived?: boolean;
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

/** How the server has read a spreadsheet's header. */
export interface ImportLayout {
  headings?: { heading: string; column: string | null }[];
  /** The columns that a heading can be mapped to. */
  columns?: string[];
}

/** What is wrong in an imported file. */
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
