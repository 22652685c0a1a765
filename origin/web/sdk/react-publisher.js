// `<headwater-publisher>` as a React component.
'use client';
import './publisher-element.js';
import { componentOf } from './react-element.js';

/** @import { PublisherEvents } from './publisher-types.js' */

/** @type {Record<keyof PublisherEvents, string>} */
const HANDLERS = { state: 'onState', quality: 'onQuality', error: 'onError', media: 'onMedia' };

export const HeadwaterPublisher = componentOf({
  name: 'HeadwaterPublisher',
  tag: 'headwater-publisher',
  attributes: {
    src: 'src',
    audio: 'audio',
    codec: 'codec',
    resolution: 'resolution',
    fps: 'fps',
    bitrate: 'bitrate',
    layers: 'layers',
    camera: 'camera',
    microphone: 'microphone',
    servers: 'servers',
  },
  properties: ['stream', 'audioMuted', 'videoMuted', 'texts'],
  handlers: HANDLERS,
});
