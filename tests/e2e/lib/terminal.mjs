// Follows a page of the manual in one shell, as its reader would.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { BINARY } from './node.mjs';
import { Program } from './processes.mjs';
import { scratchFolder } from './services.mjs';
import { until } from './wait.mjs';

const PROMPT = '--- next ---';

/** Each `sh` block, with the lines of output that a `text` block after it shows. */
function blocksOf(markdown) {
  const blocks = [];
  for (const [, language, text] of markdown.matchAll(/^```(sh|text)\n(.*?)\n```/gms)) {
    if (language === 'sh') blocks.push({ commands: text, shown: [] });
    else blocks.at(-1).shown.push(...text.split('\n'));
  }
  return blocks;
}

/** Matches a whole line. `…` stands for any text, and columns may have any width. */
function patternOf(line) {
  const literal = line.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
  return new RegExp(`^${literal.replace(/ +/g, ' +').replaceAll('…', '.*')}$`, 'm');
}

/** A shell in an empty folder that ends at the first command that fails. Its background jobs end with it. */
export class Terminal {
  folder = scratchFolder();
  #shell;

  constructor(name, markdown) {
    this.pending = blocksOf(markdown);
    const programs = scratchFolder();
    fs.symlinkSync(BINARY, path.join(programs, 'headwater'));
    const env = { PATH: `${programs}:${process.env.PATH}` };
    this.#shell = new Program(name, 'env', ['-C', this.folder, 'bash', '-euo', 'pipefail'], env, 'pipe');
    this.#shell.child.stdin.write("trap 'jobs -rp | xargs -r kill -9' EXIT\n");
  }

  /** Runs the pending blocks up to the first that contains `text`, and returns the output of that one. */
  async runThrough(text) {
    const last = this.pending.findIndex(({ commands }) => commands.includes(text));
    assert.ok(last >= 0, `no further block has '${text}'`);
    let output;
    for (const { commands, shown } of this.pending.splice(0, last + 1)) {
      output = await this.#run(commands);
      for (const line of shown) assert.match(output, patternOf(line));
    }
    return output;
  }

  async #run(commands) {
    const outputs = () => fs.readFileSync(this.#shell.logPath, 'utf8').split(PROMPT);
    const count = outputs().length;
    this.#shell.child.stdin.write(`${commands}\necho '${PROMPT}'\n`);
    await until(commands, () => !this.#shell.alive || outputs().length > count, 120_000);
    assert.ok(this.#shell.alive, `${commands}\n${this.#shell.log()}`);
    return outputs()[count - 1].trim();
  }

  close() {
    return this.#shell.stop();
  }
}
