// Boots a copy of a bare Debian with systemd, in the test's own network.
import fs from 'node:fs';
import path from 'node:path';
import { Program } from '../e2e/lib/processes.mjs';
import { scratchFolder } from '../e2e/lib/services.mjs';
import { TARGET } from '../e2e/lib/tools.mjs';
import { until } from '../e2e/lib/wait.mjs';
import { run } from './release.mjs';

/** Each Debian's number, and its folder from `bare-debian`. */
export const DEBIANS = { 12: 'bookworm', 13: 'trixie' };
const NSPAWN = ['--quiet', '--register=no', '--keep-unit', '--link-journal=no', '--resolv-conf=off', '--console=pipe'];

export class Machine {
  #leader;
  #programs = [];

  /** It is shut down after the test `t`. `files` are put into /srv. */
  static async boot(t, debian, files) {
    const machine = new Machine(`debian-${debian}`);
    run('cp', '--archive', path.join(TARGET, 'tools/deploy/bare', DEBIANS[debian]), machine.root);
    for (const file of files) fs.copyFileSync(file, path.join(machine.root, 'srv', path.basename(file)));
    t.after(() => machine.shutDown());
    await machine.start();
    return machine;
  }

  constructor(name) {
    this.name = name;
    this.root = path.join(scratchFolder(), name);
  }

  async start() {
    const env = { SYSTEMD_NSPAWN_UNIFIED_HIERARCHY: '1' };
    const init = new Program(this.name, 'systemd-nspawn', [...NSPAWN, '--boot', '--directory', this.root], env);
    this.#programs.push(init);
    const children = `/proc/${init.child.pid}/task/${init.child.pid}/children`;
    await until(`${this.name} has booted`, () => {
      this.#leader = fs.readFileSync(children, 'utf8').trim();
      // Until it has changed its root, a command would run on this machine.
      const isInside = fs.statSync(`/proc/${this.#leader}/root/`).ino === fs.statSync(this.root).ino;
      return isInside && this.run('root', 'systemctl is-system-running') === 'running';
    });
    // Its systemd would outlive a run that is interrupted.
    const powerOff = () => process.kill(Number(this.#leader), 'SIGKILL');
    process.prependListener('exit', powerOff);
    init.exited.then(() => process.off('exit', powerOff));
  }

  async shutDown() {
    for (const program of this.#programs.splice(0).reverse()) await program.stop();
  }

  /** Runs a line of shell in the user's home, and returns its output. */
  run(user, line) {
    return run('nsenter', ...this.#enter(user, line));
  }

  /** Like `run`, for a program that goes on. */
  launch(name, user, line) {
    const program = new Program(`${this.name}-${name}`, 'nsenter', this.#enter(user, line));
    this.#programs.unshift(program);
    return program;
  }

  #enter(user, line) {
    const login = ['/usr/sbin/runuser', '--login', user, '--command', line];
    return ['--all', `--target=${this.#leader}`, 'env', '--ignore-environment', ...login];
  }
}
