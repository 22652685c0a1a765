// WHEP player: waits for the stream, reconnects, switches nodes when its own dies or drains, and
// collects stats.
import { firstOf, request, withToken } from './api.js';
import { playPicture } from './autoplay.js';
import { nodeTime } from './clock.js';
import { Hold } from './hold.js';
import { PictureClock, percentile } from './latency.js';
import { Route, backOff, pause } from './servers.js';
import { KICKED, Session, UNREACHED, codecOf, lost, pathOf, retryDelay } from './webrtc.js';

/** @import { Server, Servers } from './servers.js' */
/** @import { Latency, Layer, PlayerPhase, PlayerStats } from './types.js' */

/** How long the node may delay its answer until the stream is live. */
const WAIT_SECONDS = 20;
/** Milliseconds from the NTP epoch to the Unix epoch. */
const NTP_OFFSET_MS = 2_208_988_800_000;
/** Without any packets for this long, not even keyframes, the publisher counts as away. */
const SILENCE_MS = 2500;
/** Frames further apart than this do not count as motion. */
const APART_MS = 700;
/** Packets without motion for this long mean that a lossy link delivers only keyframes. */
const STILL_MS = 3000;
/** Average interval of the check for a draining node. A draining node waits longer than this. */
const LEAVES_MS = 2000;
/** The first handover attempts come quickly, later ones rarely: a node may drain for hours. */
const TRIES_AT_ONCE = 4;
const TRY_AGAIN_MS = 10_000;
/** How long a handover waits for the first frame; the stream may be audio only. */
const FIRST_PICTURE_MS = 3000;
/** Attempts to select the chosen layer on a new connection. */
const LAYER_TRIES = 6;
const ELSEWHERE = [0, 502, 503, 504];
/** About two seconds of audio. */
const SOUND_PACKETS = 100;
const AWAY = 'No picture: the publisher is away';
/** Without audio, the two causes look the same. */
const AWAY_OR_LOST = 'No picture: the publisher is away, or your line loses too much';
const SOUND_ALONE = 'Sound alone: the stream has no picture that WebRTC can carry.';

/** A receive-only peer connection with its session and media. */
class Connection {
  pc = new RTCPeerConnection({ bundlePolicy: 'max-bundle' });
  media = new MediaStream();
  session = new Session(this.pc);

  constructor() {
    this.pc.addTransceiver('video', { direction: 'recvonly' });
    this.pc.addTransceiver('audio', { direction: 'recvonly' });
    this.pc.addEventListener('track', ({ track }) => this.media.addTrack(track));
  }

  /**
   * Waits for the first frame; throws if no packets arrive.
   * @param {AbortSignal} signal
   */
  async shows(signal) {
    const unseen = document.createElement('video');
    unseen.muted = true;
    const picture = new Promise((resolve) => {
      unseen.addEventListener('loadeddata', resolve, { once: true });
    });
    unseen.srcObject = this.media;
    unseen.play().catch(() => {});
    await Promise.race([picture, pause(FIRST_PICTURE_MS, signal)]);
    unseen.srcObject = null;
    signal.throwIfAborted();
    if (!flowing(this.pc)()) throw new Error('nothing comes from there');
  }
}

export class WhepPlayer {
  /** @type {PlayerPhase} */
  phase = 'idle';
  message = '';
  /** @type {PlayerStats} */
  stats = {};
  /** @type {number | null} */
  startupMs = null;
  reconnects = 0;
  #path;
  #video;
  #hold;
  #onChange;
  /** @type {AbortController | null} */
  #run = null;
  /** @type {Connection | null} */
  #connection = null;
  /**
   * During a handover: the connection to the new node, already receiving.
   * @type {Connection | null}
   */
  #next = null;
  /**
   * The chosen layer's RID, the same on all nodes; null for the largest.
   * @type {string | null}
   */
  #layer = null;
  /**
   * @type {Record<'at' | 'bytes' | 'frames' | 'keyframes' | 'buffered' | 'emitted' | 'packets',
   *   number> | null}
   */
  #before = null;
  #lastFrame = 0;
  #lastMove = 0;
  #lastPacket = 0;
  /** True while packets arrive but the video shows only occasional keyframes. */
  still = false;
  #attachedAt = Infinity;

