// What the comparisons with other servers share: CPU from /proc, medians of rounds, and the load generator.
import { execFile } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { BINARY } from '../e2e/lib/node.mjs';
import { OUT, percentile } from '../e2e/lib/wait.mjs';

const ROUNDS = 3;
export const LOADTEST = path.join(path.dirname(BINARY), 'headwater-loadtest');

export const words = (line) => line.trim().split(/\s+/);

/** Puts the CPU time of each thread of a process and of its children into `nanos`. */
function readThreads(pid, nanos) {
  for (const id of fs.readdirSync(`/proc/${pid}/task`)) {
    const read = (name) => fs.readFileSync(`/proc/${pid}/task/${id}/${name}`, 'utf8');
    nanos.set(id, parseInt(read('schedstat'), 10));
    for (const child of read('children').match(/\d+/g) ?? []) readThreads(child, nanos);
  }
}

/** For each program, the threads seen so far. One that has ended keeps its time, or the sum would fall. */
const threads = new WeakMap();

/** User and system time of a server's threads, and of the programs that it runs. */
export function cpuSeconds({ program }) {
  const nanos = threads.get(program) ?? new Map();
  threads.set(program, nanos);
  readThreads(program.child.pid, nanos);
  return [...nanos.values()].reduce((sum, one) => sum + one) / 1e9;
}

export function header(...columns) {
  console.log(`| | ${columns.join(' | ')} |\n|${' --- |'.repeat(columns.length + 1)}`);
}

/** Runs `measure`, which returns the cells of each row by the row's name, and prints their medians. */
export async function rows(digits, measure) {
  const rounds = [];
  for (let round = 1; round <= ROUNDS; round += 1) {
    rounds.push(await measure());
    const figures = Object.values(rounds.at(-1)).map((cells) => cells.map((cell) => cell.toFixed(digits)).join(' '));
    console.error(`round ${round}: ${figures.join('; ')}`);
  }
  for (const [name, cells] of Object.entries(rounds[0])) {
    const ofCell = (at) => rounds.map((round) => round[name][at]);
    console.log(`| ${name} | ${cells.map((_, at) => percentile(ofCell(at), 0.5).toFixed(digits)).join(' | ')} |`);
  }
}

export const row = (name, digits, measure) => rows(digits, async () => ({ [name]: await measure() }));

/** Runs the load generator against a server, and returns its report. `wrapper` is a command that starts it. */
export async function loadtest({ url, program }, line, env = {}, wrapper = []) {
  const file = path.join(OUT, 'peers-report.json');
  const args = words(`${line} --server ${url} --pid ${program.child.pid} --max-failed 0 --json ${file}`);
  const [command, ...rest] = [...wrapper, LOADTEST, ...args];
  await promisify(execFile)(command, rest, { env: { ...process.env, ...env } });
  return JSON.parse(fs.readFileSync(file, 'utf8'));
}
