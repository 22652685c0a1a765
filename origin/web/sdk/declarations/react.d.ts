// The elements in React's JSX, from version 19 on: `import '@headwater/player/react'`.
import type { DetailedHTMLProps, HTMLAttributes } from 'react';
import type { HeadwaterPlayer, HeadwaterPublisher, PlayerEvents, PublisherEvents } from './headwater.js';

/** React passes `onstate` to the event `state`. */
type Handlers<Events> = { [Type in keyof Events & string as `on${Type}`]?: (event: CustomEvent<Events[Type]>) => void };

type Props<Element, Events, Settable extends keyof Element> = DetailedHTMLProps<HTMLAttributes<Element>, Element> &
  Handlers<Events> &
  Partial<Pick<Element, Settable>>;

interface PlayerAttributes {
  autoplay?: boolean;
  cmcd?: boolean;
  protocol?: 'auto' | 'webrtc' | 'http';
  'target-latency'?: string;
  servers?: string;
  dvr?: string;
  preload?: 'none';
  'media-title'?: string;
  'media-session'?: 'none';
}

interface PublisherAttributes {
  audio?: 'speech' | 'music';
  codec?: string;
  resolution?: `${number}x${number}` | `${number}p`;
  fps?: number;
  bitrate?: number;
  layers?: 1 | 2 | 3;
  camera?: string;
  microphone?: string;
  servers?: string;
  controls?: 'none';
}

type PlayerSettable =
  'src' | 'token' | 'muted' | 'quality' | 'language' | 'captions' | 'angle' | 'poster' | 'controls' | 'drm' | 'texts';
type PublisherSettable = 'src' | 'token' | 'stream' | 'audioMuted' | 'videoMuted' | 'texts';

declare module 'react' {
  namespace JSX {
    interface IntrinsicElements {
      'headwater-player': Props<HeadwaterPlayer, PlayerEvents, PlayerSettable> & PlayerAttributes;
      'headwater-publisher': Props<HeadwaterPublisher, PublisherEvents, PublisherSettable> & PublisherAttributes;
    }
  }
}
