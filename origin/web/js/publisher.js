// WHIP client: publishes, reconnects, fails over to other nodes, and collects stats.
import { DENIED, NodeError, UNAVAILABLE, awaitsOwnSlot, hasStatus, json, retryDelay } from '../sdk/request.js';
import { PROBE_MS, lives } from '../sdk/servers.js';
import { Session, codecOf, lost, pathOf } from '../sdk/session.js';
import { pause } from '../sdk/waiting.js';
import { adviceFor, withToken } from './address.js';

/** @import { Servers } from '../sdk/servers.js' */
/** @import { PageStatus } from '../sdk/types.js' */
/** @import { Encoding, PublisherPhase, PublisherStats } from './types.js' */

const KICKED = 'An operator has ended this session.';
const UNREACHED = 'The node answers, but no media gets through to its WebRTC port. Retrying';
const NO_RELAY = 'The node answers, but no media gets through, and its TURN server does not work. Retrying';
/** Refresh interval of the node list. */
const NODES_REFRESH_MS = 30_000;
const TAKEN_OVER = 'Someone else has taken the stream over.';
/** Timeout of the request for the stream's current publisher. */
const QUERY_TIMEOUT_MS = 3000;
/** Polling for the new publisher after a takeover: the cluster has to agree on it first. */
const TAKEOVER_POLL_MS = 250;
const TAKEOVER_POLLS = 20;
/** Statuses after which the node may have created a session whose answer was lost. */
const UNANSWERED = [0, 502, 504];
/** How long such an orphaned session may last. */
const ORPHAN_MS = 20_000;

/**
 * The browser's formats of one video codec, best first, and its repair formats.
 * @param {string} name
 */
function codecsFor(name) {
  const all = RTCRtpSender.getCapabilities('video')?.codecs ?? [];
  const wanted = all.filter(({ mimeType }) => mimeType.toLowerCase() === `video/${name.toLowerCase()}`);
  /**
   * Prefers the most widely decoded H.264: constrained baseline, non-interleaved packetization.
   * @param {RTCRtpCodec} codec
   */
  const score = ({ sdpFmtpLine = '' }) =>
    (sdpFmtpLine.includes('packetization-mode=1') ? 2 : 0) + (sdpFmtpLine.includes('42e01f') ? 1 : 0);
  wanted.sort((a, b) => score(b) - score(a));
  const repair = all.filter(({ mimeType }) => /\/(rtx|red|ulpfec|flexfec-03)$/i.test(mimeType));
  return [wanted, repair];
}

/**
 * Those of the named video codecs that this browser can send.
 * @param {string[]} names
 */
export function sendableCodecs(names) {
  return names.filter((name) => codecsFor(name)[0].length > 0);
}

/**
 * One encoding, or simulcast layers that each halve the resolution. The largest comes first: the
 * first is the preferred one (RFC 8853 §5.1), and Chromium starts it sooner in this order.
 * @param {Encoding} options
 * @returns {RTCRtpEncodingParameters[]}
 */
function encodingsOf({ codec, bitrate, fps, layers = 1 }) {
  if (layers < 2) return [{ maxBitrate: bitrate, maxFramerate: fps }];
  // Without a scalability mode, VP9 and AV1 send SVC instead of independent layers.
  const mode = /VP9|AV1/i.test(codec) ? { scalabilityMode: 'L1T1' } : {};
  return Array.from({ length: layers }, (_, index) => {
    const scale = 2 ** index;
    // A quarter of the pixels needs more than a quarter of the bitrate.
    const maxBitrate = Math.round(bitrate / scale ** 1.5);
    return { rid: `l${index}`, scaleResolutionDownBy: scale, maxBitrate, maxFramerate: fps, ...mode };
  });
}

