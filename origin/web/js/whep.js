// WHEP player: waits for the stream, reconnects, switches nodes when its own dies or drains, and
// collects stats.
import {
  DENIED, NodeError, UNAVAILABLE, adviceFor, awaitsOwnSlot, firstOf, hasStatus, messageOf, request, withToken,
} from './api.js';
import { playVideo } from './autoplay.js';
import { nodeTime } from './clock.js';
import { Hold } from './hold.js';
import { BurntInClock, percentile } from './latency.js';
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
const MOTION_GAP_MS = 700;
/** Packets without motion for this long mean that a lossy link delivers only keyframes. */
const STILL_MS = 3000;
/** Average interval of the check for a draining node. A draining node waits longer than this. */
const DRAIN_POLL_MS = 2000;
/** The first handover attempts come quickly, later ones rarely: a node may drain for hours. */
const QUICK_HANDOVERS = 4;
const HANDOVER_RETRY_MS = 10_000;
/** How long a handover waits for the first frame; the stream may be audio only. */
const FIRST_FRAME_MS = 3000;
/** Attempts to select the chosen layer on a new connection. */
const LAYER_TRIES = 6;
/** About two seconds of audio. */
const AUDIO_ONLY_PACKETS = 100;
const AWAY = 'No video: the publisher is away';
/** Without audio, the two causes look the same. */
const AWAY_OR_LOST = 'No video: the publisher is away, or your connection loses too many packets';
const AUDIO_ONLY = 'Audio only: the stream has no video that WebRTC can carry.';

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
  async waitForMedia(signal) {
    const offscreen = document.createElement('video');
    offscreen.muted = true;
    const firstFrame = new Promise((resolve) => {
      offscreen.addEventListener('loadeddata', resolve, { once: true });
    });
    offscreen.srcObject = this.media;
    offscreen.play().catch(() => {});
    await Promise.race([firstFrame, pause(FIRST_FRAME_MS, signal)]);
    offscreen.srcObject = null;
    signal.throwIfAborted();
    if (!packetDetector(this.pc)()) throw new Error('no media from that node');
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
  #previous = null;
  #startedAt = 0;
  #lastFrame = 0;
  #lastMotion = 0;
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
    this.burntInClock = new BurntInClock(video, (time) => this.#onFrame(time));
  }

  get running() {
    return this.#run !== null;
  }

  /** Whether a freeze frame is shown. */
  get frozen() {
    return this.#hold.visible;
  }

  /** The video layers, largest first. */
  async layers() {
    const url = this.#connection?.session.layers;
    /** @type {Record<string, Layer[]>} */
    const byMid = url ? await (await request(withToken(url))).json() : {};
    return Object.values(byMid).flat();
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
    await this.#requestLayer(this.#connection);
  }

  /**
   * Selects the chosen layer on a new connection. Retries, since that layer may start late.
   * @param {Connection} connection
   */
  async #restoreLayer(connection) {
    for (let tries = 0; tries < LAYER_TRIES && connection === this.#connection; tries += 1) {
      try {
        await this.#requestLayer(connection);
        return;
      } catch (error) {
        console.info(messageOf(error));
        await pause(backOff(tries));
      }
    }
  }

  /** @param {Connection | null} connection */
  async #requestLayer(connection) {
    const url = connection?.session.layers;
    if (!url) return;
    const body = JSON.stringify(this.#layer ? { rid: this.#layer } : {});
    await request(withToken(url), { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  }

  async start() {
    if (this.#run) return;
    if (!window.RTCPeerConnection) {
      this.#setPhase('failed', 'WebRTC is missing or disabled in this browser: use LL-HLS.');
      return;
    }
    const run = new AbortController();
    this.#run = run;
    this.route.start();
    let tries = 0;
    let moves = 0;
    let wait = false;
    let connected = false;
    let hadSession = false;
    let unreached = '';
    while (!run.signal.aborted) {
      if (wait) this.#setPhase('waiting', 'Waiting for the stream to start');
      else if (!this.#hold.visible) this.#setPhase('connecting', unreached);
      const { server, leaving } = this.route;
      try {
        const reason = await this.#runConnection(run.signal, wait);
        if (run.signal.aborted) break;
        tries = 0;
        moves = 0;
        wait = false;
        connected = true;
        hadSession = true;
        if (this.#next) {
          connected = false;
        } else if (reason !== 'moved') {
          this.#endIfKicked(run);
          unreached = this.#connection?.session.reached ? '' : UNREACHED;
          const notice = reason === 'failed' ? 'Connection lost, reconnecting' : 'Reconnecting';
          await this.#onLost(unreached || notice, server);
        } else {
          this.#setPhase('retrying', `Switching to ${this.route.server.name}`);
        }
        if (run.signal.aborted) break;
      } catch (error) {
        if (run.signal.aborted) break;
        // The route has already failed over from the node that did not answer.
        if (leaving.aborted) {
          this.#setPhase('retrying', `Switching to ${this.route.server.name}`);
          continue;
        }
        if (this.route.several && hasStatus(error, ...UNAVAILABLE)) {
          this.#setPhase('retrying', messageOf(error));
          const found = await this.route.findServer(hasStatus(error, 0) ? null : server);
          if (run.signal.aborted) break;
          if (found !== server) {
            // The first failover is immediate; later ones back off to spare full or draining nodes.
            if (moves > 0) await pause(backOff(moves - 1), run.signal);
            moves += 1;
            continue;
          }
        }
        moves = 0;
        if (error instanceof NodeError && (error.slug === 'stream-not-found' || error.status === 404)) {
          // The next offer waits on the node, which answers when the stream starts.
          this.#setPhase('waiting', 'Waiting for the stream to start');
          if (!wait) {
            wait = true;
            continue;
          }
        } else if (hadSession && awaitsOwnSlot(error, tries)) {
          this.#setPhase('retrying', 'Reconnecting');
        } else if (hasStatus(error, 400, 415, ...DENIED)) {
          this.#setPhase('failed', adviceFor(error));
          this.#run = null;
          this.route.stop();
          this.#close();
          return;
        } else {
          this.#setPhase('retrying', messageOf(error));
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
    this.#setPhase('idle', '');
  }

  /**
   * Stops the player if an operator ended the session. Reconnecting does not wait for this.
   * @param {AbortController} run
   */
  async #endIfKicked(run) {
    if (await this.#connection?.session.fetchEndReason() !== 'session-kicked' || run.signal.aborted) return;
    this.stop();
    this.#setPhase('failed', KICKED);
  }

  /**
   * After a lost connection, checks whether the node is still up.
   * @param {string} message
   * @param {Server} server
   */
  async #onLost(message, server) {
    this.#setPhase('retrying', message);
    // If the node answers but never delivered a frame, its media port may be unreachable.
    if (this.route.several) await this.route.findServer(this.startupMs === null ? server : null);
  }

  /**
   * Runs one connection until it is lost or the route leaves its node.
   * @param {AbortSignal} signal
   * @param {boolean} wait whether the node should wait for the stream to start
   */
  async #runConnection(signal, wait) {
    const { leaving } = this.route;
    const next = this.#next;
    this.#next = null;
    this.#connection = next ?? new Connection();
    this.#attachedAt = Infinity;
    this.#previous = null;
    if (!next) await this.#open(this.#connection, firstOf([signal, leaving]), wait);
    const { pc, media } = this.#connection;
    if (this.#layer) this.#restoreLayer(this.#connection);
    this.#lastFrame = this.#lastMotion = this.#attachedAt = performance.now();
    this.route.isReceiving = packetDetector(pc);
    this.#video.srcObject = media;
    playVideo(this.#video);
    const finished = new AbortController();
    this.#watchDrain(firstOf([signal, leaving, finished.signal]));
    /**
     * @param {AbortSignal} by
     * @param {string} reason
     * @returns {Promise<string>}
     */
    const aborted = (by, reason) => new Promise((resolve) => {
      if (by.aborted) resolve(reason);
      by.addEventListener('abort', () => resolve(reason), { once: true });
    });
    try {
      return await Promise.race([lost(pc), aborted(signal, 'stopped'), aborted(leaving, 'moved')]);
    } finally {
      finished.abort();
    }
  }

  /**
   * @param {Connection} connection
   * @param {AbortSignal} signal
   * @param {boolean} wait
   */
  async #open(connection, signal, wait) {
    this.startupMs = null;
    this.burntInClock.clear();
    this.#startedAt = performance.now();
    const done = this.route.trackRequest();
    try {
      const endpoint = this.route.url(this.#path, wait ? { wait: String(WAIT_SECONDS) } : {});
      await connection.session.open(endpoint, signal, wait ? WAIT_SECONDS * 1000 : 0);
    } finally {
      done();
    }
    if (wait) this.#startedAt = performance.now();
  }

  /**
   * Hands over when the node drains, keeping the old connection until the new one has media.
   * @param {AbortSignal} signal
   */
  async #watchDrain(signal) {
    /** @type {Set<Server>} */
    const tried = new Set();
    let failed = 0;
    while (!signal.aborted) {
      await pause((failed < QUICK_HANDOVERS ? DRAIN_POLL_MS : HANDOVER_RETRY_MS) * (0.75 + Math.random() / 2), signal);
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
        await next.waitForMedia(signal);
        this.#next = next;
        this.route.moveTo(server);
      } catch (error) {
        next.session.end();
        if (!signal.aborted) console.info(`handover to ${server.name} failed:`, messageOf(error));
      }
    }
  }

  /** @param {number} presentationTime */
  #onFrame(presentationTime) {
    // Frames of the previous connection may still be presented.
    if (!this.#connection || presentationTime < this.#attachedAt) return;
    this.route.noteActivity();
    // The first frame's callback may fire just before the element shows it.
    if (this.#video.readyState >= HTMLMediaElement.HAVE_CURRENT_DATA) this.#hold.drop();
    const now = performance.now();
    if (now - this.#lastFrame < MOTION_GAP_MS) this.#lastMotion = now;
    this.#lastFrame = now;
    if (this.startupMs === null) this.startupMs = performance.now() - this.#startedAt;
    if (this.phase !== 'playing' || this.message) this.#setPhase('playing', '');
  }

  #close() {
    this.route.isReceiving = null;
    this.still = false;
    // Closing the connection blanks the video.
    if (this.#run && this.startupMs !== null) this.#hold.take();
    this.#connection?.session.end();
    this.#connection = null;
  }

  /** @param {boolean} still */
  #setStill(still) {
    this.still = still;
    this.#onChange();
  }

  /**
   * @param {PlayerPhase} phase
   * @param {string} message
   */
  #setPhase(phase, message) {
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
    /** @type {RTCInboundRtpStreamStats[]} */
    const inbound = [...report.values()].filter((one) => one.type === 'inbound-rtp');
    const video = inbound.find((one) => one.kind === 'video');
    const audio = inbound.find((one) => one.kind === 'audio');
    const rtt = pathOf(report).currentRoundTripTime;
    const rttMs = rtt === undefined ? null : rtt * 1000;
    const audioPackets = audio?.packetsReceived ?? 0;
    const now = {
      at: performance.now(),
      bytes: (video?.bytesReceived ?? 0) + (audio?.bytesReceived ?? 0),
      frames: video?.framesDecoded ?? 0,
      keyframes: video?.keyFramesDecoded ?? video?.framesDecoded ?? 0,
      buffered: video?.jitterBufferDelay ?? 0,
      emitted: video?.jitterBufferEmittedCount ?? 0,
      packets: (video?.packetsReceived ?? 0) + audioPackets,
    };
    const previous = this.#previous ?? now;
    this.#previous = now;
    const seconds = (now.at - previous.at) / 1000;
    const emitted = now.emitted - previous.emitted;
    const buffer = emitted > 0 ? ((now.buffered - previous.buffered) / emitted) * 1000 : null;
    this.stats = {
      bitrate: seconds > 0 ? ((now.bytes - previous.bytes) * 8) / seconds : null,
      fps: seconds > 0 ? (now.frames - previous.frames) / seconds : null,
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
      rttMs,
      bufferMs: buffer,
      ...this.#latency(video, rttMs, buffer),
    };
    // A paused video says nothing about the publisher.
    if (this.#video.paused) this.#lastFrame = this.#lastMotion = now.at;
    if (now.packets !== previous.packets) this.#lastPacket = now.at;
    // A low frame rate also spaces frames widely, but then there are delta frames.
    if (now.frames - now.keyframes > previous.frames - previous.keyframes) this.#lastMotion = now.at;
    const hasVideo = (video?.packetsReceived ?? 0) > 0;
    const silent = now.at - Math.max(this.#lastPacket, this.#lastFrame) > SILENCE_MS;
    // A static screen can also be nothing but keyframes for a while.
    const lossy = (video?.packetsLost ?? 0) > 0 || (video?.nackCount ?? 0) > 0;
    const still = lossy && !silent && now.at - this.#lastMotion > STILL_MS;
    if (still !== this.still) this.#setStill(still);
    if (silent && this.phase === 'playing' && hasVideo) this.#setPhase('away', audioPackets > 0 ? AWAY : AWAY_OR_LOST);
    const starting = ['connecting', 'waiting'].includes(this.phase);
    // After a reconnect, video may start slightly later than audio.
    const resumed = this.phase === 'retrying' && audioPackets > AUDIO_ONLY_PACKETS;
    if (!hasVideo && audioPackets > 0 && (starting || resumed)) {
      this.#hold.drop();
      this.#setPhase('playing', AUDIO_ONLY);
    }
  }

  /**
   * The best available latency estimate.
   * @param {RTCInboundRtpStreamStats | undefined} video
   * @param {number | null} rttMs
   * @param {number | null} buffer jitter buffer delay in milliseconds
   * @returns {Latency}
   */
  #latency(video, rttMs, buffer) {
    if (this.burntInClock.visible) {
      return { latencyMs: this.burntInClock.latest, latencyFrom: 'from the burnt-in clock',
        p95Ms: percentile(this.burntInClock.samples, 0.95) };
    }
    const estimated = video?.estimatedPlayoutTimestamp ?? 0;
    if (estimated > 0) {
      const delay = nodeTime() - (estimated > NTP_OFFSET_MS ? estimated - NTP_OFFSET_MS : estimated);
      if (delay > -1000 && delay < 60_000) {
        return { latencyMs: Math.max(delay, 0), latencyFrom: 'from the sender’s clock (RTCP)' };
      }
    }
    if (rttMs !== null && buffer !== null) {
      return { latencyMs: rttMs / 2 + buffer, latencyFrom: 'network and buffer only' };
    }
    return { latencyMs: null, latencyFrom: '' };
  }
}

/**
 * Returns a function that reports whether audio or video packets have arrived since its last call.
 * Works in hidden tabs too.
 * @param {RTCPeerConnection} pc
 */
function packetDetector(pc) {
  /** @type {number | null} */
  let previous = null;
  return () => {
    const newest = pc.getReceivers().flatMap((one) => one.getSynchronizationSources())
      .map(({ timestamp }) => timestamp);
    const now = newest.length > 0 ? Math.max(...newest) : null;
    const arrived = now !== null && now !== previous;
    previous = now;
    return arrived;
  };
}
