// Holds a node to a share of a core, by a control group of either version. It needs root.
import fs from 'node:fs';
import path from 'node:path';
import { BINARY } from './node.mjs';

const PERIOD_MICROS = 50_000;
const VERSION_1 = '/sys/fs/cgroup/cpu';

/** Writes a program into `folder` that runs the node with `cores`. Call `remove` once the node has ended. */
export function heldTo(cores, folder) {
  const isVersion1 = fs.existsSync(VERSION_1);
  const group = path.join(isVersion1 ? VERSION_1 : '/sys/fs/cgroup', `headwater-test-${process.pid}`);
  const quota = Math.round(cores * PERIOD_MICROS);
  const limits = isVersion1
    ? { 'cpu.cfs_period_us': PERIOD_MICROS, 'cpu.cfs_quota_us': quota }
    : { 'cpu.max': `${quota} ${PERIOD_MICROS}` };
  fs.mkdirSync(group);
  for (const [file, value] of Object.entries(limits)) fs.writeFileSync(path.join(group, file), String(value));
  const binary = path.join(folder, 'held');
  fs.writeFileSync(binary, `#!/bin/sh\necho $$ >'${group}/cgroup.procs' && exec '${BINARY}' "$@"\n`, { mode: 0o755 });
  return { binary, remove: () => fs.rmdirSync(group) };
}