export class Publisher {
  /** @type {PublisherPhase} */
  phase = 'idle';
  message = '';
  /** @type {PublisherStats} */
  stats = {};
  reconnects = 0;
  #stream;
  #onChange;
  #servers;
  #server;
  /** @type {AbortController | null} */
  #run = null;
  /** @type {Session | null} */
  #session = null;
  /** @type {RTCPeerConnection | null} */
  #pc = null;
  /** @type {{at: number, bytes: number, frames: number, encodeTime: number} | null} */
  #previous = null;
  /**
   * The ids of this publisher's sessions since `start`.
   * @type {string[]}
   */
  #ids = [];
  /** Until this time, a session that sends nothing may be our own orphaned one. */
  #orphanUntil = 0;

  /**
   * @param {string} stream
   * @param {() => void} onChange
   * @param {Servers} servers the nodes to publish to, in order of preference
   */
  constructor(stream, onChange, servers) {
    this.#stream = stream;
    this.#onChange = onChange;
    this.#servers = servers;
    [this.#server] = servers.list;
  }

  get running() {
    return this.#run !== null;
  }

  get location() {
    return this.#session?.location ?? null;
  }

  /** Polls the page's node for the cluster's other origins, until access is denied. */
  async followCluster() {
    for (;;) {
      try {
        const { nodes = [] } = /** @type {PageStatus} */ (
          await json(withToken(`/publish/${this.#stream}/-/status`, { nodes: '1' }))
        );
        // Relays have no ingest.
        this.#servers.merge(nodes.filter((node) => node.this || node.role !== 'relay'));
      } catch (error) {
        if (hasStatus(error, ...DENIED)) return;
        // The node is down: keep the list.
      }
      await pause(NODES_REFRESH_MS);
    }
  }

  /**
   * Publishes until stopped or refused.
   * @param {MediaStream} media
   * @param {Encoding} options
   */
  async start(media, options) {
    if (this.#run) return;
    const run = new AbortController();
    this.#run = run;
    this.reconnects = 0;
    this.#ids = [];
    let tries = 0;
    let published = false;
    let isUnexplained = false;
    while (!run.signal.aborted) {
      this.#setPhase(tries === 0 ? 'connecting' : 'retrying', this.message);
      // Another publisher may have taken over while this one was disconnected.
      if (published && (tries > 0 || isUnexplained) && (await this.#isReplaced(run.signal))) {
        if (!run.signal.aborted) this.#fail(TAKEN_OVER);
        return;
      }
      if (run.signal.aborted) break;
      try {
        const session = await this.#runSession(media, options, run.signal);
        if (run.signal.aborted) break;
        const { reached } = session;
        const unreached = session.lacksRelay ? NO_RELAY : UNREACHED;
        this.#setPhase('retrying', reached ? 'Connection lost, reconnecting' : unreached);
        published ||= reached;
        let end = await this.#askWhyLost(session, published, run.signal);
        // Probe first: an offer to a dead host would wait for its full timeout.
        const isUp = !end.final && reached && (await lives(this.#server, PROBE_MS * 2));
        if (isUp && !end.reason) end = await this.#askWhyLost(session, published, run.signal);
        if (run.signal.aborted) break;
        if (end.final) {
          this.#fail(end.final);
          return;
        }
        if (!isUp) this.#nextServer();
        isUnexplained = !isUp && !end.reason;
        tries = 0;
        this.reconnects += 1;
      } catch (error) {
        if (run.signal.aborted) break;
        // A 409 on a retry is temporary: the node may still have our previous session.
        const refused =
          hasStatus(error, 400, 415, 422) ||
          (hasStatus(error, ...DENIED) && !(published && awaitsOwnSlot(error, tries))) ||
          (hasStatus(error, 409) && this.reconnects === 0 && tries === 0);
        this.#setPhase(refused ? 'failed' : 'retrying', adviceFor(error));
        if (refused) {
          this.#run = null;
          return;
        }
        if (hasStatus(error, ...UNANSWERED)) this.#orphanUntil = performance.now() + ORPHAN_MS;
        const server = this.#server;
        // After one lost answer, retry on the same node: it knows best about its own sessions.
        const retryHere = hasStatus(error, 0) && tries === 0 && (await lives(server, PROBE_MS * 2));
        if (hasStatus(error, ...UNAVAILABLE) && !retryHere) this.#nextServer();
        // One node's `Retry-After` does not apply to the next.
        await pause(retryDelay(tries, this.#server === server ? error : null), run.signal);
        tries += 1;
      } finally {
        // After an abort, `stop()` has cleaned up and a new run may have started.
        if (!run.signal.aborted) this.#close();
      }
    }
  }

  /**
   * Asks the node about a lost session. `reason` is empty if it gives none in time, and `final` is the message if the
   * page must not reconnect.
   * @param {Session} session
   * @param {boolean} published a publisher that never had the stream cannot have been replaced
   * @param {AbortSignal} signal
   */
  async #askWhyLost(session, published, signal) {
    const firstCheck = published && this.#isReplaced(signal);
    const reason = await session.fetchEndReason();
    if (reason === 'session-kicked') return { reason, final: KICKED };
    let replaced = await firstCheck;
    const takenOver = reason === 'session-replaced';
    for (let polls = 0; takenOver && replaced === false && polls < TAKEOVER_POLLS; polls += 1) {
      await pause(TAKEOVER_POLL_MS, signal);
      replaced = await this.#isReplaced(signal);
    }
    return { reason, final: (replaced ?? takenOver) ? TAKEN_OVER : null };
  }

  /**
   * Gives up until the next `start`.
   * @param {string} message
   */
  #fail(message) {
    this.#setPhase('failed', message);
    this.#run = null;
  }

  stop() {
    this.#run?.abort();
    this.#run = null;
    this.#close();
    this.stats = {};
    this.#setPhase('idle', '');
  }

  /** Switches to the next node, because the current one is down, full or draining. */
  #nextServer() {
    const all = this.#servers.list;
    this.#server = all[(all.indexOf(this.#server) + 1) % all.length] ?? this.#server;
  }

  /**
   * Whether another publisher has the stream now. Without this check, two pages would replace each
   * other forever on a node that allows takeovers. Null if the node does not say.
   * @param {AbortSignal} signal
   */
  async #isReplaced(signal) {
    while (!signal.aborted) {
      const url = withToken(`${this.#server.url}/publish/${this.#stream}/-/status`);
      const status = /** @type {PageStatus | null} */ (
        await json(url, { signal: AbortSignal.timeout(QUERY_TIMEOUT_MS) }).catch(() => null)
      );
      if (!status) return null;
      const other = status.publisher;
      if (!other || this.#ids.some((own) => own.startsWith(other.id))) return false;
      if (performance.now() > this.#orphanUntil || other.sending) return true;
      if (other.sending === false) return false;
      // Only the node that has the session knows whether it is sending.
      await pause(4 * TAKEOVER_POLL_MS, signal);
    }
    return null;
  }

  /**
   * Runs one session until its connection is lost.
   * @param {MediaStream} media
   * @param {Encoding} options
   * @param {AbortSignal} signal
   */
  async #runSession(media, options, signal) {
    const { codec } = options;
    const pc = new RTCPeerConnection({ bundlePolicy: 'max-bundle' });
    this.#pc = pc;
    const session = new Session(pc);
    this.#session = session;
    this.#previous = null;
    for (const track of media.getTracks()) {
      const sendEncodings = track.kind === 'video' ? encodingsOf(options) : [{}];
      const transceiver = pc.addTransceiver(track, { direction: 'sendonly', streams: [media], sendEncodings });
      if (track.kind !== 'video') continue;
      const [wanted, repair] = codecsFor(codec);
      if (wanted.length === 0) {
        throw new NodeError(422, 'unsupported-codec', `This browser cannot send ${codec}.`, null);
      }
      transceiver.setCodecPreferences([...wanted, ...repair]);
    }
    // Listen before the offer: the connection may come up while the answer is being applied.
    pc.addEventListener('connectionstatechange', () => {
      if (pc.connectionState === 'connected' && !signal.aborted) this.#setPhase('live', '');
    });
    await session.open(withToken(`${this.#server.url}/whip/${this.#stream}`), signal);
    if (this.location) this.#ids.push(this.location.slice(this.location.lastIndexOf('/') + 1));
    await this.#keepResolution(pc);
    const aborted = new Promise((resolve) => {
      signal.addEventListener('abort', resolve, { once: true });
    });
    const finished = new AbortController();
    // The node's reports on the media.
    const progress = () =>
      pc.getStats().then(
        (report) => pathOf(report).bytesReceived || null,
        () => null,
      );
    await Promise.race([lost(pc), session.forgotten(progress, finished.signal), aborted]);
    finished.abort();
    return session;
  }

  /**
   * Under load, drop the frame rate rather than the resolution.
   * @param {RTCPeerConnection} pc
   */
  async #keepResolution(pc) {
    for (const sender of pc.getSenders()) {
      if (sender.track?.kind !== 'video') continue;
      const parameters = sender.getParameters();
      parameters.degradationPreference = 'maintain-resolution';
      await sender.setParameters(parameters).catch((error) => console.info(error.message));
    }
  }

  #close() {
    this.#session?.end();
    this.#session = null;
    this.#pc = null;
  }

  /**
   * @param {PublisherPhase} phase
   * @param {string} message
   */
  #setPhase(phase, message) {
    this.phase = phase;
    this.message = message;
    this.#onChange();
  }

  /** Updates `stats`; call about once a second. */
  async measure() {
    const pc = this.#pc;
    if (!pc || pc.connectionState !== 'connected') {
      this.stats = {};
      return;
    }
    const report = await pc.getStats();
    const all = [...report.values()];
    /** @type {RTCOutboundRtpStreamStats[]} */
    const sent = all.filter((one) => one.type === 'outbound-rtp');
    // The largest simulcast layer.
    const video = sent
      .filter((one) => one.kind === 'video')
      .sort((one, other) => (other.frameWidth ?? 0) - (one.frameWidth ?? 0))[0];
    const audio = sent.find((one) => one.kind === 'audio');
    /** @type {{fractionLost?: number} | undefined} */
    const remote = all.find((one) => one.type === 'remote-inbound-rtp' && one.kind === (video ? 'video' : 'audio'));
    const rtt = pathOf(report).currentRoundTripTime;
    const now = {
      at: performance.now(),
      bytes: sent.reduce((sum, one) => sum + (one.bytesSent ?? 0), 0),
      frames: video?.framesEncoded ?? 0,
      encodeTime: video?.totalEncodeTime ?? 0,
    };
    const previous = this.#previous ?? now;
    this.#previous = now;
    const seconds = (now.at - previous.at) / 1000;
    const frames = now.frames - previous.frames;
    this.stats = {
      bitrate: seconds > 0 ? ((now.bytes - previous.bytes) * 8) / seconds : null,
      fps: seconds > 0 ? frames / seconds : null,
      encodeMs: frames > 0 ? ((now.encodeTime - previous.encodeTime) / frames) * 1000 : null,
      width: video?.frameWidth ?? null,
      height: video?.frameHeight ?? null,
      codec: codecOf(report, video),
      audioCodec: codecOf(report, audio),
      keyframes: video?.keyFramesEncoded ?? null,
      plis: video?.pliCount ?? null,
      limited: video?.qualityLimitationReason ?? null,
      rttMs: rtt === undefined ? null : rtt * 1000,
      lossPercent: remote?.fractionLost === undefined ? null : remote.fractionLost * 100,
      framesSent: video?.framesSent ?? 0,
    };
  }
}
