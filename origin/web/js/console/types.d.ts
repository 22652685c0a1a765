// Types for the console's JSDoc. This file is neither embedded nor served.
import type { ClusterNode } from '../../sdk/types.js';

/** What `h` takes as a child. `false`, `null` and `undefined` show nothing. */
export type Child = Node | string | false | null | undefined | Child[];

/** `#/streams/cam/gate?tab=connect` has the page `streams` and the name `cam/gate`. */
export interface Route {
  page: string;
  name: string;
  query: URLSearchParams;
}

export interface View {
  title: string;
  /** Built once, so that fields keep what was typed. */
  content: Child;
  /** Loads the view's data and draws it. */
  refresh?(): Promise<void>;
  /** Minimum time between automatic refreshes, for data that is costly to load. */
  intervalMs?: number;
}

// The JSON API: only the fields that the console reads. `/api/v1/openapi.json` has them all.

export interface NodeInfo {
  role: string;
  version: string;
  open: boolean;
  protected: boolean;
  operator: boolean;
  recording_folders?: string[] | null;
  listeners: Partial<Record<string, string | string[] | null>>;
}

export interface Member {
  id: number;
  name: string;
  role: string;
  region: string;
  state: string;
  leader: boolean;
  voter: boolean;
  address: string;
  streams: number;
  connected: boolean;
  error: string | null;
  http: string[];
}

/** What a node has last reported. */
export interface NodeLoad {
  id: number;
  version: string;
  load: number;
  cpu: number;
  bitrate: number;
  viewers: number;
  memory_bytes: number | null;
  memory_total_bytes: number | null;
  disk_free_bytes: number | null;
  disk_total_bytes: number | null;
}

export interface Cluster {
  this: number;
  quorum: boolean;
  fault: string | null;
  warning: string | null;
  low_on_space: boolean;
  /** An older node has none. */
  tls_problems?: string[];
  nodes: Member[];
  room_faults: { node: number; fault: string }[];
  trusted_relays: number[];
  layout_warnings: string[];
}

export interface StreamSummary {
  name: string;
  state: string;
  node?: string;
  since?: string | null;
  fallback?: boolean;
  protocol?: string | null;
  bitrate?: number | null;
  resolution?: { width: number; height: number } | null;
  viewers: number;
  recording?: boolean;
  problems: string[];
}

export interface Track {
  name: string;
  kind: string;
  codec?: string | null;
  resolution?: { width: number; height: number } | null;
  bitrate: number;
  frame_rate?: number | null;
}

export interface Stream {
  name: string;
  state: string;
  fallback?: boolean;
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
  node: string;
  health?: {
    bitrate: number | null;
    keyframe_interval_ms: number | null;
    packet_loss: number | null;
    problems: { kind: string; message: string }[];
  } | null;
}

export interface Quality {
  viewers: number;
  reporting: number;
  latency_ms: number | null;
  startup_ms: number | null;
  rebuffering_ratio: number | null;
  regions?: Record<string, Quality>;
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

export interface Point {
  time: number;
  viewers: number;
  watch_seconds: number;
  latency_ms: number | null;
  bitrate: number | null;
  packet_loss: number | null;
  startup_ms: number | null;
  rebuffering_ratio: number | null;
  publisher: { bitrate: number | null; problems: string[] } | null;
}

export interface History {
  step_seconds: number;
  points: Point[];
  watch_seconds: number;
  peak_viewers: number;
  countries: { country: string | null; watch_seconds: number }[];
  knows_countries: boolean;
  unreachable: string[];
}

export interface Connection {
  id: string;
  node: string;
  direction: string;
  stream: string;
  state: string;
  problem: string | null;
  sleep_reason?: string | null;
}

export type Value = string | string[] | number | boolean | null | undefined;

export interface Key {
  name: string;
  description: string;
  allowed?: string;
  type: 'text' | 'list' | 'boolean' | 'integer';
  secret?: boolean;
  default?: Value;
}

export interface Section {
  name: string;
  description: string;
  ordered: boolean;
  entries: number;
  keys: Key[];
}

export interface Entry {
  id: string;
  source: 'file' | 'api';
  etag: string;
  order?: number;
  problem?: string;
  warnings?: string[];
  [key: string]: Value;
}

export interface Claims {
  jti?: string;
  exp?: number;
  sub?: string;
  play?: string[];
  publish?: string[];
  room?: string[];
  api?: boolean;
  admin?: boolean;
  max_sessions?: number;
}

export interface SignedToken {
  token: string;
  jti: string;
  expires: number;
  warnings: string[];
}

export interface AuditEntry {
  id: number;
  time: string;
  subject: string | null;
  address: string;
  node: string;
  operation: string;
  method: string;
  path: string;
  details: (Claims & { changes?: Record<string, { from: Value; to: Value }> }) | null;
}

export interface AuditPage {
  entries: AuditEntry[];
  next: number | null;
}

export interface Recording {
  stream: string;
  id: string;
  state: string;
  start: string;
  end: string;
  damaged: boolean;
  playlist: string;
  download: string;
  preview: string | null;
}
