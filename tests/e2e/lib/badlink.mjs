// Impaired UDP links: packet loss by nftables, jitter by a relay. The rules apply to the whole network namespace, so
// use these only under `tests/e2e/alone`.
import { execFileSync } from 'node:child_process';
import dgram from 'node:dgram';

const TABLE = 'badlink';

function nft(...lines) {
  execFileSync('nft', ['-f', '-'], { input: lines.join('\n') });
}

/** Seeded random numbers from 0 to 1 (xorshift). */
function random(seed) {
  let state = seed;
  return () => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return (state >>> 0) / 2 ** 32;
  };
}

function bound(address = '127.0.0.1') {
  const socket = dgram.createSocket({ type: 'udp4', recvBufferSize: 4 << 20 });
  return new Promise((resolve, reject) => {
    socket.once('error', reject);
    socket.bind(0, address, () => resolve(socket));
  });
}

/** A relay to port `target` for one client, with `lossPercent` loss and up to `jitterMs` delay in each direction. */
export async function badLink(target, { lossPercent, jitterMs, seed = 7 }) {
  const next = random(seed);
  const front = await bound();
  const back = await bound();
  const { port } = front.address();
  let client;
  let passed = 0;
  let closed = false;
  const later = (send) => {
    passed += 1;
    setTimeout(() => {
      if (!closed) send();
    }, next() * jitterMs);
  };
  front.on('message', (data, from) => {
    client = from.port;
    later(() => back.send(data, target, '127.0.0.1'));
  });
  back.on('message', (data) => later(() => front.send(data, client, '127.0.0.1')));
  nft(
    `add table ip ${TABLE}`,
    `add chain ip ${TABLE} in { type filter hook input priority 0; }`,
    `add rule ip ${TABLE} in udp dport ${port} numgen random mod 100 < ${lossPercent} counter drop`,
    `add rule ip ${TABLE} in udp sport ${port} numgen random mod 100 < ${lossPercent} counter drop`,
  );
  return {
    port,
    /** Datagrams dropped and passed so far. */
    counts() {
      const output = execFileSync('nft', ['list', 'table', 'ip', TABLE], { encoding: 'utf8' });
      const dropped = [...output.matchAll(/packets (\d+)/g)].reduce((sum, [, n]) => sum + Number(n), 0);
      return { dropped, passed };
    },
    close() {
      closed = true;
      nft(`delete table ip ${TABLE}`);
      front.close();
      back.close();
    },
  };
}

/** Limits what UDP ports `first` to `last` send to `kbps` in all, behind a queue of `queueMs`, until `restore` is called. */
export function narrowDown(first, last, kbps, queueMs = 300) {
  const tc = (...lines) => execFileSync('tc', ['-batch', '-'], { input: `${lines.join('\n')}\n` });
  const ports = Array.from({ length: last - first + 1 }, (_, i) => first + i);
  tc(
    'qdisc add dev lo root handle 1: htb',
    'class add dev lo parent 1: classid 1:1 htb rate 10gbit quantum 60000',
    `qdisc add dev lo parent 1:1 tbf rate ${kbps}kbit burst 3000 latency ${queueMs}ms`,
    ...ports.map(
      (port) =>
        `filter add dev lo parent 1: protocol ip u32 match ip protocol 17 0xff match ip sport ${port} 0xffff flowid 1:1`,
    ),
  );
  return { restore: () => tc('qdisc del dev lo root') };
}

/** Drops the packets that one of the nftables expressions selects, until `restore` is called. */
export function deadLink(match = 'meta l4proto udp', ...more) {
  const table = `inet ${TABLE}_dead`;
  nft(
    `add table ${table}`,
    `add chain ${table} in { type filter hook input priority 0; }`,
    ...[match, ...more].map((one) => `add rule ${table} in ${one} drop`),
  );
  return { restore: () => nft(`delete table ${table}`) };
}
