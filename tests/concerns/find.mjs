// Finds the specs and the tests with whole nodes that concern some files.
import fs from 'node:fs';
import path from 'node:path';
import { CONCERNS } from './table.mjs';

export const ROOT = path.resolve(import.meta.dirname, '../..');
const SPECS = 'tests/e2e/specs';
const SPEC_ENDING = '.test.mjs';
const NODE_TEST = /^tests\/tests\/nodes\/(?!main\.rs)(?<module>[^/.]+)/;

/** A crate's own tests, which the gate runs. */
const CRATE_TEST = /^(?!tests\/).*(\/tests\/|tests\.rs$)/;

export const isModule = (name) => name.includes('::');

export function listSpecs() {
  return fs.readdirSync(path.join(ROOT, SPECS)).map((file) => path.basename(file, SPEC_ENDING));
}

/** A module and all that it imports by relative paths, directly or not. */
function importsOf(file, found = new Set()) {
  if (found.has(file) || !fs.existsSync(path.join(ROOT, file))) return found;
  found.add(file);
  const text = fs.readFileSync(path.join(ROOT, file), 'utf8');
  for (const [, imported] of text.matchAll(/\bfrom '(\.[^']+)'/g)) {
    importsOf(path.join(path.dirname(file), imported), found);
  }
  return found;
}

/** The names in the table's row for a file. */
export function listedFor(file) {
  const fitting = Object.keys(CONCERNS).filter((start) => file.startsWith(start));
  const [longest] = fitting.sort((a, b) => b.length - a.length);
  return longest ? CONCERNS[longest].split(' ') : [];
}

/** `files` are relative to the repository's root. A module is left out if its parent is among the results. */
export function concerning(files) {
  const names = new Set(files.filter((file) => !CRATE_TEST.test(file)).flatMap(listedFor));
  for (const file of files) {
    const module = NODE_TEST.exec(file)?.groups.module;
    if (module) names.add(`${module}::`);
  }
  for (const spec of listSpecs()) {
    const imports = importsOf(`${SPECS}/${spec}${SPEC_ENDING}`);
    if (files.some((file) => imports.has(file))) names.add(spec);
  }
  const sorted = [...names].sort();
  const modules = sorted.filter(isModule);
  const hasParent = (name) => modules.some((other) => other !== name && name.startsWith(other));
  return { specs: sorted.filter((name) => !isModule(name)), modules: modules.filter((name) => !hasParent(name)) };
}
