// node join.mjs FROM TO: copies the rustdoc JSON files of the workspace's crates, each with the items of those crates
// that it uses. cargo-semver-checks reads one crate, and would miss an item that is re-exported from another.
import fs from 'node:fs';
import path from 'node:path';

/** The members whose numbers are the ids of items. */
const ID_MEMBERS = new Set(['id', 'items', 'impls', 'fields', 'variants', 'tuple', 'implementations', 'parent']);
/** More than any crate has items. */
const IDS_PER_CRATE = 1_000_000;

const [from, to] = process.argv.slice(2);
const crates = new Map(
  fs
    .readdirSync(from)
    .map((file) => [path.basename(file, '.json'), JSON.parse(fs.readFileSync(path.join(from, file), 'utf8'))]),
);
const offsets = new Map([...crates.keys()].map((name, at) => [name, at * IDS_PER_CRATE]));

const keyOf = (summary) => `${summary.kind} ${summary.path.join('::')}`;
/** The workspace-wide id of each item, by the place where it is defined. */
const definitions = new Map();
for (const [name, crate] of crates) {
  for (const [id, summary] of Object.entries(crate.paths)) {
    if (summary.crate_id === 0) definitions.set(keyOf(summary), offsets.get(name) + Number(id));
  }
}

function withIds(value, idOf, member) {
  if (typeof value === 'number') return ID_MEMBERS.has(member) ? idOf(value) : value;
  if (Array.isArray(value)) return value.map((one) => withIds(one, idOf, member));
  if (value === null || typeof value !== 'object') return value;
  return Object.fromEntries(Object.entries(value).map(([key, one]) => [key, withIds(one, idOf, key)]));
}

/** Gives a crate's items workspace-wide ids. */
function renumber(name, crate) {
  const idOf = (id) => {
    const summary = crate.paths[id];
    return (summary?.crate_id && definitions.get(keyOf(summary))) || offsets.get(name) + id;
  };
  const own = (table) => Object.entries(table).filter(([id]) => idOf(Number(id)) === offsets.get(name) + Number(id));
  const index = own(crate.index).map(([id, item]) => [idOf(Number(id)), { ...withIds(item, idOf), links: {} }]);
  const paths = own(crate.paths).map(([id, summary]) => [idOf(Number(id)), summary]);
  return { index, paths, root: idOf(crate.root) };
}

const renumbered = new Map([...crates].map(([name, crate]) => [name, renumber(name, crate)]));
fs.mkdirSync(to, { recursive: true });
for (const [name, crate] of crates) {
  const used = Object.values(crate.external_crates).map((external) => external.name);
  const parts = [name, ...used].flatMap((one) => renumbered.get(one) ?? []);
  const all = (table) => Object.fromEntries(parts.flatMap((part) => part[table]));
  const joined = { ...crate, root: parts[0].root, index: all('index'), paths: all('paths') };
  fs.writeFileSync(path.join(to, `${name}.json`), JSON.stringify(joined));
}
