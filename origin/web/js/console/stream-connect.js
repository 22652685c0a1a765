// The tab with what to paste elsewhere: into an encoder, a browser, or a web page.
import { queryOf, signToken } from './api.js';
import { h, nodesOf } from './dom.js';
import { firstMatch } from './entries.js';
import { dateTime } from './format.js';
import { field, form, lifetimeSelect } from './forms.js';
import { isRelay, mayManage, session } from './session.js';
import { banner, card, copyable, copyableLink, note, pending } from './widgets.js';

/** @import { Child, Entry } from './types.js' */
/** @typedef {'publish' | 'play'} Right */

/**
 * A listener's URL at the host that serves this page, or null if it is off.
 * @param {string} scheme
 */
function listenerUrl(scheme) {
  const address = session.node.listeners[scheme];
  return address ? `${scheme}://${window.location.hostname}:${String(address).split(':').pop()}` : null;
}

/**
 * @param {string} title
 * @param {string} hint
 * @param {Child[]} content
 */
const group = (title, hint, ...content) =>
  h('div', { class: 'group' }, h('div', {}, h('h3', {}, title), h('p', { class: 'hint' }, hint)), content);

/**
 * @param {string} stream
 * @param {string} [token]
 */
function publishAddresses(stream, token) {
  const { origin } = window.location;
  const [rtmp, rtmps, srt] = ['rtmp', 'rtmps', 'srt'].map(listenerUrl);
  // RTMP's application and key together form the name. A name of one segment is the application alone.
  const [application, ...key] = stream.split('/');
  const streamKey = key.join('/') + queryOf({ token });
  return [
    (rtmp || rtmps) &&
      group(
        'OBS by RTMP',
        `Settings, Stream, service Custom.${streamKey ? '' : ' Leave the stream key empty.'} Under Output, set a keyframe interval of 2 s and no B-frames.`,
        rtmps && copyable('RTMPS server', `${rtmps}/${application}`),
        rtmp && copyable('RTMP server', `${rtmp}/${application}`),
        streamKey && copyable('Stream key', streamKey),
      ),
    srt &&
      group(
        'OBS by SRT',
        'For lossy networks. Service Custom, with an empty stream key.',
        copyable('SRT server', `${srt}?streamid=publish:${stream}${token ? `:${token}` : ''}`),
      ),
    Boolean(session.node.listeners.webrtc?.length) && [
      group(
        'OBS by WHIP',
        'For the lowest latency. Service WHIP, in OBS 30 and later.',
        copyable('WHIP server', `${origin}/whip/${stream}`),
        token && copyable('Bearer token', token),
      ),
      group(
        'From a browser',
        window.isSecureContext
          ? 'Publishes a camera, a screen or a test pattern.'
          : 'Browsers allow the camera only over HTTPS, so this link offers only a test pattern.',
        copyableLink('Camera link', `${origin}/publish/${stream}${queryOf({ token })}`),
      ),
    ],
  ];
}

/**
 * @param {string} stream
 * @param {string} [token]
 */
function playAddresses(stream, token) {
  const { origin } = window.location;
  const frame = h('iframe', {
    src: `${origin}/embed/${stream}${queryOf({ muted: 1, token })}`,
    width: 640,
    height: 360,
    allow: 'autoplay; fullscreen; picture-in-picture',
    title: 'Live stream',
  });
  return [
    group(
      'On your site',
      token
        ? 'Everybody who sees that page gets this token. To sell access, have your backend sign one for each viewer.'
        : 'Paste this into the page’s HTML.',
      copyable('Embed code', frame.outerHTML),
    ),
    group(
      'By link',
      'The built-in player, or any player of HLS.',
      copyableLink('Player link', `${origin}/play/${stream}${queryOf({ token })}`),
      copyable('HLS playlist', `${origin}/hls/${stream}/index.m3u8${queryOf({ token })}`),
    ),
  ];
}

const RIGHTS = {
  publish: { addresses: publishAddresses, who: 'A publisher', action: 'Make a stream key' },
  play: { addresses: playAddresses, who: 'A viewer', action: 'Make a viewer’s token' },
};

/**
 * @param {string} stream
 * @param {Right} right
 */
function tokenForm(stream, right) {
  const { addresses, who, action } = RIGHTS[right];
  const lifetime = lifetimeSelect(right === 'publish' ? '365d' : '7d');
  const result = h('div', { class: 'stack' });
  async function submit() {
    const sub = right === 'publish' ? `key:${stream}` : undefined;
    const { token, expires, warnings } = await signToken({ [right]: [stream], sub }, lifetime.value);
    result.replaceChildren(
      ...nodesOf([
        banner(
          '',
          `Copy what you need now: the token is not shown again. It works until ${dateTime(expires * 1000)}, or until you revoke it.`,
        ),
        warnings.map((warning) => banner('warn', warning)),
        addresses(stream, token),
      ]),
    );
  }
  const maker = form({ content: field('Valid for', lifetime), action, submit });
  maker.className = 'inline';
  return [note(`${who} of this stream needs a token. Make one to get the addresses.`), maker, result];
}

/**
 * @param {Right} right
 * @param {Entry} [rule]
 */
function whoMay(right, rule) {
  if (!session.node.protected) return 'anyone';
  if (!mayManage()) return 'unknown';
  if (rule) return rule[right] || 'token';
  return session.node.open ? 'anyone' : 'token';
}

/**
 * @param {string} stream
 * @param {Right} right
 * @param {Entry} [rule]
 */
function offer(stream, right, rule) {
  const { addresses, who } = RIGHTS[right];
  if (right === 'publish' && isRelay()) return note('A relay takes no publishers. Open this page on an origin.');
  switch (whoMay(right, rule)) {
    case 'anyone':
      return [note(`${who} of this stream needs no token.`), addresses(stream)];
    case 'nobody':
      return note(`The access rule ${rule?.id} lets nobody ${right} this stream.`);
    case 'token':
      return tokenForm(stream, right);
    default:
      return [note('Replace TOKEN with one that an admin has made.'), addresses(stream, 'TOKEN')];
  }
}

/** @param {string} stream */
export function connectTab(stream) {
  const content = pending();
  let shownAccess = '';

  async function refresh() {
    const rule = mayManage() ? await firstMatch('auth.rules', stream) : undefined;
    const isLocal = !session.node.protected && !session.node.open;
    // Built anew only when access changes, since that discards the tokens on screen.
    const access = [isLocal, whoMay('publish', rule), whoMay('play', rule)].join();
    if (access === shownAccess) return;
    shownAccess = access;
    content.replaceChildren(
      ...nodesOf([
        isLocal &&
          banner(
            '',
            'These addresses work only on the node’s own machine, until the cluster has an access rule or [auth] open is set.',
          ),
        h(
          'div',
          { class: 'halves' },
          card('Publish', offer(stream, 'publish', rule)),
          card('Watch', offer(stream, 'play', rule)),
        ),
      ]),
    );
  }
  return { content, refresh };
}
