// Pebble, Let's Encrypt's test server, and the DNS server in which it looks names up.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import https from 'node:https';
import path from 'node:path';
import { certificateFor } from './certificate.mjs';
import { request } from './https-viewers.mjs';
import { ports } from './node.mjs';
import { Program } from './processes.mjs';
import { scratchFolder, send } from './services.mjs';
import { until } from './wait.mjs';

/** It validates every name of every order at once, and accepts every good nonce. */
const ENV = { PEBBLE_VA_NOSLEEP: '1', PEBBLE_AUTHZREUSE: '0', PEBBLE_WFE_NONCEREJECT: '0' };

const freeAddress = async () => `127.0.0.1:${await ports()}`;

/** Issuers that validate challenges at a node's default ports. The names of their logs begin with `run`. */
export class Issuers {
  /** The roots of the certificates that they issue. */
  roots = [];
  #own = certificateFor('127.0.0.1');
  #programs = [];
  #run;
  #dns;

  constructor(run) {
    this.#run = run;
  }

  /** The environment in which a node trusts their directories. */
  get env() {
    return { SSL_CERT_FILE: this.#own.authority };
  }

  async startDns() {
    const address = await freeAddress();
    const management = await freeAddress();
    const unused = ['defaultIPv4', 'defaultIPv6', 'http01', 'https01', 'tlsalpn01'].map((flag) => `-${flag}=`);
    const args = [`-dns01=${address}`, `-management=${management}`, ...unused];
    this.#programs.push(new Program(`${this.#run}-dns`, 'pebble-challtestsrv', args));
    this.#dns = { address, url: `http://${management}` };
    await until('the DNS server responds', () => fetch(this.#dns.url));
  }

  /** Makes a name resolve to `ip`, or without it to nothing. */
  async point(host, ip) {
    assert.ok((await send(this.#dns, 'POST', '/clear-a', { host })).ok);
    if (ip) assert.ok((await send(this.#dns, 'POST', '/add-a', { host, addresses: [ip] })).ok);
  }

  /** Starts an issuer of certificates that last `seconds`, and returns the URL of its directory. */
  async start(seconds) {
    const listenAddress = await freeAddress();
    const managementListenAddress = await freeAddress();
    const pebble = {
      listenAddress,
      managementListenAddress,
      certificate: this.#own.env.HEADWATER_HTTP__TLS__CERTIFICATE,
      privateKey: this.#own.env.HEADWATER_HTTP__TLS__KEY,
      httpPort: 8080,
      tlsPort: 8443,
      certificateValidityPeriod: seconds,
    };
    const config = path.join(scratchFolder(), 'pebble.json');
    fs.writeFileSync(config, JSON.stringify({ pebble }));
    const args = ['-config', config, '-dnsserver', this.#dns.address];
    this.#programs.push(new Program(`${this.#run}-pebble-${this.roots.length + 1}`, 'pebble', args, ENV));
    const agent = new https.Agent({ ca: fs.readFileSync(this.#own.authority) });
    const root = await until('Pebble responds', () => request(`https://${managementListenAddress}/roots/0`, agent));
    this.roots.push(root.body.toString());
    return `https://${listenAddress}/dir`;
  }

  stop() {
    return Promise.all(this.#programs.map((program) => program.kill()));
  }
}
