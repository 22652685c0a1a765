// HLS viewers by HTTPS, which verify the certificate. They reach a node by its `domain`, at its `ip`.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import https from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import { boxes } from './segments.mjs';

const REQUEST_TIMEOUT_MS = 10_000;
const RELOAD_MS = 300;
const RECORDING_RELOAD_MS = 2_000;

/** The body and the certificate of a response that must be 200. An error for another one has its `status`. */
export async function request(url, agent) {
  const [response] = await once(https.get(url, { agent, signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) }), 'response');
  const { statusCode: status, socket } = response;
  const certificate = socket.getPeerX509Certificate();
  const body = Buffer.concat(await response.toArray());
  if (status === 200) return { body, certificate };
  throw Object.assign(new Error(`${new URL(url).pathname}: ${status} ${body}`), { status });
}

/** A connection to one node, with a full handshake. */
export class Connection {
  #agent;
  #base;

  constructor({ ip, domain }, roots) {
    this.#agent = new https.Agent({ ca: roots, servername: domain, keepAlive: true, maxCachedSessions: 0 });
    this.#base = `https://${ip}:8443`;
  }

  async download(route) {
    return (await request(this.#base + route, this.#agent)).body;
  }

  async certificate() {
    return (await request(`${this.#base}/healthz`, this.#agent)).certificate;
  }

  /** A playlist's text, and the routes of what it lists. Gaps are left out. */
  async playlist(route) {
    const text = (await this.download(route)).toString();
    const listed = (pattern) =>
      [...text.matchAll(pattern)].map(([, uri]) => new URL(uri, this.#base + route).href.slice(this.#base.length));
    return {
      text,
      variants: listed(/^#EXT-X-STREAM-INF:.*\n(.+)/gm),
      renditions: listed(/^#EXT-X-MEDIA:.*URI="([^"]+)"/gm),
      inits: listed(/^#EXT-X-MAP:URI="([^"]+)"/gm),
      parts: listed(/^#EXT-X-PART:(?!.*GAP=YES).*URI="([^"]+)"/gm),
      segments: listed(/(?<!#EXT-X-GAP\n)^#EXTINF:.*\n([^#].*)/gm),
    };
  }

  /** Downloads a part or a segment, and returns how many frames it has. */
  async media(route) {
    const runs = boxes(await this.download(route), 'moof', 'traf', 'trun');
    assert.ok(runs.length > 0, `${route} has no media`);
    return runs.reduce((frames, run) => frames + run.readUInt32BE(4), 0);
  }

  [Symbol.dispose]() {
    this.#agent.destroy();
  }
}

/** Starts as a player does, up to the newest part. Returns the route of the video's playlist. */
export async function startViewer(node, roots, stream, credentials) {
  using connection = new Connection(node, roots);
  const [route] = (await connection.playlist(`/hls/${stream}/index.m3u8?${credentials}`)).variants;
  const { text, inits, parts } = await connection.playlist(route);
  assert.ok(parts.length > 0, `no part in\n${text}`);
  await connection.download(inits.at(-1));
  await connection.media(parts.at(-1));
  return route;
}

/** Viewers of one stream at the nodes that say that they are ready, until `stop()`. */
export class Audience {
  /** What has failed at a node that was ready before and after. */
  faults = [];
  /** How many new viewers have started at each node. */
  starts = new Map();
  /** The video frames that the continuous viewer has received, and its longest wait for a part. */
  frames = 0;
  longestStallMs = 0;
  /** The media that any playlist of a recording has listed, without passes. */
  recorded = new Set();
  #isStopped = false;
  #loops = [];

  /** `nodes` and `roots` may change later, and so may `credentials`, the query of a new viewer's first request. */
  constructor(nodes, roots, stream, credentials) {
    Object.assign(this, { nodes, roots, stream, credentials });
  }

  /** Starts one new viewer after another at `node`. */
  probe(node) {
    this.starts.set(node, 0);
    this.#repeat(RELOAD_MS, () =>
      this.#attempt('a new viewer', node, async () => {
        await startViewer(node, this.roots, this.stream, this.credentials);
        this.starts.set(node, this.starts.get(node) + 1);
      }),
    );
  }

  /** Follows the video with the pass that it gets now, and moves on when its node is no longer ready. */
  async watch() {
    let [node] = this.nodes;
    const route = await startViewer(node, this.roots, this.stream, this.credentials);
    let connection = new Connection(node, this.roots);
    const received = new Set();
    let lastPartAt = Date.now();
    const reload = async () => {
      const { text, parts } = await connection.playlist(route);
      assert.ok(!text.includes('#EXT-X-ENDLIST'), 'the playlist has ended');
      for (const part of parts.slice(parts.findLastIndex((listed) => received.has(listed)) + 1)) {
        this.frames += await connection.media(part);
        received.add(part);
        lastPartAt = Date.now();
      }
    };
    this.#repeat(RELOAD_MS, async () => {
      this.longestStallMs = Math.max(this.longestStallMs, Date.now() - lastPartAt);
      if (await this.#attempt('the continuous viewer', node, reload)) return;
      connection[Symbol.dispose]();
      node = this.nodes[(this.nodes.indexOf(node) + 1) % this.nodes.length];
      connection = new Connection(node, this.roots);
    });
  }

  /** Reads a recording's playlists at one of `origins` after another. */
  followRecording(origins, playlist) {
    let turn = 0;
    this.#repeat(RECORDING_RELOAD_MS, () => {
      turn += 1;
      const origin = origins[turn % origins.length];
      return this.#attempt('a viewer of the recording', origin, async () => {
        for (const route of await this.listRecording(origin, playlist)) this.recorded.add(withoutPass(route));
      });
    });
  }

  /** The routes of the segments of all of a recording's tracks. */
  async listRecording(node, playlist) {
    using connection = new Connection(node, this.roots);
    const { variants, renditions } = await connection.playlist(`${playlist}?${this.credentials}`);
    const routes = [];
    for (const track of [...variants, ...renditions]) routes.push(...(await connection.playlist(track)).segments);
    return routes;
  }

  async stop() {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }

  #repeat(pauseMs, action) {
    const loop = async () => {
      while (!this.#isStopped) {
        await action();
        await sleep(pauseMs);
      }
    };
    this.#loops.push(loop());
  }

  /** Whether the node was ready and `action` has succeeded. */
  async #attempt(who, node, action) {
    const { program } = node;
    if (!(await node.isReady())) return false;
    try {
      await action();
      return true;
    } catch (error) {
      const time = new Date().toISOString();
      const isStillReady = node.program === program && (await node.isReady());
      if (isStillReady) this.faults.push(`${time} ${who} at ${node.program.name}: ${error.message}`);
      return false;
    }
  }
}

export const withoutPass = (route) => route.replace(/\/~[^/]+/, '');
