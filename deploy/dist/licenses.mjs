// node deploy/dist/licenses.mjs FOLDER ZIG: writes the licences of all that is linked into the program into FOLDER.
// ZIG is the folder of the zig that has linked it. The texts are those that each part brings, with its C sources'.
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';

/**
 * @typedef {{ name: string, version: string, license: string, authors: string[], repository: string | null,
 *   manifest_path: string, source: string | null }} Crate
 * @typedef {{ title: string, details: string[], files: string[] }} Part
 */

const ROOT = path.resolve(import.meta.dirname, '../..');
const TARGETS = ['x86_64-unknown-linux-gnu', 'aarch64-unknown-linux-gnu'];
const NOTICE_NAME = /^(licen[cs]e|unlicense|copying|copyright|notice|patents)([-_.].*)?$/i;
const CODE_NAME = /\.(rs|toml|py|c|h|go)$/;
const RULE = '='.repeat(100);

/** @type {(program: string, ...words: string[]) => string} */
const run = (program, ...words) => execFileSync(program, words, { cwd: ROOT, encoding: 'utf8', maxBuffer: 1 << 28 });

/** @returns {Crate[]} Other projects' crates in the program. Macros and build scripts are not linked. */
function linkedCrates() {
  const selection = [
    '--package=headwater',
    '--edges=normal,no-proc-macro',
    ...TARGETS.map((name) => `--target=${name}`),
  ];
  const tree = run('cargo', 'tree', '--locked', '--prefix=none', ...selection);
  const linked = new Set(tree.match(/^\S+ v\S+/gm));
  /** @type {{ packages: Crate[] }} */
  const { packages } = JSON.parse(run('cargo', 'metadata', '--locked', '--format-version=1'));
  return packages.filter(({ name, version, source }) => source && linked.has(`${name} v${version}`));
}

/**
 * @param {Crate} crate
 * @param {{ recursive: boolean }} options
 */
function noticesIn(crate, { recursive }) {
  const entries = fs.readdirSync(path.dirname(crate.manifest_path), { recursive, withFileTypes: true });
  const notices = entries.filter((entry) => entry.isFile() && NOTICE_NAME.test(entry.name));
  const texts = notices.filter(({ name }) => !CODE_NAME.test(name));
  return texts.map((entry) => path.join(entry.parentPath, entry.name)).sort();
}

/**
 * For a crate that was published without its licence: that of another from its repository, or the standard text.
 * @param {Crate} crate
 * @param {Crate[]} crates
 * @param {string} standardTexts A folder with files such as `MIT.txt`.
 */
function borrowedNotices(crate, crates, standardTexts) {
  const siblings = crates.filter((other) => other.repository && other.repository === crate.repository);
  const ofSiblings = siblings.map((sibling) => noticesIn(sibling, { recursive: false }));
  const found = ofSiblings.find((files) => files.length > 0);
  if (found) return found;
  const names = crate.license.split(/ OR | AND |\//);
  const files = names.map((name) => path.join(standardTexts, `${name}.txt`));
  if (!files.every(fs.existsSync)) throw new Error(`${crate.name} has no text for its licence, ${crate.license}`);
  return files;
}

/**
 * @param {Crate[]} crates
 * @param {string} standardTexts
 * @returns {Part[]}
 */
export function partsOfCrates(crates, standardTexts) {
  return crates.map((crate) => {
    const files = noticesIn(crate, { recursive: true });
    const hasOwn = noticesIn(crate, { recursive: false }).length > 0;
    if (!hasOwn) files.push(...borrowedNotices(crate, crates, standardTexts));
    const details = [];
    if (crate.authors.length > 0) details.push(`by ${crate.authors.join(', ')}`);
    if (crate.repository) details.push(`source: ${crate.repository}`);
    return { title: `${crate.name} ${crate.version} (${crate.license})`, details, files };
  });
}

/**
 * @param {string} zig
 * @returns {Part[]}
 */
function otherParts(zig) {
  const hls = path.join(ROOT, 'origin/web/node_modules/hls.js');
  const { version, license } = JSON.parse(fs.readFileSync(path.join(hls, 'package.json'), 'utf8'));
  const runtimes = ['libcxx', 'libcxxabi', 'libunwind'].map((name) => path.join(zig, 'lib', name, 'LICENSE.TXT'));
  return [
    { title: `hls.js ${version} (${license})`, details: [], files: [path.join(hls, 'LICENSE')] },
    { title: "LLVM's libc++, libc++abi and libunwind (Apache-2.0 WITH LLVM-exception)", details: [], files: runtimes },
    { title: "zig's compiler runtime (MIT)", details: [], files: [path.join(zig, 'LICENSE')] },
  ];
}

/**
 * Lists the parts, and then each text once.
 * @param {Part[]} parts
 */
export function render(parts) {
  /** @type {Map<string, { number: number, text: string }>} */
  const texts = new Map();
  /** @param {string} file */
  const numberOf = (file) => {
    const text = fs.readFileSync(file, 'utf8').trimEnd();
    const words = text.trim().split(/\s+/).join(' ');
    return texts.getOrInsert(words, { number: texts.size + 1, text }).number;
  };
  const entries = parts.map(({ title, details, files }) => {
    const numbers = new Set(files.map(numberOf));
    return [title, ...details, `texts: ${[...numbers].join(', ')}`].join('\n    ');
  });
  const sections = [...texts.values()].map(({ number, text }) => `${RULE}\nText ${number}\n${RULE}\n\n${text}\n`);
  const preface = [
    "Headwater's program contains the parts below, unchanged. Each names the numbers of its licence texts, which follow",
    "the list. The notices of Rust's standard library are in RUST-LIBRARY.html, beside the program's other licences.",
    'This software is based in part on the work of the Independent JPEG Group.',
  ];
  return [...preface, '', ...entries, '', ...sections].join('\n');
}

if (import.meta.main) {
  const [folder, zig] = process.argv.slice(2);
  const rustDocuments = path.join(run('rustc', '--print=sysroot').trim(), 'share/doc/rust');
  const crates = partsOfCrates(linkedCrates(), path.join(rustDocuments, 'licenses'));
  fs.writeFileSync(path.join(folder, 'THIRD-PARTY.txt'), render([...crates, ...otherParts(zig)]));
  fs.copyFileSync(path.join(rustDocuments, 'COPYRIGHT-library.html'), path.join(folder, 'RUST-LIBRARY.html'));
}
