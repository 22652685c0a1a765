// Links with latency and loss, emulated by proxies, since the kernel may lack `netem`.
import dgram from 'node:dgram';
import http from 'node:http';
import net from 'node:net';
import { once } from 'node:events';

/** Tells whether the link loses a packet now: at random, or in outages that last `burstMs` on average. */
function losses(link) {
  let isOut = true;
  let changesAt = performance.now();
  return () => {
    const { loss = 0, burstMs = 0 } = link;
    if (!burstMs || !loss) {
      changesAt = performance.now();
      return Math.random() < loss;
    }
    while (changesAt <= performance.now()) {
      isOut = !isOut;
      changesAt -= Math.log(1 - Math.random()) * (isOut ? burstMs : (burstMs * (1 - loss)) / loss);
    }
    return isOut;
  };
}

/**
 * A UDP relay to port `target`, from `port` or a free one. The link's `delayMs`, `loss` (0 to 1) and `burstMs` apply in
 * each direction, and may be changed.
 */
export async function udpLink(target, link, port = 0) {
  const front = dgram.createSocket('udp4');
  const backs = new Map();
  let isOpen = true;
  const [up, down] = [losses(link), losses(link)].map((isLost) => (send) => {
    if (!isLost())
      setTimeout(() => {
        if (isOpen) send();
      }, link.delayMs);
  });
  front.on('message', (data, from) => {
    if (!backs.has(from.port)) {
      backs.set(
        from.port,
        dgram.createSocket('udp4').on('message', (reply) => down(() => front.send(reply, from.port, from.address))),
      );
    }
    up(() => backs.get(from.port).send(data, target, '127.0.0.1'));
  });
  await once(front.bind(port, '127.0.0.1'), 'listening');
  return {
    port: front.address().port,
    stop() {
      isOpen = false;
      for (const socket of [front, ...backs.values()]) socket.close();
    },
  };
}

/** Passes data on in order. A lost packet holds up what follows for a round trip, as TCP's retransmission does. */
function delayed(from, to, link) {
  let queue = Promise.resolve();
  let sentAt = 0;
  const at = (time, act) => {
    queue = queue
      .then(
        () =>
          new Promise((resolve) => {
            setTimeout(resolve, time - performance.now());
          }),
      )
      .then(act);
  };
  from.on('data', (data) => {
    for (let offset = 0, size = link.kbps ? 1400 : data.length; offset < data.length; offset += size) {
      const piece = data.subarray(offset, offset + size);
      const isLost = Math.random() > (1 - (link.loss ?? 0)) ** Math.ceil(piece.length / 1400);
      link.busyUntil =
        Math.max(link.busyUntil ?? 0, performance.now()) + (link.kbps ? (piece.length * 8) / link.kbps : 0);
      sentAt = Math.max(sentAt, link.busyUntil + link.delayMs * (isLost ? 3 : 1));
      at(sentAt, () => to.write(piece));
    }
  });
  from.on('close', () => at(sentAt, () => to.destroy())).on('error', () => to.destroy());
}

/**
 * A viewer's link to `node`, for HTTP and for WebRTC, whose candidates it replaces. `link` has `delayMs`, `loss` and
 * `kbps`, and may be changed. With `only`, other paths get 404, as from a CDN.
 */
export async function viewerLink(node, link, { only = /./ } = {}) {
  const stops = [];
  const proxy = http.createServer((request, response) => {
    if (!only.test(request.url)) {
      response.writeHead(404).end();
      return;
    }
    const upstream = http.request(
      node.url + request.url,
      { method: request.method, headers: request.headers },
      async (answer) => {
        if (answer.statusCode !== 201) {
          answer.pipe(response.writeHead(answer.statusCode, answer.headers));
          return;
        }
        const sdp = (await answer.toArray()).join('').replaceAll(/a=candidate:\S+ \d tcp .*\r\n/gi, '');
        const [, port] = /a=candidate:.* (\d+) typ host/.exec(sdp);
        const relay = await udpLink(Number(port), link);
        stops.push(relay.stop);
        const body = sdp.replaceAll(` ${port} typ host`, ` ${relay.port} typ host`);
        response.writeHead(201, { ...answer.headers, 'content-length': body.length }).end(body);
      },
    );
    request.pipe(upstream.on('error', () => response.destroy()));
  });
  const front = net.createServer({ noDelay: true }, (client) => {
    const back = net.connect({ port: proxy.address().port, host: '127.0.0.1', noDelay: true });
    delayed(client, back, link);
    delayed(back, client, link);
    stops.push(() => client.destroy());
  });
  await Promise.all([proxy, front].map((server) => once(server.listen(0, '127.0.0.1'), 'listening')));
  return {
    url: `http://127.0.0.1:${front.address().port}`,
    stop() {
      for (const stop of stops) stop();
      front.close();
      proxy.close().closeAllConnections();
    },
  };
}
