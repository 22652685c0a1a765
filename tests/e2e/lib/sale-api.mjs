// A sale by HTTP, as an auction house's backend and its bidders see it.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHmac, randomUUID } from 'node:crypto';
import fs from 'node:fs';
import path from 'node:path';
import { BINARY } from './node.mjs';
import { scratchFolder } from './services.mjs';

/** That of the released data too. */
export const SECRET = 'a-made-up-secret-of-more-than-32-bytes';
const YEAR_2100 = 4_102_444_800;

export function token(claims) {
  const encode = (part) => Buffer.from(JSON.stringify(part)).toString('base64url');
  const signed = `${encode({ alg: 'HS256' })}.${encode({ exp: YEAR_2100, ...claims })}`;
  return `${signed}.${createHmac('sha256', SECRET).update(signed).digest('base64url')}`;
}

/** A client on another machine, with a token of these claims. */
export class Caller {
  constructor(url, stream, claims) {
    Object.assign(this, { url, stream, token: token(claims) });
  }

  /** A text or a buffer is sent as CSV. */
  async request(method, route, body, more = {}) {
    const isFile = typeof body === 'string' || Buffer.isBuffer(body);
    const headers = {
      authorization: `Bearer ${this.token}`,
      'x-forwarded-for': '203.0.113.9',
      'content-type': isFile ? 'text/csv' : 'application/json',
      ...more,
    };
    const response = await fetch(this.url + route, { method, headers, body: isFile ? body : JSON.stringify(body) });
    const text = await response.text();
    const isJson = /[/+]json$/.test(response.headers.get('content-type'));
    return { status: response.status, headers: response.headers, text, json: isJson ? JSON.parse(text) : null };
  }

  api(method, resource, ...rest) {
    return this.request(method, `/api/v1/rooms/${this.stream}/-/${resource}`, ...rest);
  }

  /** A request to the API that must succeed. */
  async must(method, resource, ...rest) {
    const { status, text, json } = await this.api(method, resource, ...rest);
    assert.equal(status, 200, `${method} ${resource}: ${text}`);
    return json ?? text;
  }

  read(resource, headers) {
    return this.request('GET', `/rooms/${this.stream}/-/${resource}`, undefined, headers);
  }

  async send(message) {
    return (await this.request('POST', `/rooms/${this.stream}`, { id: randomUUID(), ...message })).json;
  }

  async hammer(lot) {
    return this.must('POST', `lots/${lot}/close`, { seq: (await this.must('GET', `lots/${lot}`)).bid });
  }

  /** Listens by server-sent events. `text` grows until `stop()`. */
  async listen() {
    const stopped = new AbortController();
    const url = `${this.url}/rooms/${this.stream}/-/events?token=${this.token}`;
    const { body } = await fetch(url, { signal: stopped.signal, headers: { 'x-forwarded-for': '203.0.113.9' } });
    const heard = {
      text: '',
      messages: () => [...heard.text.matchAll(/^data: ?(.*)\n/gm)].map(([, json]) => JSON.parse(json)),
      stop: () => stopped.abort(),
    };
    (async () => {
      for await (const chunk of body.pipeThrough(new TextDecoderStream())) heard.text += chunk;
    })().catch((error) => assert.ok(stopped.signal.aborted, error));
    return heard;
  }
}

/** What `headwater room verify` prints. It throws if the log or a receipt is wrong. */
export function verify(log, { receipts, keys } = {}) {
  const args = keys ? ['--keys', JSON.stringify(keys)] : [];
  if (receipts) {
    const file = path.join(scratchFolder(), 'receipts.json');
    fs.writeFileSync(file, JSON.stringify(receipts));
    args.push('--receipt', file);
  }
  return execFileSync(BINARY, ['room', 'verify', '-', ...args], { input: log, encoding: 'utf8', stdio: 'pipe' });
}
