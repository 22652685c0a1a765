// WHIP and WHEP signalling: offer and answer, trickle ICE, and teardown.
import { send } from './reachability.js';
import { present } from './renewal.js';
import { NodeError, messageOf, problem, request, withQuery } from './request.js';
import { firstOf, pause } from './waiting.js';

/** @import { Token } from './token.js' */

const ANSWER_TIMEOUT_MS = 20_000;
/** Timeout of the request that asks why a session ended. */
const QUERY_TIMEOUT_MS = 3000;
/** After this long without packets, the node is asked for the session. While it has it, the wait doubles. */
const SILENCE_MS = 1000;
const SILENCE_MAX_MS = 16_000;
/** A TURN server that works has given an address by then. */
const RELAY_WAIT_MS = 2000;
/** Link relation of a session's layer resource (WHEP core extensions). */
const LAYERS = 'urn:ietf:params:whep:ext:core:layer';

/**
 * The links of one relation in a `Link` header: each a URL and a getter for its parameters.
 * @param {string | null} link
 * @param {string} relation
 */
function linksOf(link, relation) {
  return (link ?? '').split(/,(?=\s*<)/).flatMap((one) => {
    const [, url, rest] = one.match(/^\s*<([^>]+)>(.*)$/s) ?? [];
    /** @param {string} name */
    const value = (name) =>
      rest
        .match(new RegExp(`;\\s*${name}\\s*=\\s*(?:"([^"]*)"|([^;\\s]*))`, 'i'))
        ?.slice(1)
        .find((part) => part !== undefined);
    return url && value('rel') === relation ? [{ url, value }] : [];
  });
}

/**
 * The ICE servers in a `Link` header (RFC 9725 §4.6).
 * @param {string | null} link
 * @returns {RTCIceServer[]}
 */
export function iceServersOf(link) {
  return linksOf(link, 'ice-server').map(({ url, value }) => {
    const username = value('username');
    const credential = value('credential');
    return username === undefined ? { urls: url } : { urls: url, username, credential };
  });
}

/**
 * Chromium plays Opus in mono, and repairs none of it by retransmission, unless its offer asks for both.
 * @param {string} offer
 */
function withAudioOptions(offer) {
  return offer
    .replaceAll('useinbandfec=1', 'useinbandfec=1;stereo=1')
    .replaceAll(/^a=rtpmap:(\d+) opus\/.*\r\n/gim, (line, type) =>
      offer.includes(`a=rtcp-fb:${type} nack\r\n`) ? line : `${line}a=rtcp-fb:${type} nack\r\n`,
    );
}

/** One WHIP or WHEP session. */
export class Session {
  #pc;
  /** Whether the peer connection has ever connected. */
  reached = false;
  /** The URL that has answered the offer, which is another node's after a redirect. */
  endpoint = '';
  /**
   * URL of the layer resource, if the node offers one.
   * @type {string | null}
   */
  layers = null;
  /** @type {string | null} */
  #location = null;
  /** @type {string | null} */
  #etag = null;
  /**
   * Candidates not sent yet; null marks the end.
   * @type {(RTCIceCandidate | null)[]}
   */
  #candidates = [];
  #sending = false;
  #ending = new AbortController();
  #relayDueAt = Infinity;

  /** @param {RTCPeerConnection} pc with its transceivers added before `open` */
  constructor(pc) {
    this.#pc = pc;
    pc.addEventListener('connectionstatechange', () => {
      this.reached ||= pc.connectionState === 'connected';
    });
    pc.addEventListener('icecandidate', ({ candidate }) => {
      if (this.#ended) return;
      if (candidate?.type === 'relay') this.#relayDueAt = Infinity;
      this.#candidates.push(candidate);
      this.#trickle();
    });
    pc.addEventListener('icecandidateerror', ({ url, errorCode }) => {
      if (errorCode === 401) console.warn(`the TURN server ${url} refuses the password that the node gave`);
    });
  }

  get #ended() {
    return this.#ending.signal.aborted;
  }

  /**
   * Sends the offer and applies the answer.
   * @param {string} endpoint
   * @param {AbortSignal} signal
   * @param {number} waitMs how long the node may delay the answer
   */
  async open(endpoint, signal, waitMs = 0) {
    const pc = this.#pc;
    const offer = withAudioOptions((await pc.createOffer()).sdp ?? '');
    const response = await this.#post(endpoint, offer, signal, waitMs);
    const answer = await response.text();
    if (this.#ended) {
      this.#delete();
      return;
    }
    // The local description starts the gathering of candidates, so it is set once the servers are known.
    this.#useServers(iceServersOf(response.headers.get('link')));
    await pc.setLocalDescription({ type: 'offer', sdp: offer });
    await pc.setRemoteDescription({ type: 'answer', sdp: answer });
  }