  /**
   * @param {string} stream
   * @param {HTMLVideoElement} video
   * @param {() => void} onChange
   * @param {Servers} servers
   */
  constructor(stream, video, onChange, servers) {
    this.#path = `/whep/${stream}`;
    this.#video = video;
    this.#hold = new Hold(video);
    this.#onChange = onChange;
    this.route = new Route(servers, onChange);
    this.picture = new PictureClock(video, (metadata) => this.#framed(metadata));
  }

  get running() {
    return this.#run !== null;
  }

  /** Whether a freeze frame is shown. */
  get held() {
    return this.#hold.held;
  }

  /** The video layers, largest first. */
  async layers() {
    const url = this.#connection?.session.layers;
    /** @type {Record<string, Layer[]>} */
    const lines = url ? await (await request(withToken(url))).json() : {};
    return Object.values(lines).flat();
  }

  get layer() {
    return this.#layer;
  }

  /**
   * Selects a layer, on this node and after any failover.
   * @param {string} rid empty for the largest layer
   */
  async choose(rid) {
    this.#layer = rid || null;
    await this.#askFor(this.#connection);
  }

  /**
   * Selects the chosen layer on a new connection. Retries, since that layer may start late.
   * @param {Connection} connection
   */
  async #askAgain(connection) {
    for (let tries = 0; tries < LAYER_TRIES && connection === this.#connection; tries += 1) {
      try {
        await this.#askFor(connection);
        return;
      } catch (error) {
        console.info(error.message);
        await pause(backOff(tries));
      }
    }
  }

