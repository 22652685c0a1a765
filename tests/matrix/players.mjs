// The players of the matrix: real programs, each of which reports how much it has decoded.
import fs from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { openPlayer, PLAYERS as IN_BROWSERS } from '../e2e/lib/players.mjs';
import { Program } from '../e2e/lib/processes.mjs';
import { AIORTC } from '../e2e/lib/tools.mjs';

/** VLC refuses to run as root. */
const UNPRIVILEGED_ID = 65_534;

/** A player whose decoded frames are counted from its log. */
class LoggingPlayer {
  #program;
  #at = 0;
  #rest = '';
  #seen = { video: 0, audio: 0, errors: 0, size: null };
  #lines;

  /** `lines` holds the patterns for a `video` frame (capturing its size), an `audio` frame, and decoding `errors`. */
  constructor(program, lines) {
    this.#program = program;
    this.#lines = lines;
  }

  async seen() {
    const file = fs.openSync(this.#program.logPath, 'r');
    const text = fs.readFileSync(file).subarray(this.#at);
    fs.closeSync(file);
    this.#at += text.length;
    const lines = (this.#rest + text.toString('latin1')).split(/[\r\n]+/);
    this.#rest = lines.pop();
    for (const line of lines) {
      const video = this.#lines.video.exec(line);
      if (video) this.#seen = { ...this.#seen, video: this.#seen.video + 1, size: video[1] ?? this.#seen.size };
      else if (this.#lines.audio.test(line)) this.#seen.audio += 1;
      else if (this.#lines.errors.test(line)) this.#seen.errors += 1;
    }
    return { ...this.#seen, ended: this.#program.ended };
  }

  stop() {
    return this.#program.kill();
  }
}

/** VLC prints its totals on the `stats` command. */
class Vlc {
  #program;

  constructor(name, url) {
    const home = fs.mkdtempSync(path.join(os.tmpdir(), 'headwater-vlc-'));
    fs.chownSync(home, UNPRIVILEGED_ID, UNPRIVILEGED_ID);
    const ids = [`--reuid=${UNPRIVILEGED_ID}`, `--regid=${UNPRIVILEGED_ID}`];
    const drop = process.getuid() === 0 ? ['setpriv', ...ids, '--clear-groups'] : [];
    const [command, ...args] = [
      ...drop,
      'vlc',
      '-I',
      'rc',
      '--rc-fake-tty',
      '--vout',
      'vdummy',
      '--aout',
      'adummy',
      '--no-sub-autodetect-file',
      url,
    ];
    this.#program = new Program(name, command, args, { HOME: home }, 'pipe');
    this.home = home;
  }

  async seen() {
    if (this.#program.alive) this.#program.child.stdin.write('stats\n');
    const output = this.#program.log(60);
    const last = (what) => Number([...output.matchAll(new RegExp(`${what} *: *(\\d+)`, 'g'))].at(-1)?.[1] ?? 0);
    return {
      video: last('frames displayed'),
      audio: last('buffers played'),
      errors: 0,
      size: null,
      ended: this.#program.ended,
    };
  }

  async stop() {
    await this.#program.kill();
    fs.rmSync(this.home, { recursive: true, force: true });
  }
}

const FILTERS = {
  video: /showinfo.* n: *\d+ .* s:(\d+x\d+)/,
  audio: /ashowinfo.* n: *\d+ /,
  errors: /error while decoding|non-existing|no frame!|concealing|Invalid NAL|missing picture/i,
};

const hls = (node, stream) => `${node.url}/hls/${stream}/index.m3u8`;

/** Each takes `(name, fixture, stream)`, starts playing, and returns an object with `seen` and `stop`. */
export const PLAYERS = {
  ...Object.fromEntries(
    IN_BROWSERS.map((player) => [
      player,
      async (name, { node, browser, players }, stream) => {
        const setup = player === 'hls.js' && stream.endsWith('-larger') ? 'hls.js (tuned)' : player;
        const page = await openPlayer(browser, players, setup);
        await page.evaluate(
          ([which, url]) => {
            window.play(which, url);
          },
          [setup, hls(node, stream)],
        );
        return { seen: () => page.evaluate(() => window.counts()), stop: () => page.context().close() };
      },
    ]),
  ),
  vlc: (name, { node }, stream) => new Vlc(name, hls(node, stream)),
  mpv: (name, { node }, stream) =>
    new LoggingPlayer(
      new Program(name, 'mpv', [
        '--no-config',
        '--vo=null',
        '--ao=null',
        '--vf=lavfi=[showinfo]',
        '--af=lavfi=[ashowinfo]',
        '--msg-level=all=warn,ffmpeg=v',
        hls(node, stream),
      ]),
      FILTERS,
    ),
  ffmpeg: (name, { node }, stream) =>
    new LoggingPlayer(
      new Program(name, 'ffmpeg', [
        '-hide_banner',
        '-nostdin',
        '-nostats',
        '-i',
        hls(node, stream),
        '-map',
        '0:v:0',
        '-map',
        '0:a:0',
        '-vf',
        'showinfo',
        '-af',
        'ashowinfo',
        '-f',
        'null',
        '-',
      ]),
      FILTERS,
    ),
  gstreamer: (name, { node }, stream) =>
    new LoggingPlayer(
      new Program(name, 'gst-launch-1.0', [
        '-v',
        'playbin',
        `uri=${hls(node, stream)}`,
        'video-sink=fakesink name=seen-video silent=false sync=true',
        'audio-sink=fakesink name=seen-audio silent=false sync=true',
      ]),
      { video: /seen-video.*last-message = chain/, audio: /seen-audio.*last-message = chain/, errors: /^ERROR/ },
    ),
  'whep (aiortc)': (name, { node }, stream) =>
    new LoggingPlayer(
      new Program(name, 'python3', [path.join(import.meta.dirname, 'whep.py'), `${node.url}/whep/${stream}`], {
        PYTHONPATH: AIORTC,
      }),
      { video: /^video (\d+x\d+)/, audio: /^audio/, errors: /^Traceback/ },
    ),
};
