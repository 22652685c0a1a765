// Gets the keys of encrypted media, by Encrypted Media Extensions.
import { PlayerError } from './errors.js';
import { DENIED, hasStatus, messageOf, request, withQuery } from './request.js';
import { backOff, pause } from './waiting.js';

/** @import { EngineContext, LicenceServer } from './types.js' */
/** @import { Vendor } from './vendors.js' */
/** @typedef {{name: string, keys: MediaKeys, vendor?: Vendor}} System */

const CLEARKEY = 'org.w3.clearkey';
/** A session for each key that may still be buffered. Devices allow only a few. */
const SESSIONS_MAX = 6;
const LICENCE_TRIES = 4;

/** @param {ArrayBuffer} bytes */
const textOf = (bytes) => new Uint8Array(bytes).join();

/** @param {RequestInit & {url: string}} wanted */
async function fetchLicence(wanted) {
  const response = await request(wanted.url, wanted);
  return response.arrayBuffer();
}

/** The licences of one attempt to play. */
export class Licences {
  #context;
  #onFailure;
  /** @type {Promise<System> | null} */
  #system = null;
  /**
   * By their initialisation data, oldest first.
   * @type {Map<string, MediaKeySession>}
   */
  #sessions = new Map();

  /**
   * @param {EngineContext} context
   * @param {(error: unknown) => void} onFailure
   */
  constructor(context, onFailure) {
    this.#context = context;
    this.#onFailure = onFailure;
  }

  /**
   * @param {AbortSignal} signal
   * @param {string} [skd] the playlist's address of its FairPlay key
   */
  follow(signal, skd) {
    this.#context.video.addEventListener('encrypted', (event) => this.#onEncrypted(event, skd).catch(this.#onFailure), {
      signal,
    });
    signal.addEventListener('abort', () => this.#closeSessions(0));
  }

  /**
   * It is looked up for each licence, since the page may have given a new function.
   * @param {string} system
   * @returns {LicenceServer}
   */
  #serverOf(system) {
    const given = this.#context.options.drm?.[system] ?? {};
    return typeof given === 'string' ? { url: given } : given;
  }

  /** The first of the page's systems that the browser has, or else ClearKey with the node's licences. */
  async #chooseSystem() {
    const { video, options } = this.#context;
    /** @param {string} contentType */
    const capabilities = (contentType) =>
      ['cbcs', 'cenc'].map((encryptionScheme) => ({ contentType, encryptionScheme }));
    const wanted = {
      initDataTypes: ['cenc', 'sinf', 'skd'],
      // The second is for the browser's own HLS.
      videoCapabilities: ['video/mp4; codecs="avc1.42E01E"', 'application/vnd.apple.mpegurl'].flatMap(capabilities),
      audioCapabilities: capabilities('audio/mp4; codecs="mp4a.40.2"'),
    };
    for (const name of new Set([...Object.keys(options.drm ?? {}), CLEARKEY])) {
      // A refusal means that the browser lacks this system.
      const access = await navigator.requestMediaKeySystemAccess?.(name, [wanted]).catch(() => null);
      if (!access) continue;
      const server = this.#serverOf(name);
      const keys = video.mediaKeys ?? (await access.createMediaKeys());
      if (server.certificate) {
        const response = await request(server.certificate);
        await keys.setServerCertificate(await response.arrayBuffer());
      }
      await video.setMediaKeys(keys);
      const special = /** @type {'playready' | 'fps' | undefined} */ (/playready|fps/.exec(name)?.[0]);
      if (!special) return { name, keys };
      const vendors = await import('./vendors.js');
      return { name, keys, vendor: vendors[special] };
    }
    throw new PlayerError(
      'no-licence',
      window.isSecureContext ? 'this browser has none of its DRM systems' : 'DRM needs an https page',
    );
  }

  /**
   * @param {MediaEncryptedEvent} event
   * @param {string} [skd]
   */
  async #onEncrypted(event, skd) {
    const { initDataType, initData } = event;
    this.#system ??= this.#chooseSystem();
    const system = await this.#system;
    const contentId = system.vendor ? system.vendor.contentId(event, PlayerError, skd) : '';
    if (!initData || contentId === null || this.#sessions.has(textOf(initData))) return;
    const session = system.keys.createSession();
    this.#sessions.set(textOf(initData), session);
    this.#closeSessions(SESSIONS_MAX);
    session.addEventListener('message', ({ message }) =>
      this.#renew(session, system, { body: message, contentId }).catch(this.#onFailure),
    );
    await session.generateRequest(initDataType, initData).catch((error) => {
      throw new PlayerError('no-licence', messageOf(error));
    });
  }

  /**
   * @param {MediaKeySession} session
   * @param {System} system
   * @param {{body: ArrayBuffer, contentId: string}} message
   */
  async #renew(session, { name, vendor }, message) {
    const { url, headers, getLicence } = this.#serverOf(name);
    const { route, stream, token } = this.#context;
    for (let tries = 1; ; tries += 1) {
      try {
        const address = url ?? withQuery(`${route.server.url}/drm/clearkey`, { stream, token: token.value });
        const wanted = { url: address, method: 'POST', headers, ...message };
        vendor?.prepare(wanted);
        const answer = await (getLicence?.(wanted) ?? fetchLicence(wanted));
        await session.update(vendor?.licence(answer) ?? answer);
        return;
      } catch (error) {
        if (!url && hasStatus(error, ...DENIED)) throw error;
        if (tries >= LICENCE_TRIES || hasStatus(error, 400, 404, ...DENIED))
          throw new PlayerError('no-licence', messageOf(error));
        await pause(backOff(tries));
      }
    }
  }

  /** @param {number} kept */
  #closeSessions(kept) {
    const surplus = Math.max(0, this.#sessions.size - kept);
    for (const [data, session] of [...this.#sessions].slice(0, surplus)) {
      this.#sessions.delete(data);
      // It may never have opened.
      session.close().catch(() => {});
    }
  }
}
