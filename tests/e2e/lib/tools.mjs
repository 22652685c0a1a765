// Where `tests/run` builds and installs the programs that tests start.
import path from 'node:path';

export const TARGET = process.env.CARGO_TARGET_DIR ?? path.resolve(import.meta.dirname, '../../../target');
/** Newer than Debian's ffmpeg: it has a WHIP muxer. */
export const STATIC_FFMPEG = path.join(TARGET, 'tools/ffmpeg');
/** Folders of Python packages. */
export const AIORTC = path.join(TARGET, 'tools/aiortc');
export const OTLP = path.join(TARGET, 'tools/otlp');
export const PEERS = path.join(TARGET, 'tools/peers');
