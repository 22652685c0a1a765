// A customer's page with the library that posts its player's state, for browsers that no driver controls.
import { once } from 'node:events';
import http from 'node:http';
import { json } from 'node:stream/consumers';
import { until } from './wait.mjs';

/**
 * Runs in the page, before its scripts: lists its peer connections in `window.connections`, made with `options`.
 * With `ignoresServers` they do not take the ICE servers that the node names.
 */
export function keepConnections({ ignoresServers, ...options } = {}) {
  window.connections = [];
  if (!window.RTCPeerConnection) return;
  window.RTCPeerConnection = class extends RTCPeerConnection {
    constructor(given) {
      super({ ...given, ...options });
      window.connections.push(this);
    }

    setConfiguration(configuration) {
      if (!ignoresServers) super.setConfiguration(configuration);
    }
  };
}

/** Runs in the page: the candidates between which its newest connection runs. */
export async function selectedPath() {
  const stats = await window.connections.at(-1)?.getStats();
  const all = [...(stats?.values() ?? [])];
  const pairId = all.find(({ type }) => type === 'transport')?.selectedCandidatePairId;
  const pair = all.find(({ id, selected }) => id === pairId || selected);
  if (!pair) return null;
  const [local, remote] = [pair.localCandidateId, pair.remoteCandidateId].map((id) => stats.get(id));
  return { type: local.candidateType, protocol: local.relayProtocol ?? local.protocol, port: remote.port };
}

/** Runs in the page. */
function postReports(pathOf) {
  setInterval(async () => {
    const { player, video } = document.querySelector('headwater-player');
    if (!player) return;
    const { state, message, stats } = player;
    const connections = window.connections.length;
    const report = { state, message, stats, time: video.currentTime, connections, path: await pathOf() };
    await fetch('/report', { method: 'POST', body: JSON.stringify(report) });
  }, 250);
}

/** Serves the page for a stream at `nodeUrl`. `connection` holds options for its peer connections. */
export async function serveReportingPage(nodeUrl, attributes, connection = {}) {
  const listed = Object.entries(attributes).map(([key, value]) => `${key}="${value}"`);
  const html = `<!doctype html>
<script>(${keepConnections})(${JSON.stringify(connection)}); (${postReports})(${selectedPath})</script>
<script type="module" src="${nodeUrl}/sdk/headwater.js"></script>
<headwater-player ${listed.join(' ')} autoplay muted></headwater-player>`;
  const reports = [];
  const server = http.createServer(async (request, response) => {
    if (request.method === 'POST') reports.push(await json(request).catch(() => reports.at(-1)));
    response.writeHead(200, { 'content-type': 'text/html' }).end(request.method === 'POST' ? '' : html);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    url: `http://127.0.0.1:${server.address().port}/`,
    reports,
    /** Waits for a report for which `isWanted` holds, and returns it. */
    until(what, isWanted, timeoutMs = 60_000) {
      const probe = () => {
        const newest = reports.at(-1);
        if (newest && isWanted(newest)) return newest;
        throw new Error(JSON.stringify(newest));
      };
      return until(what, probe, timeoutMs);
    },
    stop: () => server.close().closeAllConnections(),
  };
}
