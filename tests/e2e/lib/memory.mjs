// The memory by which servers are compared.
import fs from 'node:fs';

const TMPFS_MAGIC = 0x01021994;
const BLOCK_BYTES = 512;

/**
 * A program's private memory in MiB: what a second copy of it would take again. That is its anonymous memory, also in
 * swap, and its shared memory. Code and other files from a disk are left out, since all copies share them.
 */
export function privateMebibytes(program) {
  const folder = `/proc/${program.child.pid}`;
  const status = fs.readFileSync(`${folder}/status`, 'utf8');
  const bytesOf = (field) => 1024 * Number(new RegExp(`^${field}:\\s*(\\d+) kB`, 'm').exec(status)[1]);
  let bytes = bytesOf('RssAnon') + bytesOf('VmSwap') + bytesOf('RssShmem');
  const maps = fs.readFileSync(`${folder}/maps`, 'utf8');
  for (const descriptor of fs.readdirSync(`${folder}/fd`)) bytes += unmappedBytes(`${folder}/fd/${descriptor}`, maps);
  return bytes / 2 ** 20;
}

/** The size of an open file that has no name and lives in memory, unless `RssShmem` counts it because it is mapped. */
function unmappedBytes(descriptor, maps) {
  try {
    const name = fs.readlinkSync(descriptor);
    if (!name.endsWith(' (deleted)') || maps.includes(name)) return 0;
    return fs.statfsSync(descriptor).type === TMPFS_MAGIC ? fs.statSync(descriptor).blocks * BLOCK_BYTES : 0;
  } catch (error) {
    // It was closed meanwhile.
    if (error.code === 'ENOENT') return 0;
    throw error;
  }
}
