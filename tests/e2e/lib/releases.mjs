// Nodes that run the last release or this one, each at its own loopback address, and a bidder who uses them in turn.
import { execFile } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { BINARY } from './node.mjs';
import { must } from './operator.mjs';
import { Program } from './processes.mjs';
import { Caller } from './sale-api.mjs';
import { until } from './wait.mjs';

const BINARIES = { old: process.env.E2E_RELEASED, new: BINARY };
export const TIMEOUT_MS = 60_000;
/** Above the maximum of 30000 in the sale of the released data. */
const FIRST_AMOUNT = 40_000;
const STEP = 2_000;

/** A node with its configuration, `{name}.toml`, and its data in `folder`. The names of its logs begin with `run`. */
export class Node {
  #starts = 0;
  #setup;

  constructor(name, host, { run, folder, env }) {
    this.name = name;
    this.ip = `127.0.0.${host}`;
    this.url = `http://${this.ip}:8080`;
    this.#setup = { run, folder, env };
  }

  /** Starts the `old` or the `new` release, and waits until it is ready. */
  async start(release, ...more) {
    const { run, folder, env } = this.#setup;
    this.release = release;
    this.#starts += 1;
    const command = ['-C', folder, BINARIES[release], 'serve', '-c', `${this.name}.toml`, ...more];
    this.program = new Program(`${run}-${this.name}-${this.#starts}-${release}`, 'env', command, env);
    await until(`${this.name} is ready`, () => this.isReady(), TIMEOUT_MS);
  }

  async restart(release) {
    await this.program.stop();
    await this.start(release);
  }

  async isReady() {
    const response = await fetch(`${this.url}/readyz`).catch(() => null);
    await response?.body.cancel();
    return response?.ok ?? false;
  }

  /** Runs a command of the node's release in its folder, and returns the output. */
  async command(words) {
    const { stdout } = await promisify(execFile)(BINARIES[this.release], words.split(' '), { cwd: this.#setup.folder });
    return stdout.trim();
  }

  status() {
    return must(this, null, 'GET cluster');
  }

  caller(room, claims) {
    return new Caller(this.url, room, { play: room, ...claims });
  }

  logOf(room) {
    return this.caller(room, { api: true }).must('GET', 'log');
  }
}

/** The leader, once all nodes are up and all origins name the same one. */
export function findLeader(origins) {
  const agreed = async () => {
    const views = await Promise.all(origins.map((origin) => origin.status()));
    const listed = views.flatMap((view) => view.nodes);
    const leaders = new Set(listed.filter(({ leader }) => leader).map(({ name }) => name));
    const isSettled = leaders.size === 1 && listed.every(({ state }) => state === 'up');
    return isSettled && origins.find(({ name }) => leaders.has(name));
  };
  return until('the origins agree on a leader', agreed, TIMEOUT_MS);
}

/** Bids at one node after another, each time until there is a receipt. */
export async function keepBidding(nodes, { room, lot, receipts }, signal) {
  for (let turn = 0; !signal.aborted; turn += 1) {
    const amount = FIRST_AMOUNT + STEP * receipts.length;
    const bidder = nodes[turn % nodes.length].caller(room, { sub: `bidder-${receipts.length % 2}`, room: 'bid' });
    // A node that is being replaced does not answer.
    const answer = await bidder.send({ kind: 'bid', id: `bid-${amount}`, lot, amount }).catch(() => null);
    if (answer?.kind === 'receipt') receipts.push(answer);
    await sleep(100);
  }
}

/** Waits for three more bids at each node, in each room. */
export async function bidsGoOn(nodes, auctions) {
  for (const { room, receipts } of auctions) {
    const enough = receipts.length + 3 * nodes.length;
    await until(`bids go on in ${room}`, () => receipts.length >= enough, TIMEOUT_MS);
  }
}
