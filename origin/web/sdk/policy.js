// Names what a page's Content-Security-Policy forbids. To a script, that looks like a network that is down.

/**
 * The codes of the errors that a directive can cause.
 * @type {Partial<Record<string, string[]>>}
 */
const SYMPTOMS = {
  'connect-src': ['unreachable', 'no-licence'],
  'media-src': ['unsupported', 'playback-failed', 'media-unreachable'],
  'img-src': [],
};

/** @param {string} address */
const hostOf = (address) => address.split('/')[2];

export class PolicyWatch {
  /**
   * What each directive lacks, in words.
   * @type {Map<string, string>}
   */
  #reasons = new Map();
  #addresses;
  #onViolation;

  /**
   * @param {() => string[]} addresses what the client loads from. Other hosts are the page's own business.
   * @param {(reason: string, directive: string) => void} onViolation called once for each directive
   */
  constructor(addresses, onViolation) {
    this.#addresses = addresses;
    this.#onViolation = onViolation;
  }

  /** @param {AbortSignal} [signal] stops it */
  start(signal) {
    document.addEventListener('securitypolicyviolation', this.#note, { signal });
  }

  stop() {
    document.removeEventListener('securitypolicyviolation', this.#note);
  }

  /**
   * The violation that explains an error, if there is one.
   * @param {{code: string}} error
   */
  causeOf({ code }) {
    const found = [...this.#reasons].find(([directive]) => SYMPTOMS[directive]?.includes(code));
    return found?.[1];
  }

  /** @param {SecurityPolicyViolationEvent} violation */
  #note = ({ disposition, effectiveDirective: directive, blockedURI: blocked }) => {
    if (disposition === 'report' || !SYMPTOMS[directive] || this.#reasons.has(directive)) return;
    const isBlob = blocked.startsWith('blob') && directive !== 'connect-src';
    const host = hostOf(blocked);
    if (!isBlob && !(host && this.#addresses().map(hostOf).includes(host))) return;
    const source = isBlob ? 'blob:' : new URL(blocked).origin;
    const reason = `the Content-Security-Policy needs ${source} in ${directive}`;
    this.#reasons.set(directive, reason);
    this.#onViolation(reason, directive);
  };
}
