// The generated pages in `docs/reference`.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { test } from 'node:test';
import { configurationPage } from '../reference/configuration.mjs';
import { referencePages } from '../reference/pages.mjs';
import { fieldTable } from '../reference/schema.mjs';

const TOP = '# About this file.\n\n# General.\n# A folder.\ndata = "."\n\n';

test('the references say what the program says', async () => {
  for (const { file, text } of await referencePages()) {
    assert.ok(fs.readFileSync(file, 'utf8') === text, `${file} is out of date: run tests/run reference`);
  }
});

test('a key of a repeated section gets its whole comment, as text', () => {
  const text = configurationPage(`${TOP}# Cameras.\n# [[pull]]\n# <a> | "b/*", if\n# open = true is set.\n# from = ""`);
  assert.ok(text.includes('| `data` | `"."` | A folder. |'), text);
  assert.ok(text.includes('| `from` | `""` | \\<a> \\| `"b/*"`, if open = true is set. |'), text);
});

test('a line that is not understood is an error, not a missing key', () => {
  assert.throws(() => configurationPage(`${TOP}[http]\nlisten = [\n]`), /neither a comment/);
});

test('the fields of unnamed objects are listed by their path', () => {
  const items = { type: 'object', properties: { id: { type: ['string', 'null'] } } };
  const text = fieldTable({ properties: { lots: { type: 'array', items } }, required: ['lots'] });
  assert.deepEqual(text.split('\n').slice(2), ['| `lots` | list of object |', '| `lots[].id?` | string or null |']);
});
