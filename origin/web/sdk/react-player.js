// `<headwater-player>` as a React component.
'use client';
import './element.js';
import { componentOf } from './react-element.js';

/** @import { HeadwaterPlayer as PlayerElement } from './element.js' */
/** @import { PlayerEvents, TokenSource } from './types.js' */

/** @type {Record<keyof PlayerEvents, string>} */
const HANDLERS = {
  state: 'onState',
  latency: 'onLatency',
  quality: 'onQuality',
  time: 'onTime',
  language: 'onLanguage',
  error: 'onError',
  ad: 'onAd',
  report: 'onReport',
  data: 'onData',
  captions: 'onCaptions',
  angle: 'onAngle',
  replay: 'onReplay',
  'replay-data': 'onReplayData',
};

/**
 * The element replaces its player in a microtask. Until then the previous stream's player is hidden from it, since
 * that would send the new stream's token, and be refused.
 * @param {PlayerElement} element
 * @param {TokenSource} token
 * @param {boolean} isSrcNew
 */
function setToken(element, token, isSrcNew) {
  const { player } = element;
  if (isSrcNew) element.player = null;
  element.token = token;
  element.player = player;
}

export const HeadwaterPlayer = componentOf({
  name: 'HeadwaterPlayer',
  tag: 'headwater-player',
  attributes: {
    src: 'src',
    autoplay: 'autoplay',
    protocol: 'protocol',
    'target-latency': 'targetLatency',
    quality: 'quality',
    language: 'language',
    captions: 'captions',
    angle: 'angle',
    dvr: 'dvr',
    poster: 'poster',
    preload: 'preload',
    'media-title': 'mediaTitle',
    'media-session': 'mediaSession',
    servers: 'servers',
    cmcd: 'cmcd',
  },
  properties: ['muted', 'drm', 'texts'],
  handlers: HANDLERS,
  setToken,
});
