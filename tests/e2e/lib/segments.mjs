// Reads a node's segments, and the boxes in them.
import { download, downloadText } from './services.mjs';
import { until } from './wait.mjs';

/** A rendition's init section and first complete segment, as one file. */
export async function firstSegment(node, stream, rendition) {
  const base = `${node.url}/hls/${stream}/-/${rendition}/`;
  const names = await until('a segment', async () =>
    /MAP:URI="([^"]+)"[^]*?\n(\d+\.m4s)/.exec(await downloadText(`${base}index.m3u8`))?.slice(1),
  );
  return Buffer.concat(await Promise.all(names.map((name) => download(base + name))));
}

/** The bodies of the boxes at a path, such as `moof`, `traf`. */
export function boxes(bytes, type, ...below) {
  const found = [];
  for (let at = 0; at < bytes.length; at += bytes.readUInt32BE(at)) {
    if (bytes.toString('latin1', at + 4, at + 8) === type)
      found.push(bytes.subarray(at + 8, at + bytes.readUInt32BE(at)));
  }
  return below.length > 0 ? found.flatMap((body) => boxes(body, ...below)) : found;
}

/** For each sample of encrypted video, its pairs of clear and protected byte counts. */
export function subsamples(file, scheme) {
  return boxes(file, 'moof', 'traf', 'senc').flatMap((senc) => {
    let at = 8;
    const read = (size) => senc.readUIntBE((at += size) - size, size);
    return Array.from({ length: senc.readUInt32BE(4) }, () => {
      at += scheme === 'cenc' ? 8 : 0;
      return Array.from({ length: read(2) }, () => [read(2), read(4)]);
    });
  });
}
