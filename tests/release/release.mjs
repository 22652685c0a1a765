// The files of the release in target/dist.
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { ROOT } from '../e2e/lib/node.mjs';
import { TARGET } from '../e2e/lib/tools.mjs';

export const DIST = path.join(TARGET, 'dist');
export const [, VERSION] = /^version = "(.*)"/m.exec(fs.readFileSync(path.join(ROOT, 'Cargo.toml'), 'utf8'));
export const COMMIT = fs.readFileSync(path.join(DIST, 'COMMIT'), 'utf8').trim();
/** What `headwater --version` prints. */
export const VERSION_LINE = `headwater ${VERSION} (${COMMIT.slice(0, 8)})`;

export const nameFor = (architecture) => `headwater-${VERSION}-linux-${architecture}`;
export const tarballFor = (architecture) => path.join(DIST, `${nameFor(architecture)}.tar.gz`);
export const packageFor = (architecture) => path.join(DIST, `headwater_${VERSION}_${architecture}.deb`);

/** The output of a program that must succeed. */
export function run(program, ...args) {
  return execFileSync(program, args, { encoding: 'utf8', stdio: 'pipe', maxBuffer: 64 << 20 }).trim();
}
