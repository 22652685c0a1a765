// What PlayReady and FairPlay need beyond Encrypted Media Extensions. `tests/run format` bundles it as
// `../dist/vendors.js`, which the main script loads only for those two.

/** @import { PlayerError } from './errors.js' */
/** @import { LicenceRequest } from './types.js' */

/**
 * @typedef {object} Vendor
 * @property {(event: MediaEncryptedEvent, Failure: typeof PlayerError, skd?: string) => string | null} contentId null
 * for an event of another system. The main script gives its class of errors: a copy here would be another.
 * @property {(request: LicenceRequest) => void} prepare
 * @property {(answer: ArrayBuffer) => BufferSource} licence
 */

/** @param {string} text */
const fromBase64 = (text) => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));

/** @type {Vendor} */
export const playready = {
  contentId: () => '',

  /** Edge wraps the challenge and its headers in UTF-16 XML. Television sets give the challenge alone. */
  prepare(request) {
    const text = new TextDecoder('utf-16le').decode(request.body);
    const headers = new Headers({ 'content-type': 'text/xml; charset=utf-8' });
    if (text.includes('<PlayReadyKeyMessage')) {
      const envelope = new DOMParser().parseFromString(text.replaceAll('\0', ''), 'text/xml');
      const challenge = envelope.querySelector('Challenge')?.textContent;
      if (!challenge) throw new Error('PlayReady’s message has no challenge');
      request.body = fromBase64(challenge).buffer;
      for (const header of envelope.querySelectorAll('HttpHeader')) {
        const [name, value] = ['name', 'value'].map((part) => header.querySelector(part)?.textContent);
        if (name && value) headers.set(name, value);
      }
    }
    addDefaults(request, headers);
  },

  licence: (answer) => answer,
};

/** @type {Vendor} */
export const fps = {
  /** The browser's own HLS gives the key's `skd://` address. With Media Source, only the playlist has it. */
  contentId({ initDataType, initData }, Failure, skd = '') {
    const text = new TextDecoder().decode(initData ?? undefined);
    if (initDataType !== 'skd' && initDataType !== 'sinf') return null;
    // The player then tries the browser's own HLS.
    if (initDataType === 'sinf' && !namesKey(text)) throw new Failure('unsupported', 'its FairPlay keys rotate');
    return (initDataType === 'skd' ? text : skd).replace('skd://', '');
  },

  prepare(request) {
    request.url = request.url.replaceAll('[CONTENT_ID]', encodeURIComponent(request.contentId));
    addDefaults(request, new Headers({ 'content-type': 'application/octet-stream' }));
  },

  /** Servers give the key in binary, or in Base64: bare, within `<ckc>`, or as `ckc` in JSON. */
  licence(answer) {
    const text = new TextDecoder().decode(answer).trim();
    const encoded = text.startsWith('{') ? JSON.parse(text).ckc : text.replace(/<\/?ckc>/g, '');
    return encoded && /^[A-Za-z\d+/=\s]+$/.test(encoded) ? fromBase64(encoded) : answer;
  },
};

/**
 * Whether an init section has a key's id, which it lacks if keys rotate.
 * @param {string} json with its `sinf` boxes in Base64
 */
function namesKey(json) {
  const boxes = atob(JSON.parse(json).sinf[0]);
  const at = boxes.indexOf('tenc') + 12;
  return boxes.slice(at, at + 16) !== '\0'.repeat(16);
}

/**
 * @param {LicenceRequest} request
 * @param {Headers} headers
 */
function addDefaults(request, headers) {
  for (const [name, value] of Object.entries(request.headers ?? {})) headers.set(name, value);
  request.headers = Object.fromEntries(headers);
}
