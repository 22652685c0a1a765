// Starts programs, logs their output, and ends them by process id.
import { spawn } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { OUT } from './wait.mjs';

/** Longer than the node's own `drain_timeout`. */
const TERM_GRACE_MS = 12_000;
const running = new Set();
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});
// The test runner sends SIGTERM when a file times out.
for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => process.exit(1));

/** A running program; its output goes to `tests/out/{name}.log`. */
export class Program {
  constructor(name, command, args, env = {}, stdin = 'ignore') {
    this.name = name;
    this.logPath = path.join(OUT, `${name}.log`);
    const log = fs.openSync(this.logPath, 'w');
    this.child = spawn(command, args, { env: { ...process.env, ...env }, stdio: [stdin, log, log] });
    fs.closeSync(log);
    running.add(this.child);
    this.exited = new Promise((resolve) => {
      this.child.once('exit', (code, signal) => this.#onExit(code ?? signal, resolve));
      this.child.once('error', (error) => this.#onExit(error.message, resolve));
    });
  }

  #onExit(how, resolve) {
    running.delete(this.child);
    this.ended = String(how);
    resolve(this.ended);
  }

  get alive() {
    return this.ended === undefined;
  }

  /** The last lines of the program's output. */
  log(lines = 30) {
    return fs.readFileSync(this.logPath, 'utf8').trimEnd().split('\n').slice(-lines).join('\n');
  }

  kill() {
    this.child.kill('SIGKILL');
    return this.exited;
  }

  /** Sends SIGTERM, then SIGKILL after a grace period. Returns the exit code or signal. */
  async stop() {
    this.child.kill('SIGTERM');
    const timer = setTimeout(() => this.child.kill('SIGKILL'), TERM_GRACE_MS);
    const how = await this.exited;
    clearTimeout(timer);
    return how;
  }
}

/**
 * Two busy loops at the priority of a `nice` browser, below the node and publishers. They exit after an hour, or when
 * the returned function is called.
 */
export function busyLoops(name) {
  const spin = ['-n', '10', 'sh', '-c', 'ulimit -t 3600; while :; do :; done'];
  const loops = [1, 2].map((n) => new Program(`${name}-busy-${n}`, 'nice', spin));
  return () => Promise.all(loops.map((loop) => loop.stop()));
}
