// Types of the device check's JSDoc. This file is neither embedded nor served.
import type { PlayerStats } from '../sdk/types.js';
import type { Tone } from './ui.js';

/** What the page's address asks to check. */
export interface Subject {
  stream: string;
  src: string;
  token: string | null;
  servers: string[];
  targetLatency: number | null;
}

export type Protocol = 'webrtc' | 'http' | 'native';
export type StepName = 'server' | 'room' | Protocol;

/** A code of the library or of the check, and the technical cause. */
export interface Failure {
  code: string;
  reason: string;
}

export interface Device {
  /** Whether the browser has each protocol. */
  protocols: Record<Protocol, boolean>;
  /** Whether it claims to decode H.264, which most streams use, by any of them. */
  hasH264: boolean;
  /** Named values for the report. */
  details: Record<string, string | boolean>;
}

export interface ServerResult {
  failure?: Failure;
  url?: string;
  node?: string;
  roundTripMs?: number;
  /** The node's clock less the device's. */
  clockOffsetMs?: number;
}

export interface RoomResult {
  failure?: Failure;
  url?: string;
  rights?: string[];
  connectMs?: number;
  roundTripMs?: number;
}

export interface PlaybackResult extends Partial<PlayerStats> {
  failure?: Failure;
  isAudioOnly?: boolean;
  /** The longest time without a new frame. */
  freezeMs?: number;
  /** The codes of errors that did not end the trial. */
  notices?: string[];
}

/** A step that has not run is absent. */
export interface Results extends Partial<Record<Protocol, PlaybackResult>> {
  device: Device;
  hasToken: boolean;
  server?: ServerResult;
  room?: RoomResult;
}

/** A player under test: the library's, or the browser's own. */
export interface TrialPlayer {
  readonly isPlaying: boolean;
  readonly stats: Partial<PlayerStats>;
  /** The error after which it will not play in this trial. */
  readonly failure: Failure | null;
  /** The best explanation of a start that takes too long. */
  readonly delay: Failure;
  readonly notices: string[];
  stop(): void;
}

export interface Verdict {
  grade: 'good' | 'slower' | 'bad' | 'unknown';
  headline: string;
  summary: string;
  advice: string[];
}

export interface Step {
  title: string;
  text: string;
  tone: Tone;
}
