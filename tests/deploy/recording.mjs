// The first example of docs/record.md, which records the demo to a relative path.
import fs from 'node:fs';
import path from 'node:path';
import { ROOT } from '../e2e/lib/node.mjs';
import { until } from '../e2e/lib/wait.mjs';

export const [, RECORD_CONFIG] = /```toml\n(.*?)```/s.exec(fs.readFileSync(path.join(ROOT, 'docs/record.md'), 'utf8'));

/** Waits until the example's folder below `data` has a segment. */
export function waitForRecording(data) {
  const folder = path.join(data, /^to = "(.*?)"/m.exec(RECORD_CONFIG)[1]);
  const hasSegment = () => fs.readdirSync(folder, { recursive: true }).some((file) => file.endsWith('.m4s'));
  return until(`${folder} has a segment`, hasSegment);
}
