// Viewers for the charts: a few browsers, and many clients that follow the LL-HLS playlist.
import { setTimeout as sleep } from 'node:timers/promises';
import { open } from '../lib/browser.mjs';
import { forwardedFrom } from '../lib/geo.mjs';

const CLIENTS = 36;
const CLIENTS_PER_BROWSER = 18;
const COUNTRIES = ['DE', 'GB', 'US', 'DE', 'FR', 'GB', 'DE', 'CH', 'US', 'DE', 'GB', 'NL', 'JP'];

async function followPlaylist(base, headers, signal) {
  // The node notes a client's country at its first playlist.
  await (await fetch(`${base}/index.m3u8`, { headers })).text();
  const url = `${base}/-/video/index.m3u8`;
  let query = '';
  while (!signal.aborted) {
    const response = await fetch(url + query, { headers });
    const playlist = await response.text();
    if (!response.ok) throw new Error(`${url}: ${playlist}`);
    const next = /PRELOAD-HINT.*?(\d+)\.(\d+)\.m4s/.exec(playlist);
    query = next ? `?_HLS_msn=${next[1]}&_HLS_part=${next[2]}` : '';
  }
}

/** Lets viewers arrive over `seconds`, most of them in the middle. Returns a function that ends them. */
export async function gatherAudience(browser, { origins, relays }, stream, seconds) {
  const ended = new AbortController();
  const pages = [];
  const clients = [];
  for (let index = 0; index < CLIENTS; index += 1) {
    const country = COUNTRIES[index % COUNTRIES.length];
    const nodes = country === 'US' ? relays : origins;
    const { url } = nodes[index % nodes.length];
    const headers = forwardedFrom(country, index + 1);
    if (index % CLIENTS_PER_BROWSER === 0) {
      pages.push(
        await open(browser, `screenshots-viewer-${index}`, `${url}/embed/${stream}?muted=1`, {
          extraHTTPHeaders: headers,
          viewport: { width: 160, height: 90 },
        }),
      );
    }
    clients.push(followPlaylist(`${url}/hls/${stream}`, headers, ended.signal));
    await sleep(((seconds * 1000) / CLIENTS) * (1 + 0.7 * Math.cos((2 * Math.PI * index) / CLIENTS)));
  }
  return () => {
    ended.abort();
    return Promise.all([...clients, ...pages.map((page) => page.context().close())]);
  };
}
