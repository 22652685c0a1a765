// What a page's own address says: its stream, its token, and the nodes to play from.
import { baseOf } from '../sdk/servers.js';

/**
 * The stream name in the page's path, as in `/play/auction/lot-7`.
 * @param {string} page the path before it
 */
export function streamOfPage(page) {
  return decodeURI(window.location.pathname).slice(`/${page}/`.length).replace(/\/$/, '');
}

/** The `?token=` or `?jwt=` in the page's address. */
export function tokenOfPage() {
  const query = new URLSearchParams(window.location.search);
  return query.get('token') || query.get('jwt');
}

/**
 * The page that checks this device, with this page's token and nodes.
 * @param {string} stream
 */
export function checkAddress(stream) {
  const given = [...new URLSearchParams(window.location.search)];
  const kept = given.filter(([name]) => ['token', 'jwt', 'servers', 'target-latency'].includes(name));
  return `/check/${stream}${kept.length > 0 ? `?${new URLSearchParams(kept)}` : ''}`;
}

/** IP addresses and names that are local to one network. */
const PRIVATE = /^\[|^[\d.]+$|^[^.]+$|\.(home|lan|local|internal|localhost|home\.arpa)$/;
/** Public suffixes such as `co.uk` and `com.au`. */
const PUBLIC_SUFFIX = /^(ac|co|com|edu|gov|net|org)\.[a-z]{2}$/;

/**
 * Whether a link may make `page` play from `base`: only within the same domain, unless the page has
 * no public name. Otherwise a link to the real site could show a third party's video.
 * @param {string} base
 * @param {string} page
 */
export function isRelated(base, page = window.location.href) {
  const [own, other] = [page, base].map((url) => new URL(url).hostname);
  if (own === other || PRIVATE.test(own)) return true;
  const parent = own.slice(own.indexOf('.') + 1);
  const domain = parent.includes('.') && !PUBLIC_SUFFIX.test(parent) ? parent : own;
  return other === domain || other.endsWith(`.${domain}`);
}

/**
 * The base URLs in `?servers=` that the page may use. If any is refused, the page's own node is added.
 * @param {URLSearchParams} query
 */
function serversOf(query) {
  const given = (query.get('servers') ?? '')
    .split(',')
    .map((address) => baseOf(address))
    .filter((base) => base !== null);
  const refused = given.filter((base) => !isRelated(base));
  if (refused.length === 0) return given;
  console.warn('ignoring servers outside this site’s domain:', refused);
  return [...given.filter((base) => !refused.includes(base)), window.location.origin];
}

/**
 * The protocol that is left if the address turns exactly one off.
 * @param {boolean} noWhep
 * @param {boolean} noHls
 */
function onlyProtocol(noWhep, noHls) {
  if (noWhep === noHls) return null;
  return noWhep ? 'http' : 'webrtc';
}

/**
 * The attributes of a `<headwater-player>` for this page.
 * @param {string} stream
 * @param {URLSearchParams} query
 */
export function playerAttributes(stream, query) {
  const noWhep = query.get('whep') === '0';
  const noHls = query.get('hls') === '0';
  const isAutoplayOff = query.get('autoplay') === '0' || (noWhep && noHls);
  return {
    src: `${window.location.origin}/${stream}`,
    token: tokenOfPage(),
    protocol: query.get('protocol') ?? onlyProtocol(noWhep, noHls),
    'target-latency': query.get('target-latency'),
    quality: query.get('quality'),
    language: query.get('language'),
    captions: query.get('captions'),
    angle: query.get('angle'),
    dvr: query.get('dvr'),
    controls: query.get('controls'),
    servers: serversOf(query).join() || null,
    autoplay: isAutoplayOff ? null : '',
    muted: query.get('muted') === '1' ? '' : null,
  };
}
