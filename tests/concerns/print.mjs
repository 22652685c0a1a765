// Reads paths from standard input, one a line. Prints a line of the specs that concern them, and a line of modules.
import fs from 'node:fs';
import { concerning } from './find.mjs';

const files = fs.readFileSync(process.stdin.fd, 'utf8').split('\n').filter(Boolean);
const { specs, modules } = concerning(files);
console.log(specs.join(' '));
console.log(modules.join(' '));
