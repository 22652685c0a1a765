// Paths into the manual lead to their text: those in today's sources, and those that earlier releases ship.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { test } from 'node:test';
import { ROOT } from '../../concerns/find.mjs';

/** Paths that a release ships, each with a phrase of the text that it promises. Never remove one. */
const RELEASED = {
  // The npm package's README and types.
  'docs/player.md': '<headwater-player',
  'docs/publisher.md': '<headwater-publisher',
  'docs/rooms.md': 'new Room(',
  'docs/packages.md': 'React',
  // The scripts of the pages that a node serves.
  'docs/play.md': '## The built-in player',
  'docs/publish.md': '## From a browser',
  // The examples.
  'docs/monetize.md': 'paywall',
  // The crates' documentation.
  'docs/operate.md': 'stream-not-found',
  'docs/wire.md': 'hop',
  'docs/decisions/0001-own-egress.md': 'egress',
  'docs/decisions/0004-send-calls.md': 'target latency',
  'docs/decisions/0007-own-bandwidth-estimate.md': 'estimate',
};

const PATH_INTO_MANUAL = String.raw`docs/[\w/-]+\.md(#[\w-]+)?`;
const MOVED_PAGE = /^# This page has moved\n\nIt is now \[.+\]\((.+)\)\.\n$/;

/** The anchors of a page's headings, as a git host makes them. */
function anchorsOf(text) {
  const prose = text.replace(/^```.*?^```/gms, '');
  const headings = [...prose.matchAll(/^#+ (.+)/gm)].map(([, heading]) => heading.toLowerCase());
  return headings.map((heading) => heading.replace(/[^\p{L}\p{N} _-]/gu, '').replaceAll(' ', '-'));
}

/** The text of the page that `link` names. Fails if the page or the anchor is missing. */
function readPage(link) {
  const [file, anchor] = link.split('#');
  assert.ok(fs.existsSync(path.join(ROOT, file)), `${link}: no such page`);
  const text = fs.readFileSync(path.join(ROOT, file), 'utf8');
  if (anchor) assert.ok(anchorsOf(text).includes(anchor), `${link}: no such heading`);
  return text;
}

/** The paths into the manual in all files outside it, each with the file that has it. */
function linksInSources() {
  const files = ['.', ':!docs', `:!${path.relative(ROOT, import.meta.filename)}`];
  const options = ['--untracked', '-I', '--only-matching', '--perl-regexp', PATH_INTO_MANUAL];
  const found = execFileSync('git', ['grep', ...options, '--', ...files], { cwd: ROOT, encoding: 'utf8' });
  const lines = found.trim().split('\n');
  return lines.map((line) => line.split(':'));
}

test('a path that a release ships leads to its text, or to a page that points there', () => {
  for (const [link, phrase] of Object.entries(RELEASED)) {
    const page = readPage(link);
    const successor = MOVED_PAGE.exec(page)?.[1];
    const text = successor ? readPage(path.join(path.dirname(link), successor)) : page;
    assert.ok(text.includes(phrase), `${link} no longer leads to '${phrase}'`);
  }
});

test("a path in today's sources names a current page and one of its headings", () => {
  for (const [source, link] of linksInSources()) {
    assert.doesNotThrow(() => readPage(link), source);
    assert.doesNotMatch(readPage(link), MOVED_PAGE, `${source} names ${link}, which has moved`);
  }
});

test('a missing page or heading is noticed', () => {
  assert.throws(() => readPage('docs/nothing.md'), /no such page/);
  assert.throws(() => readPage('docs/README.md#nothing'), /no such heading/);
  assert.deepEqual(anchorsOf('# WebRTC (WHEP)\n```sh\n# a comment\n```\n## LL-HLS'), ['webrtc-whep', 'll-hls']);
});
