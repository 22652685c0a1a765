// MediaMTX on free loopback ports.
import fs from 'node:fs';
import { ports } from './node.mjs';
import { Program } from './processes.mjs';
import { scratchFolder } from './services.mjs';
import { until } from './wait.mjs';

const LISTENERS = ['rtsp', 'rtsps', 'rtmp', 'rtmps', 'srt', 'hls', 'webrtc', 'webrtcLocalUDP'];

/** Starts it until the test `t` ends. `settings` add to its defaults; `at` has each listener's address. */
export async function startMediaMtx(t, name, settings = {}) {
  const at = {};
  for (const listener of LISTENERS) at[listener] = `127.0.0.1:${await ports()}`;
  // RTP needs an even port.
  for (const [rtp, rtcp] of [
    ['rtp', 'rtcp'],
    ['srtp', 'srtcp'],
  ]) {
    const even = 2 * Math.ceil((await ports(3)) / 2);
    at[rtp] = `127.0.0.1:${even}`;
    at[rtcp] = `127.0.0.1:${even + 1}`;
  }
  const addresses = Object.fromEntries(
    Object.entries(at).map(([listener, address]) => [`${listener}Address`, address]),
  );
  const usual = { rtspTransports: ['udp', 'tcp'], webrtcAdditionalHosts: ['127.0.0.1'], paths: { all_others: null } };
  const file = `${scratchFolder()}/mediamtx.yml`;
  fs.writeFileSync(file, JSON.stringify({ ...addresses, ...usual, ...settings }));
  const server = {
    at,
    async start() {
      server.program = new Program(name, 'mediamtx', [file]);
      await until(`${name} listens`, () => /\[SRT\] (listener opened|started)/.test(server.program.log(1000)));
    },
  };
  t.after(() => server.program.kill());
  await server.start();
  return server;
}
