// One WHIP session: its senders, and the watch for its end.
import { KINDS } from './capture.js';
import { AUDIO_PROFILES, VIDEO_CODECS, codecsFor, sendableCodecs, videoEncodings } from './encodings.js';
import { EventSender } from './event-sender.js';
import { PublisherError } from './publisher-errors.js';
import { messageOf } from './request.js';
import { PROBE_MS, lives } from './servers.js';
import { Session, lost, pathOf } from './session.js';
import { aborted, firstOf, pause } from './waiting.js';

/** @import { Capture, Kind } from './capture.js' */
/** @import { Encoding } from './publisher-types.js' */
/** @import { Server } from './servers.js' */

const WATCH_MS = 100;
/** The node acknowledges packets ten times a second. Without that for this long, it is probed. */
const SILENCE_MS = 250;
/** Less than this is no reason to expect an acknowledgement, as with a static screen. */
const UNANSWERED_PACKETS_MIN = 8;
/** A node that answers by HTTP but not by WebRTC for this long is on another path now; sooner if the browser says so. */
const PATH_LOST_MS = 2500;
/** After the browser has reported a change of network, a silence is blamed on that for this long. */
const NETWORK_CHANGE_MS = 10_000;

export class Uplink {
  pc = new RTCPeerConnection({ bundlePolicy: 'max-bundle' });
  session = new Session(this.pc);
  events = new EventSender(this.pc);
  /** @type {Partial<Record<Kind, RTCRtpSender>>} */
  #senders = {};
  #encoding;
  #onOutage;
  #networkChangedAt = -Infinity;

  /**
   * @param {Encoding} encoding
   * @param {(isOut: boolean) => void} onOutage no origin answers, or this one does again. The session may survive that.
   */
  constructor(encoding, onOutage) {
    this.#encoding = encoding;
    this.#onOutage = onOutage;
  }

  /**
   * @param {Capture} capture
   * @param {string} endpoint
   */
  async open(capture, endpoint) {
    const codec = this.#encoding.codec ?? sendableCodecs(VIDEO_CODECS)[0];
    for (const kind of KINDS) {
      const track = capture.track(kind);
      if (!track) continue;
      const sendEncodings = kind === 'video' ? videoEncodings({ ...this.#encoding, codec }) : [{}];
      const transceiver = this.pc.addTransceiver(track, {
        direction: 'sendonly',
        streams: [capture.stream],
        sendEncodings,
      });
      this.#senders[kind] = transceiver.sender;
      if (kind !== 'video') continue;
      const { wanted, repair } = codecsFor(codec ?? '');
      if (wanted.length === 0) throw new PublisherError('unsupported', `it lacks ${codec}`);
      transceiver.setCodecPreferences([...wanted, ...repair]);
    }
    // Never aborted: only its answer names the session, which would otherwise block the stream after a stop.
    await this.session.open(endpoint, new AbortController().signal);
    if (this.pc.signalingState !== 'closed') await this.tune();
  }

  /** Under load, video drops its frame rate rather than its resolution. Audio gets its profile's bitrate. */
  async tune() {
    for (const [kind, sender] of Object.entries(this.#senders)) {
      const parameters = sender.getParameters();
      if (kind === 'video') parameters.degradationPreference = 'maintain-resolution';
      else for (const one of parameters.encodings) one.maxBitrate = AUDIO_PROFILES[this.#encoding.audio].bitrate;
      await sender.setParameters(parameters).catch((error) => console.info(`${kind} is not tuned:`, messageOf(error)));
    }
  }

  /**
   * Sends the capture's present tracks. Returns false if that takes a new session, as for a kind that this one lacks.
   * @param {Capture} capture
   */
  async follow(capture) {
    const changes = KINDS.map(async (kind) => {
      const sender = this.#senders[kind];
      const track = capture.track(kind);
      if (!sender) return !track;
      await sender.replaceTrack(track);
      return true;
    });
    return Promise.all(changes).then(
      (done) => done.every(Boolean),
      () => false,
    );
  }

  /**
   * Resolves when the session is lost or `signal` aborts; with another origin if that answers and this one does not.
   * @param {Server} server
   * @param {() => Server[]} others
   * @param {AbortSignal} signal
   * @returns {Promise<Server | null>}
   */
  async watch(server, others, signal) {
    const finished = new AbortController();
    const until = firstOf([signal, finished.signal]);
    const noteChange = () => {
      this.#networkChangedAt = performance.now();
    };
    window.addEventListener('online', noteChange, { signal: until });
    navigator.connection?.addEventListener('change', noteChange, { signal: until });
    const received = async () => (await this.#counts()).received;
    const ends = [lost(this.pc), this.session.forgotten(received, until), aborted(until)];
    const ended = Promise.race(ends).then(() => null);
    return Promise.race([ended, this.#watchSilence(server, others, until)]).finally(() => finished.abort());
  }

  /** Bytes from the node, null before the first; and packets to it. */
  async #counts() {
    // A closed connection has no statistics.
    const report = await this.pc.getStats().catch(() => null);
    const outbound = [...(report?.values() ?? [])].filter(({ type }) => type === 'outbound-rtp');
    const sent = outbound.reduce((sum, { packetsSent = 0 }) => sum + packetsSent, 0);
    return { received: (report && pathOf(report).bytesReceived) || null, sent };
  }

  /**
   * The browser would take eight seconds to give the connection up.
   * @param {Server} server
   * @param {() => Server[]} others
   * @param {AbortSignal} signal
   */
  async #watchSilence(server, others, signal) {
    let isOut = false;
    let heard = { ...(await this.#counts()), at: performance.now() };
    for (;;) {
      await pause(WATCH_MS, signal);
      if (signal.aborted) return null;
      const counts = await this.#counts();
      const now = performance.now();
      if (heard.received === null || hasReceived(counts, heard)) {
        if (isOut) this.#onOutage(false);
        heard = { ...counts, at: now };
        isOut = false;
        continue;
      }
      const hasMoved = now - this.#networkChangedAt < NETWORK_CHANGE_MS || counts.received === null;
      const expectsAnswer = hasMoved || counts.sent - heard.sent >= UNANSWERED_PACKETS_MIN;
      if (now - heard.at < SILENCE_MS || !expectsAnswer) continue;
      const isUp = await lives(server, PROBE_MS);
      const next = isUp ? null : await firstAlive(others());
      // An acknowledgement may follow the probe's answer.
      if (!next) await pause(SILENCE_MS, signal);
      if (hasReceived(await this.#counts(), heard)) continue;
      if (next || (isUp && (hasMoved || now - heard.at > PATH_LOST_MS))) return next;
      if (!isUp && !isOut && !signal.aborted) this.#onOutage(true);
      isOut ||= !isUp;
    }
  }
}

/**
 * Whether bytes have arrived between two counts. A count is null again once the browser has no route left.
 * @param {{received: number | null}} now
 * @param {{received: number | null}} before
 */
const hasReceived = (now, before) => now.received !== null && now.received !== before.received;

/** @param {Server[]} servers */
function firstAlive(servers) {
  const probes = servers.map(async (server, at) => {
    // The nearer ones come first.
    await pause(at * WATCH_MS);
    if (!(await lives(server, PROBE_MS))) throw new Error('no answer');
    return server;
  });
  return Promise.any(probes).catch(() => null);
}
