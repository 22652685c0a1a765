// Stand-ins for an operator's services, and what tests need to talk to a node's API and to Python peers.
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import http from 'node:http';
import os from 'node:os';
import path from 'node:path';
import { once } from 'node:events';
import { PEERS } from './tools.mjs';

/** Serves what `answer({url, headers, body})` gives: `{status, type, body}`. `requests` lists what was asked. */
export async function serve(answer) {
  const requests = [];
  const server = http.createServer(async (request, response) => {
    const asked = {
      url: request.url,
      headers: request.headers,
      body: Buffer.concat(await request.toArray()).toString(),
    };
    requests.push(asked);
    const { status = 200, type = 'text/plain', body = '' } = await answer(asked);
    response.writeHead(status, { 'content-type': type, 'access-control-allow-origin': '*' }).end(body);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    url: `http://127.0.0.1:${server.address().port}`,
    requests,
    stop: () => server.close().closeAllConnections(),
  };
}

/** A request with a JSON body. */
export function send(node, method, route, body = {}) {
  return fetch(node.url + route, {
    method,
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
}

/** The body of a response that must succeed. */
export async function download(url) {
  const response = await fetch(url);
  if (!response.ok) throw new Error(`${url}: ${response.status} ${await response.text()}`);
  return Buffer.from(await response.arrayBuffer());
}

export const downloadText = async (url) => (await download(url)).toString();

/** A folder that is removed when the process ends. */
export function scratchFolder() {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-e2e-'));
  process.on('exit', () => fs.rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Runs ffmpeg with arguments that are separated by spaces, and returns its output. */
export function ffmpeg(args, program = 'ffmpeg') {
  return execFileSync(program, `-hide_banner -nostdin -y -loglevel error ${args}`.split(/\s+/), {
    encoding: 'utf8',
    maxBuffer: 64 << 20,
    stdio: 'pipe',
  });
}

/** The checksums of the decoded frames of `input`. */
export function checksums(input, { map = '0:v', program } = {}) {
  const lines = ffmpeg(`${input} -map ${map} -fps_mode passthrough -f framemd5 -`, program).split('\n');
  return lines.filter((line) => /^\d/.test(line)).map((line) => line.split(/,\s*/).at(-1));
}

export function python(script) {
  return execFileSync('python3', ['-c', script], {
    encoding: 'utf8',
    env: { ...process.env, PYTHONPATH: PEERS },
  }).trim();
}
