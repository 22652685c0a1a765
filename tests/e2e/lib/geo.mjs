// A country database in the MaxMind DB format, in which an address's first three bits choose its country.
import fs from 'node:fs';
import path from 'node:path';
import { scratchFolder } from './services.mjs';

const COUNTRIES = ['JP', 'US', 'GB', 'NL', 'FR', 'CH', 'DE', 'SE'];
const TYPE = { text: 2, uint16: 5, uint32: 6, map: 7, uint64: 9, array: 11 };
const SEPARATOR_BYTES = 16;

const control = (type, size) => (type < 8 ? [(type << 5) | size] : [size, type - 7]);
const text = (value) => [...control(TYPE.text, value.length), ...Buffer.from(value)];
const small = (type, value) => [...control(type, 1), value];
const map = (fields) => [
  ...control(TYPE.map, Object.keys(fields).length),
  ...Object.entries(fields).flatMap(([key, value]) => [...text(key), ...value]),
];

/** The header with which a proxy reports a client in `country`. */
export const forwardedFrom = (country, host = 1) => ({
  'x-forwarded-for': `${COUNTRIES.indexOf(country) * 32 + 1}.0.2.${host}`,
});

/** A node's settings for that database, and for trusting the header from loopback. */
export function geoSettings() {
  const records = COUNTRIES.map((country) => map({ country_code: text(country) }));
  const nodeCount = COUNTRIES.length - 1;
  // A complete binary tree in breadth-first order, whose leaves point to the records.
  const branches = Array.from({ length: nodeCount - 1 }, (_, index) => index + 1);
  const leaves = records.map((record, index) => nodeCount + SEPARATOR_BYTES + index * record.length);
  const tree = [...branches, ...leaves].flatMap((pointer) => [0, 0, pointer]);
  const metadata = map({
    binary_format_major_version: small(TYPE.uint16, 2),
    binary_format_minor_version: small(TYPE.uint16, 0),
    build_epoch: small(TYPE.uint64, 1),
    database_type: text('Test'),
    description: map({}),
    ip_version: small(TYPE.uint16, 4),
    languages: control(TYPE.array, 0),
    node_count: small(TYPE.uint32, nodeCount),
    record_size: small(TYPE.uint16, 24),
  });
  const marker = Buffer.from('\xab\xcd\xefMaxMind.com', 'latin1');
  const file = path.join(scratchFolder(), 'countries.mmdb');
  fs.writeFileSync(
    file,
    Buffer.from([...tree, ...Buffer.alloc(SEPARATOR_BYTES), ...records.flat(), ...marker, ...metadata]),
  );
  return { HEADWATER_AUTH__GEO: file, HEADWATER_AUTH__PROXIES: '127.0.0.1/32' };
}
