// The site that `./run manual` builds and serves: its navigation, links and search.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { after, before, test } from 'node:test';
import { launch, open } from '../lib/browser.mjs';
import { ROOT } from '../lib/node.mjs';
import { Program } from '../lib/processes.mjs';
import { OUT, until } from '../lib/wait.mjs';

const SITE = 'http://localhost:4173';
/** Each Markdown file but the front page. */
const FILES = fs
  .readdirSync(path.join(ROOT, 'docs'), { recursive: true })
  .filter((file) => file.endsWith('.md') && file !== 'README.md' && !file.startsWith('site/'));
const addressOf = (file) => `${SITE}/${file.replace(/md$/, 'html')}`;
const hasMoved = (file) => fs.readFileSync(path.join(ROOT, 'docs', file), 'utf8').startsWith('# This page has moved');
const PAGES = FILES.map(addressOf);
const CURRENT_PAGES = FILES.filter((file) => !hasMoved(file)).map(addressOf);

let server, browser, page;
before(async () => {
  server = new Program('manual', path.join(ROOT, 'run'), ['manual']);
  await until('the manual is served', () => !server.alive || server.log().includes(SITE), 300_000);
  assert.ok(server.alive, server.log());
  browser = await launch({ fullScale: true });
  page = await open(browser, 'manual', SITE);
});
after(() => Promise.all([browser?.close(), server.stop()]));

/** Runs in the browser: the addresses at which a page can be entered, and those that its text links to. */
function readLinks({ url, html }) {
  const parsed = new DOMParser().parseFromString(html, 'text/html');
  const absolute = (href) => new URL(href, url).href;
  const anchors = [...parsed.querySelectorAll('main [id]')].map(({ id }) => absolute(`#${id}`));
  const links = [...parsed.querySelectorAll('main a[href]')].map((link) => absolute(link.getAttribute('href')));
  return { url, targets: [url, ...anchors], links };
}

/** The links of a file outside the manual that lead into it, as addresses of the site. */
function linksIntoManual(file) {
  const found = fs.readFileSync(path.join(ROOT, file), 'utf8').matchAll(/\]\(docs\/([\w/-]+)\.md(.*?)\)/g);
  const links = [...found].map(([, name, anchor]) => `${SITE}/${name === 'README' ? '' : `${name}.html`}${anchor}`);
  return { url: file, targets: [], links };
}

test('the front page lists every current page once, and the navigation follows it', async () => {
  const parts = await page.locator('.VPSidebar h2').allTextContents();
  assert.deepEqual(parts, ['Tutorials', 'How-to guides', 'Reference', 'Explanation']);
  const listed = await page.locator('.VPSidebar a').evaluateAll((links) => links.map((link) => link.href));
  assert.deepEqual(listed.toSorted(), CURRENT_PAGES.toSorted());
});

test('every link leads to a page and a heading that exist', async () => {
  const pages = ['README.md', 'CONTRIBUTING.md', 'CHANGELOG.md', 'SECURITY.md'].map(linksIntoManual);
  for (const url of [`${SITE}/`, ...PAGES]) {
    // Compressing the pages would take the server seconds.
    const response = await fetch(url, { headers: { 'accept-encoding': 'identity' } });
    assert.ok(response.ok, url);
    pages.push(await page.evaluate(readLinks, { url, html: await response.text() }));
  }
  const known = new Set(pages.flatMap(({ targets }) => targets));
  const isDead = (link) => link.startsWith(SITE) && !known.has(link);
  const dead = pages.flatMap(({ url, links }) => links.filter(isDead).map((link) => `${url}: ${link}`));
  assert.deepEqual(dead, []);
});

test('a search finds a configuration key without a network', async () => {
  // The button works once the page's scripts have taken over.
  await page.waitForFunction(() => Boolean(document.querySelector('#app').__vue_app__));
  await page.getByRole('button', { name: 'Search' }).click();
  await page.getByRole('searchbox').fill('share_tls_port');
  const result = page.locator('a.result[href="/reference/configuration.html#webrtc"]');
  await result.waitFor();
  await page.screenshot({ path: path.join(OUT, 'manual-search.png') });
  await result.click();
  await page.locator('main').getByRole('cell', { name: 'share_tls_port', exact: true }).waitFor();
  assert.deepEqual(page.failures, []);
});