  /** @param {Connection | null} connection */
  async #askFor(connection) {
    const url = connection?.session.layers;
    if (!url) return;
    const body = JSON.stringify(this.#layer ? { rid: this.#layer } : {});
    await request(withToken(url), { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  }

  async start() {
    if (this.#run) return;
    if (!window.RTCPeerConnection) {
      this.#show('failed', 'This browser has no WebRTC, or it is switched off: play by LL-HLS.');
      return;
    }
    const run = new AbortController();
    this.#run = run;
    this.route.start();
    let tries = 0;
    let moves = 0;
    let wait = false;
    let connected = false;
    let unreached = '';
    while (!run.signal.aborted) {
      if (wait) this.#show('waiting', 'Waiting for the stream to start');
      else if (!this.#hold.held) this.#show('connecting', unreached);
      const { server, leaving } = this.route;
      try {
        const why = await this.#once(run.signal, wait);
        if (run.signal.aborted) break;
        tries = 0;
        moves = 0;
        wait = false;
        connected = true;
        if (this.#next) connected = false;
        else if (why !== 'moved') {
          this.#endIfKicked(run);
          unreached = this.#connection.session.reached ? '' : UNREACHED;
          const lostIt = why === 'failed' ? 'Connection lost, connecting again' : 'Connecting again';
          await this.#lost(unreached || lostIt, server);
        }
        else this.#show('retrying', `Moving to ${this.route.server.name}`);
        if (run.signal.aborted) break;
      } catch (error) {
        if (run.signal.aborted) break;
        // The route has already failed over from the node that did not answer.
        if (leaving.aborted) {
          this.#show('retrying', `Moving to ${this.route.server.name}`);
          continue;
        }
        if (this.route.several && ELSEWHERE.includes(error.status)) {
          this.#show('retrying', error.message);
          const found = await this.route.look(error.status === 0 ? null : server);
          if (run.signal.aborted) break;
          if (found !== server) {
            // The first failover is immediate; later ones back off to spare full or draining nodes.
            if (moves > 0) await pause(backOff(moves - 1), run.signal);
            moves += 1;
            continue;
          }
        }
        moves = 0;
        if (error.slug === 'stream-not-found' || error.status === 404) {
          // The next offer waits on the node, which answers when the stream starts.
          this.#show('waiting', 'Waiting for the stream to start');
          if (!wait) {
            wait = true;
            continue;
          }
        } else if ([400, 401, 403, 415].includes(error.status)) {
          this.#show('failed', error.message);
          this.#run = null;
          this.route.stop();
          this.#close();
          return;
        } else {
          this.#show('retrying', error.message);
        }
        await pause(retryDelay(tries, error), run.signal);
        tries += 1;
      } finally {
        // After an abort, `stop()` has cleaned up and a new run may have started.
        if (!run.signal.aborted) this.#close();
      }
      if (connected) this.reconnects += 1;
      connected = false;
    }
  }

  stop() {
    this.#run?.abort();
    this.#run = null;
    this.route.stop();
    this.#close();
    this.#next?.session.end();
    this.#next = null;
    this.#video.srcObject = null;
    this.#hold.drop();
    this.#show('idle', '');
  }

  /**
   * Stops the player if an operator ended the session. Reconnecting does not wait for this.
   * @param {AbortController} run
   */
  async #endIfKicked(run) {
    if (await this.#connection.session.farewell() !== 'session-kicked' || run.signal.aborted) return;
    this.stop();
    this.#show('failed', KICKED);
  }

  /**
   * After a lost connection, checks whether the node is still up.
   * @param {string} message
   * @param {Server} server
   */
  async #lost(message, server) {
    this.#show('retrying', message);
    // If the node answers but never delivered a frame, its media port may be unreachable.
    if (this.route.several) await this.route.look(this.startupMs === null ? server : null);
  }

  /**
   * Runs one connection until it is lost or the route leaves its node.
   * @param {AbortSignal} signal
   * @param {boolean} wait whether the node should wait for the stream to start
   */
  async #once(signal, wait) {
    const { leaving } = this.route;
    const next = this.#next;
    this.#next = null;
    this.#connection = next ?? new Connection();
    this.#attachedAt = Infinity;
    this.#before = null;
    if (!next) await this.#open(firstOf([signal, leaving]), wait);
    const { pc, media } = this.#connection;
    if (this.#layer) this.#askAgain(this.#connection);
    this.#lastFrame = this.#lastMove = this.#attachedAt = performance.now();
    this.route.evidence = flowing(pc);
    this.#video.srcObject = media;
    playPicture(this.#video);
    const over = new AbortController();
    this.#follow(firstOf([signal, leaving, over.signal]));
    /**
     * @param {AbortSignal} by
     * @param {string} reason
     * @returns {Promise<string>}
     */
    const aborted = (by, why) => new Promise((resolve) => {
      if (by.aborted) resolve(why);
      by.addEventListener('abort', () => resolve(why), { once: true });
    });
    try {
      return await Promise.race([lost(pc), aborted(signal, 'stopped'), aborted(leaving, 'moved')]);
    } finally {
      over.abort();
    }
  }

  /**
   * @param {Connection} connection
   * @param {AbortSignal} signal
   * @param {boolean} wait
   */
  async #open(signal, wait) {
    this.startupMs = null;
    this.picture.clear();
    this.began = performance.now();
    const done = this.route.awaiting();
    try {
      const endpoint = this.route.url(this.#path, wait ? { wait: WAIT_SECONDS } : {});
      await this.#connection.session.open(endpoint, signal, wait ? WAIT_SECONDS * 1000 : 0);
    } finally {
      done();
    }
    if (wait) this.began = performance.now();
  }

  /**
   * Hands over when the node drains, keeping the old connection until the new one has media.
   * @param {AbortSignal} signal
   */
  async #follow(signal) {
    /** @type {Set<Server>} */
    const tried = new Set();
    let failed = 0;
    while (!signal.aborted) {
      await pause((failed < TRIES_AT_ONCE ? LEAVES_MS : TRY_AGAIN_MS) * (0.75 + Math.random() / 2), signal);
      const server = signal.aborted ? null : await this.route.successor(tried);
      if (signal.aborted) return;
      if (!server) {
        tried.clear();
        continue;
      }
      tried.add(server);
      failed += 1;
      const next = new Connection();
      try {
        await next.session.open(this.route.url(this.#path, {}, server), signal);
        await next.shows(signal);
        this.#next = next;
        this.route.go(server);
      } catch (error) {
        next.session.end();
        if (!signal.aborted) console.info(`not moved to ${server.name}:`, error.message);
      }
    }
  }

  /** @param {number} presentationTime */
  #framed(metadata) {
    // Frames of the previous connection may still be presented.
    if (!this.#connection || metadata.presentationTime < this.#attachedAt) return;
    this.route.heard();
    // The first frame's callback may fire just before the element shows it.
    if (this.#video.readyState >= HTMLMediaElement.HAVE_CURRENT_DATA) this.#hold.drop();
    const now = performance.now();
    if (now - this.#lastFrame < APART_MS) this.#lastMove = now;
    this.#lastFrame = now;
    this.captureTime = metadata.captureTime ?? null;
    if (this.startupMs === null) this.startupMs = performance.now() - this.began;
    if (this.phase !== 'playing' || this.message) this.#show('playing', '');
  }

  #close() {
    this.route.evidence = null;
    this.still = false;
    // Closing the connection blanks the video.
    if (this.#run && this.startupMs !== null) this.#hold.take();
    this.#connection?.session.end();
    this.#connection = null;
  }

  /** @param {boolean} still */
  #stands(still) {
    this.still = still;
    this.#onChange();
  }

  /**
   * @param {PlayerPhase} phase
   * @param {string} message
   */
  #show(phase, message) {
    this.phase = phase;
    this.message = message;
    this.#onChange();
  }

  /** Updates `stats` and detects missing video; call about once a second. */
  async measure() {
    const pc = this.#connection?.pc;
    if (!pc || pc.connectionState !== 'connected') {
      this.stats = {};
      return;
    }
    const report = await pc.getStats();
    const all = [...report.values()];
    const video = all.find((one) => one.type === 'inbound-rtp' && one.kind === 'video');
    const audio = all.find((one) => one.type === 'inbound-rtp' && one.kind === 'audio');
    const path = pathOf(report);
    const now = {
      at: performance.now(),
      bytes: (video?.bytesReceived ?? 0) + (audio?.bytesReceived ?? 0),
      frames: video?.framesDecoded ?? 0,
      keyframes: video?.keyFramesDecoded ?? video?.framesDecoded ?? 0,
      buffered: video?.jitterBufferDelay ?? 0,
      emitted: video?.jitterBufferEmittedCount ?? 0,
      packets: (video?.packetsReceived ?? 0) + (audio?.packetsReceived ?? 0),
      sound: audio?.packetsReceived ?? 0,
    };
    const before = this.#before ?? now;
    this.#before = now;
    const seconds = (now.at - before.at) / 1000;
    const emitted = now.emitted - before.emitted;
    const buffer = emitted > 0 ? ((now.buffered - before.buffered) / emitted) * 1000 : null;
    this.stats = {
      bitrate: seconds > 0 ? ((now.bytes - before.bytes) * 8) / seconds : null,
      fps: seconds > 0 ? (now.frames - before.frames) / seconds : null,
      width: video?.frameWidth ?? null,
      height: video?.frameHeight ?? null,
      codec: codecOf(report, video),
      audioCodec: codecOf(report, audio),
      audioLevel: audio?.audioLevel ?? null,
      frames: now.frames,
      dropped: video?.framesDropped ?? null,
      freezes: video?.freezeCount ?? null,
      lost: (video?.packetsLost ?? 0) + (audio?.packetsLost ?? 0),
      received: now.packets,
      nacks: video?.nackCount ?? null,
      rttMs: Number.isFinite(path.currentRoundTripTime) ? path.currentRoundTripTime * 1000 : null,
      bufferMs: buffer,
      ...this.#latency(video, path, buffer),
    };
    // A paused video says nothing about the publisher.
    if (this.#video.paused) this.#lastFrame = this.#lastMove = now.at;
    if (now.packets !== before.packets) this.#lastPacket = now.at;
    // A low frame rate also spaces frames widely, but then there are delta frames.
    if (now.frames - now.keyframes > before.frames - before.keyframes) this.#lastMove = now.at;
    const hasVideo = (video?.packetsReceived ?? 0) > 0;
    const silent = now.at - Math.max(this.#lastPacket, this.#lastFrame) > SILENCE_MS;
    const still = hasVideo && !silent && now.at - this.#lastMove > STILL_MS;
    if (still !== this.still) this.#stands(still);
    if (silent && this.phase === 'playing' && hasVideo) this.#show('away', now.sound > 0 ? AWAY : AWAY_OR_LOST);
    const begins = ['connecting', 'waiting'].includes(this.phase);
    // After a reconnect, video may start slightly later than audio.
    const back = this.phase === 'retrying' && (audio?.packetsReceived ?? 0) > SOUND_PACKETS;
    if (!hasVideo && (audio?.packetsReceived ?? 0) > 0 && (begins || back)) {
      this.#hold.drop();
      this.#show('playing', SOUND_ALONE);
    }
  }

  /**
   * The best available latency estimate.
   * @param {RTCInboundRtpStreamStats | undefined} video
   * @param {number | null} rttMs
   * @param {number | null} buffer jitter buffer delay in milliseconds
   * @returns {Latency}
   */
  #latency(video, path, buffer) {
    if (this.picture.visible) {
      return { latencyMs: this.picture.latest, latencyFrom: 'read from the picture',
        p95Ms: percentile(this.picture.samples, 0.95) };
    }
    const estimated = video?.estimatedPlayoutTimestamp;
    if (Number.isFinite(estimated) && estimated > 0) {
      const delay = nodeTime() - (estimated > NTP_OFFSET_MS ? estimated - NTP_OFFSET_MS : estimated);
      if (delay > -1000 && delay < 60_000) {
        return { latencyMs: Math.max(delay, 0), latencyFrom: 'by the sender’s clock (RTCP)' };
      }
    }
    if (Number.isFinite(path.currentRoundTripTime) && Number.isFinite(buffer)) {
      return { latencyMs: path.currentRoundTripTime * 500 + buffer, latencyFrom: 'network and buffer only' };
    }
    return { latencyMs: null, latencyFrom: '' };
  }
}

/**
 * Returns a function that reports whether audio or video packets have arrived since its last call.
 * Works in hidden tabs too.
 * @param {RTCPeerConnection} pc
 */
function flowing(pc) {
  /** @type {number | null} */
  let before = null;
  return () => {
    const newest = pc.getReceivers().flatMap((one) => one.getSynchronizationSources())
      .map(({ timestamp }) => timestamp);
    const now = newest.length > 0 ? Math.max(...newest) : null;
    const flows = now !== null && now !== before;
    before = now;
    return flows;
  };
}
