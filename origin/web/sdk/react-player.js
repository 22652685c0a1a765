// `<headwater-player>` as a React component.
'use client';
import './element.js';
import { componentOf } from './react-element.js';

/** @import { PlayerEvents } from './types.js' */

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
});
