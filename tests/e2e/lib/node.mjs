// Starts a Headwater node, or a cluster, on free loopback ports with temporary data folders.
import { execFileSync } from 'node:child_process';
import dgram from 'node:dgram';
import fs from 'node:fs';
import net from 'node:net';
import os from 'node:os';
import path from 'node:path';
import { Program } from './processes.mjs';
import { TARGET } from './tools.mjs';
import { until } from './wait.mjs';

export const ROOT = path.resolve(import.meta.dirname, '../../..');
export const BINARY = process.env.E2E_HEADWATER ?? path.join(TARGET, 'debug/headwater');
/** WebRTC uses one port per worker, counting up from the configured one. */
export const WEBRTC_PORTS = 8;
export const FAVOUR = path.join(import.meta.dirname, 'favour');
let nextPort = 21_000 + (process.pid % 1000) * 10;

function freeTcp(port) {
  return new Promise((resolve) => {
    const server = net.createServer();
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}

function freeUdp(port) {
  return new Promise((resolve) => {
    const socket = dgram.createSocket('udp4');
    socket.once('error', () => resolve(false));
    socket.bind(port, '127.0.0.1', () => socket.close(() => resolve(true)));
  });
}

/** The first of `count` consecutive ports that are free for TCP and UDP. */
export async function ports(count = 1) {
  for (;;) {
    const first = nextPort;
    nextPort += count;
    let free = true;
    for (let port = first; port < first + count; port += 1) {
      free &&= (await freeTcp(port)) && (await freeUdp(port));
    }
    if (free) return first;
  }
}

/**
 * Starts a node and waits until it is ready. `env` adds or overrides settings; `join` is a node whose cluster it
 * joins, with `relay` as a relay. It listens on loopback, except for the protocols in `everywhere`, which listen on all
 * addresses. A `favoured` node gets the CPU before other programs, as on a machine of its own.
 */
export async function startNode(
  name,
  {
    env = {},
    args = [],
    command = 'serve',
    join = null,
    relay = false,
    everywhere = [],
    favoured = false,
    binary = BINARY,
    readyWithinMs,
  } = {},
) {
  const at = {
    http: await ports(),
    webrtc: await ports(WEBRTC_PORTS),
    srt: await ports(),
    rtmp: await ports(),
    cluster: await ports(),
  };
  const data = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-e2e-'));
  const listen = Object.fromEntries(
    ['http', 'webrtc', 'srt', 'rtmp', 'cluster'].map((section) => [
      `HEADWATER_${section.toUpperCase()}__LISTEN`,
      `${everywhere.includes(section) ? '0.0.0.0' : '127.0.0.1'}:${at[section]}`,
    ]),
  );
  const member = join && {
    HEADWATER_CLUSTER__JOIN: `127.0.0.1:${join.ports.cluster}`,
    HEADWATER_JOIN_TOKEN: joinToken(join, relay),
    ...(relay && { HEADWATER_CLUSTER__ROLE: 'relay' }),
  };
  const demo = command === 'demo' && { HEADWATER_DEMO__SPORTS: 'false' };
  const [file, ...words] = [...(favoured ? [FAVOUR] : []), binary, command, '--data', data, ...args];
  const launch = (log) =>
    new Program(log, file, words, { RUST_LOG: process.env.RUST_LOG ?? 'info', ...listen, ...demo, ...member, ...env });
  const program = launch(name);
  const url = `http://127.0.0.1:${at.http}`;
  const node = {
    name,
    program,
    ports: at,
    url,
    data,
    async stop() {
      const how = await node.program.stop();
      fs.rmSync(data, { recursive: true, force: true });
      return how;
    },
    /** Ends the node without waiting for it to drain. */
    async kill() {
      await node.program.kill();
      await node.stop();
    },
    /** Starts it again with its data folder, once its program has ended. */
    async restart() {
      node.program = launch(`${name}-again`);
      await until(`${name} is ready again`, async () => (await fetch(`${url}/readyz`)).ok);
    },
    async api(route) {
      const response = await fetch(url + route);
      if (!response.ok) throw new Error(`${route}: ${response.status} ${await response.text()}`);
      return response.json();
    },
    /** Waits until a stream is live. */
    live(stream) {
      return until(`${stream} is live`, () => node.api(`/api/v1/streams/${stream}`));
    },
  };
  try {
    await until(`${name} is ready`, async () => !program.alive || (await fetch(`${url}/readyz`)).ok, readyWithinMs);
    if (!program.alive) throw new Error(`the node exited at startup: ${program.ended}`);
  } catch (error) {
    await node.stop();
    throw new Error(`${error.message}\n${program.log()}`, { cause: error });
  }
  return node;
}

/** A token with which one node may join the cluster of `node`. */
function joinToken(node, relay) {
  const args = ['cluster', 'join-token', '--api', node.url, ...(relay ? ['--role', 'relay'] : [])];
  return execFileSync(BINARY, args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] }).trim();
}

/** Starts `count` nodes as one cluster, called `{name}-1` and so on. */
export async function startCluster(name, count, options = {}) {
  const nodes = [];
  try {
    for (let number = 1; number <= count; number += 1) {
      const [join = null] = nodes;
      const args = ['--name', `${name}-${number}`, ...(options.args ?? [])];
      nodes.push(await startNode(`${name}-${number}`, { ...options, args, join }));
    }
    await until(`${name} has ${count} voters`, async () => {
      const cluster = await nodes[0].api('/api/v1/cluster');
      return cluster.nodes.filter(({ voter, state }) => voter && state === 'up').length === count;
    });
  } catch (error) {
    for (const node of nodes) await node.stop();
    throw error;
  }
  return nodes;
}
