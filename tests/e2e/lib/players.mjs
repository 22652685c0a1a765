// Serves and opens the page (`players/`) that plays HLS or DASH with a third-party player or the browser's native one.
import fs from 'node:fs';
import http from 'node:http';
import path from 'node:path';
import { until } from './wait.mjs';

const HERE = path.resolve(import.meta.dirname, '..');
const WEB = path.resolve(HERE, '../../origin/web');
const FILES = {
  '/': path.join(HERE, 'players/index.html'),
  '/page.js': path.join(HERE, 'players/page.js'),
  '/players/hls.js': path.join(HERE, 'node_modules/hls.js/dist/hls.min.js'),
  '/players/dash.js': path.join(HERE, 'node_modules/dashjs/dist/modern/umd/dash.all.min.js'),
  '/players/shaka.js': path.join(HERE, 'node_modules/shaka-player/dist/shaka-player.compiled.js'),
  '/players/video.js': path.join(HERE, 'node_modules/video.js/dist/video.min.js'),
};
const TYPES = { '.html': 'text/html', '.js': 'text/javascript', '.mp4': 'video/mp4' };

/**
 * HLS players in the browser. All use their defaults except Video.js: in low-latency mode it starts, and resumes, at
 * parts without a keyframe, and shows no video until the next one. The page also knows that mode, as `video.js`.
 */
export const PLAYERS = ['hls.js', 'shaka', 'video.js (segments)', 'native'];

function fileOf(pathname) {
  const module = /^\/assets\/((?:js|sdk)\/[a-z]+\.js)$/.exec(pathname);
  return module ? path.join(WEB, module[1]) : FILES[pathname];
}

/**
 * Serves the page from a different origin than the node's. `/site?html=…` is a customer's own page. `files` maps further
 * routes to files.
 */
export async function servePlayers(files = {}) {
  const server = http.createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url, 'http://players');
    if (pathname === '/site') {
      response.writeHead(200, { 'content-type': 'text/html' }).end(`<!doctype html>\n${searchParams.get('html')}`);
      return;
    }
    const file = files[pathname] ?? fileOf(pathname);
    if (!file) {
      response.writeHead(404).end();
      return;
    }
    response.writeHead(200, { 'content-type': TYPES[path.extname(file)] });
    fs.createReadStream(file).pipe(response);
  });
  await new Promise((resolve) => {
    server.listen(0, '127.0.0.1', resolve);
  });
  return {
    url: `http://127.0.0.1:${server.address().port}`,
    stop() {
      server.close();
      server.closeAllConnections();
    },
  };
}

/** Opens a fresh page that is ready to play with `player`. */
export async function openPlayer(browser, players, player) {
  const context = await browser.newContext();
  const page = await context.newPage();
  await page.goto(`${players.url}/?log=1&player=${encodeURIComponent(player)}`);
  await until(`${player} is loaded`, () => page.evaluate(() => window.ready));
  return page;
}
