// What lies between the page and its hosts: `fetch`, and the path of WebRTC's packets.
import { delay } from './clock.mjs';

/** A handler for a host that leaves the request open. */
export const neverAnswer = () => new Promise(() => {});

/** A handler for a host that is down, or for a request that the browser blocks. */
export function refuseConnection() {
  throw new TypeError('Failed to fetch');
}

const describe = ({ method, url }) => `${method} ${url}`;

function unlessAborted(promise, signal) {
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason);
    signal?.addEventListener('abort', abort);
    promise.then(resolve, reject).finally(() => signal?.removeEventListener('abort', abort));
  });
}

export class Network {
  /** Each way, for HTTP. */
  latencyMs = 5;
  carriesWebRtc = true;
  /** By origin. Each has `answer(request)`, which gives a `Response`. */
  hosts = new Map();
  #requests = [];
  #interceptors = [];

  fetch = async (address, { method = 'GET', body, signal } = {}) => {
    signal?.throwIfAborted();
    const request = { method, url: new URL(address), body, at: performance.now() };
    this.#requests.push(request);
    const response = await unlessAborted(this.#exchange(request), signal);
    const isRedirect = response.status === 307;
    const last = isRedirect ? await this.fetch(response.headers.get('location'), { method, body, signal }) : response;
    const url = isRedirect ? last.url : request.url.href;
    const members = { url: { value: url, configurable: true }, redirected: { value: isRedirect, configurable: true } };
    return Object.defineProperties(last, members);
  };

  /** The requests so far for which `METHOD URL` matches `pattern`. */
  requests(pattern) {
    return this.#requests.filter((request) => pattern.test(describe(request)));
  }

  /**
   * Lets `answer(request, passOn)` answer in place of the host, where `METHOD URL` matches `pattern`. Returns a function
   * that ends this.
   */
  intercept(pattern, answer, { times = Infinity } = {}) {
    const interceptor = { pattern, answer, left: times };
    this.#interceptors.push(interceptor);
    return () => {
      interceptor.left = 0;
    };
  }

  async #exchange(request) {
    await delay(this.latencyMs);
    const passOn = () => this.hosts.get(request.url.origin)?.answer(request) ?? refuseConnection();
    const interceptor = this.#interceptors.find(({ pattern, left }) => left > 0 && pattern.test(describe(request)));
    if (interceptor) interceptor.left -= 1;
    const response = await (interceptor ? interceptor.answer(request, passOn) : passOn());
    await delay(this.latencyMs);
    return response;
  }
}
