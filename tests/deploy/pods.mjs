// Runs nodes as Kubernetes runs pods: each start has a new address, which the pod's name follows late.
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { BINARY, startNode } from '../e2e/lib/node.mjs';
import { Program } from '../e2e/lib/processes.mjs';

/** How long CoreDNS caches an answer in its usual configuration. */
const STALE_MS = 30_000;
const CLUSTER_PORT = 4443;

export class Pods {
  #folder = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-pods-'));
  #hosts = `${this.#folder}/hosts`;
  /** Starts the node with `#hosts` as its own /etc/hosts. */
  #launcher = `${this.#folder}/headwater`;
  #records = new Map([['localhost', '127.0.0.1']]);
  #pods = new Map();
  #timers = [];
  /** All addresses have the same length, so that a record changes in place. */
  #lastAddress = 100;

  constructor(t) {
    const script = `mount --bind "${this.#hosts}" /etc/hosts && exec "$0" "$@"`;
    const launcher = `#!/bin/sh\nexec unshare --mount sh -c '${script}' "${BINARY}" "$@"\n`;
    fs.writeFileSync(this.#launcher, launcher, { mode: 0o755 });
    fs.writeFileSync(this.#hosts, '');
    t.after(() => {
      this.#timers.forEach(clearTimeout);
      fs.rmSync(this.#folder, { recursive: true });
    });
  }

  /** A pod's host name and cluster port. */
  static addressOf(name) {
    return `${name}.test:${CLUSTER_PORT}`;
  }

  /** Starts a node, and waits until it is ready. */
  async start(name, env) {
    const [address, listen] = this.#newAddress();
    this.#setRecord(name, address);
    const node = await startNode(`rolling-${name}`, { binary: this.#launcher, env: { ...env, ...listen } });
    this.#pods.set(node, { name, env });
    return node;
  }

  /** Starts a node that has ended at a new address, without waiting. Its clients' ports stay, as a machine's do. */
  replace(node) {
    const { name, env } = this.#pods.get(node);
    const [address, listen] = this.#newAddress();
    const ports = Object.entries(node.ports).map(([section, port]) => [
      `HEADWATER_${section.toUpperCase()}__LISTEN`,
      `127.0.0.1:${port}`,
    ]);
    const settings = { ...Object.fromEntries(ports), ...env, ...listen };
    node.program = new Program(`${node.program.name}-again`, this.#launcher, ['serve', '--data', node.data], settings);
    this.#timers.push(setTimeout(() => this.#setRecord(name, address), STALE_MS));
  }

  #newAddress() {
    this.#lastAddress += 1;
    const address = `127.0.1.${this.#lastAddress}`;
    return [address, { HEADWATER_CLUSTER__LISTEN: `${address}:${CLUSTER_PORT}` }];
  }

  #setRecord(name, address) {
    this.#records.set(`${name}.test`, address);
    const lines = [...this.#records].map(([host, at]) => `${at} ${host}\n`);
    fs.writeFileSync(this.#hosts, lines.join(''), { flag: 'r+' });
  }
}