  /** @param {RTCIceServer[]} servers */
  #useServers(servers) {
    if (servers.length === 0) return;
    const configuration = this.#pc.getConfiguration();
    try {
      this.#pc.setConfiguration({ ...configuration, iceServers: [...(configuration.iceServers ?? []), ...servers] });
      if (servers.some(({ urls }) => /^turns?:/.test(String(urls))))
        this.#relayDueAt = performance.now() + RELAY_WAIT_MS;
    } catch (error) {
      console.warn('the node names an ICE server that this browser refuses:', messageOf(error));
    }
  }

  /**
   * @param {string} endpoint
   * @param {string} offer
   * @param {AbortSignal} signal
   * @param {number} waitMs
   */
  async #post(endpoint, offer, signal, waitMs) {
    const limit = AbortSignal.timeout(ANSWER_TIMEOUT_MS + waitMs);
    const response = await request(endpoint, {
      method: 'POST',
      headers: { 'content-type': 'application/sdp', accept: 'application/sdp' },
      body: offer,
      signal: signal ? firstOf([signal, limit]) : limit,
    });
    const location = response.headers.get('location');
    if (!location) {
      throw new NodeError(response.status, 'no-location', 'The node’s answer has no Location header.', null);
    }
    const answered = response.redirected ? response.url : endpoint;
    this.endpoint = answered;
    // A proxy may serve the node under a path prefix.
    const prefix = answered.slice(0, answered.search(/\/wh[ie]p\//));
    /** @param {string} path */
    const resolveUrl = (path) =>
      withQuery(/^\/wh[ie]p\//.test(path) ? prefix + path : new URL(path, answered).href, {
        token: new URL(endpoint).searchParams.get('token'),
      });
    this.#location = resolveUrl(location);
    this.#etag = response.headers.get('etag');
    const [layers] = linksOf(response.headers.get('link'), LAYERS);
    this.layers = layers ? resolveUrl(layers.url) : null;
    return response;
  }

  /** Sends pending candidates, one request at a time. */
  async #trickle() {
    if (!this.#location || !this.#etag || this.#sending || this.#candidates.length === 0) return;
    const sdp = this.#pc.localDescription?.sdp ?? '';
    /** @param {string} name */
    const line = (name) => sdp.match(new RegExp(`^a=${name}:.*$`, 'm'))?.[0]?.trim();
    const candidates = this.#candidates.splice(0);
    const user = line('ice-ufrag');
    const password = line('ice-pwd');
    const firstMedia = sdp.match(/^m=.*$/m)?.[0]?.trim();
    if (!user || !password || !firstMedia) return;
    const lines = [user, password, firstMedia, line('mid') ?? 'a=mid:0'];
    for (const candidate of candidates) {
      lines.push(candidate?.candidate ? `a=${candidate.candidate}` : 'a=end-of-candidates');
    }
    this.#sending = true;
    try {
      const response = await fetch(this.#location, {
        method: 'PATCH',
        headers: { 'content-type': 'application/trickle-ice-sdpfrag', 'if-match': this.#etag },
        body: `${lines.join('\r\n')}\r\n`,
      });
      // Harmless: the node also learns our addresses from the connectivity checks.
      if (!response.ok) console.info('candidates refused:', (await problem(response)).message);
    } catch (error) {
      console.info('candidates not sent:', messageOf(error));
    }
    this.#sending = false;
    this.#trickle();
  }

  /**
   * Starts the media of a session that was opened as a standby.
   * @param {AbortSignal} signal
   */
  async resume(signal) {
    await request((this.#location ?? '').replace(/\?|$/, '/resume$&'), { method: 'POST', signal });
  }

  /**
   * Gives the open session each fresh token, also one that has come since the offer.
   * @param {Token} token
   */
  followToken(token) {
    token.addEventListener('fresh', () => this.#renew(token), { signal: this.#ending.signal });
    if (this.#location && new URL(this.#location).searchParams.get('token') !== token.value) this.#renew(token);
  }

  /** @param {Token} source */
  async #renew(source) {
    const token = source.value;
    if (!token) return;
    const sendToken = () => {
      const signal = AbortSignal.timeout(2 * QUERY_TIMEOUT_MS);
      return request(`${this.location}/token`, { method: 'POST', body: JSON.stringify({ token }), signal });
    };
    // With 404 the session is gone, or its node is of a release that renews none.
    if (!(await present(source, sendToken, this.#ending.signal, [404]))) return;
    this.#location &&= withQuery(this.#location, { token });
    this.layers &&= withQuery(this.layers, { token });
  }

  /** Whether the node still has the session; null if it does not answer. */
  async exists() {
    const options = { cache: /** @type {const} */ ('no-store'), signal: AbortSignal.timeout(QUERY_TIMEOUT_MS) };
    const answer = await send(this.#location ?? '', options).catch(() => null);
    return answer && answer.status < 500 ? answer.status !== 404 : null;
  }

  /**
   * Resolves with a reason once the node has forgotten the session, as after a restart. The browser would take eight
   * seconds to give the connection up.
   * @param {() => number | null | Promise<number | null>} progress changes while packets arrive; null before any has
   * @param {AbortSignal} signal
   */
  async forgotten(progress, signal) {
    let waitMs = SILENCE_MS;
    let silentMs = 0;
    while (!signal.aborted) {
      const before = await progress();
      await pause(SILENCE_MS, signal);
      silentMs += SILENCE_MS;
      if (before === null || (await progress()) !== before) {
        waitMs = SILENCE_MS;
        silentMs = 0;
      }
      if (silentMs < waitMs || signal.aborted) continue;
      const exists = await this.exists();
      if (exists === false && (await progress()) === before) return 'forgotten';
      waitMs = exists ? Math.min(2 * waitMs, SILENCE_MAX_MS) : SILENCE_MS;
      silentMs = 0;
    }
    return null;
  }

  /** Whether the node named a TURN server, which has had the time to give an address, but gave none. */
  get lacksRelay() {
    return performance.now() > this.#relayDueAt;
  }

  /** The session's URL on the node, once it exists. */
  get location() {
    return this.#location?.split('?')[0] ?? null;
  }

  /** Ends the session locally and on the node. Safe to call twice, and during page unload. */
  end() {
    if (this.#ended) return;
    this.#ending.abort();
    if (!this.reached && this.lacksRelay) {
      console.warn('the TURN server that the node names gave no address: check its port, password and use of TLS');
    }
    this.#delete();
    this.#pc.close();
  }

  /**
   * Deletes the session on the node. If the node had already ended it, returns why:
   * `session-kicked` (by an operator) or `session-replaced` (by another publisher).
   */
  async fetchEndReason() {
    if (!this.#location) return null;
    const options = { method: 'DELETE', signal: AbortSignal.timeout(QUERY_TIMEOUT_MS) };
    const answer = await send(this.#location, options).catch(() => null);
    return answer && !answer.ok ? (await problem(answer)).slug : null;
  }

  async #delete() {
    const location = this.#location;
    this.#location = null;
    if (location) await send(location, { method: 'DELETE', keepalive: true }).catch(() => {});
  }
}

/** The node drops a session that has not connected by then; browsers would try for minutes. */
const CONNECT_TIMEOUT_MS = 15_000;
/** Time for a disconnected connection to recover. */
const RECOVERY_MS = 3000;

/**
 * Resolves when the connection fails, closes, stays disconnected, or does not come up in time.
 * @param {RTCPeerConnection} pc
 * @param {number} connectMs
 * @returns {Promise<string>} the reason
 */
export function lost(pc, connectMs = CONNECT_TIMEOUT_MS) {
  return new Promise((resolve) => {
    let timer = 0;
    setTimeout(() => {
      if (['new', 'connecting'].includes(pc.connectionState)) resolve('unreached');
    }, connectMs);
    const checkState = () => {
      clearTimeout(timer);
      if (pc.connectionState === 'failed' || pc.connectionState === 'closed') resolve(pc.connectionState);
      if (pc.connectionState === 'disconnected') timer = setTimeout(() => resolve('disconnected'), RECOVERY_MS);
    };
    pc.addEventListener('connectionstatechange', checkState);
    // The node's DTLS close affects only the transport; the connection state follows seconds later.
    const transport = pc.getTransceivers()[0]?.sender.transport;
    const checkTransport = () => {
      if (transport?.state === 'closed') resolve('closed');
    };
    transport?.addEventListener('statechange', checkTransport);
    checkTransport();
    checkState();
  });
}

/**
 * The stats of the selected candidate pair.
 * @param {RTCStatsReport} report
 * @returns {Partial<RTCIceCandidatePairStats>}
 */
export function pathOf(report) {
  const transport = [...report.values()].find((one) => one.type === 'transport');
  // Firefox marks the pair itself.
  return report.get(transport?.selectedCandidatePairId) ?? [...report.values()].find((one) => one.selected) ?? {};
}

/**
 * The codec name of an RTP stream.
 * @param {RTCStatsReport} report
 * @param {RTCRtpStreamStats} [stream]
 * @returns {string | null}
 */
export function codecOf(report, stream) {
  return report.get(stream?.codecId ?? '')?.mimeType?.split('/')[1] ?? null;
}
