// The types of `@headwater/player/react`: the components, and the elements in the JSX of React 19.
import type { DetailedHTMLProps, ForwardRefExoticComponent, HTMLAttributes, RefAttributes } from 'react';
import type {
  HeadwaterPlayer as HeadwaterPlayerElement,
  HeadwaterPublisher as HeadwaterPublisherElement,
  PlayerEvents,
  PublisherEvents,
} from './headwater.js';

export type * from './headwater.js';
export type { HeadwaterPlayerElement, HeadwaterPublisherElement };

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

type CamelCase<Name> = Name extends `${infer First}-${infer Rest}` ? `${First}${Capitalize<CamelCase<Rest>>}` : Name;

/** A component passes the event `replay-data` to `onReplayData`. */
type ComponentHandlers<Events> = {
  [Type in keyof Events & string as CamelCase<`on-${Type}`>]?: (event: CustomEvent<Events[Type]>) => void;
};

type ComponentProps<Element, Events, Settings> = Omit<HTMLAttributes<Element>, keyof ComponentHandlers<Events>> &
  ComponentHandlers<Events> & { [Name in keyof Settings as CamelCase<Name>]?: Settings[Name] | null | undefined };

export type HeadwaterPlayerProps = ComponentProps<
  HeadwaterPlayerElement,
  PlayerEvents,
  Pick<HeadwaterPlayerElement, PlayerSettable> & PlayerAttributes
>;

export type HeadwaterPublisherProps = ComponentProps<
  HeadwaterPublisherElement,
  PublisherEvents,
  Pick<HeadwaterPublisherElement, PublisherSettable> & PublisherAttributes
>;

/** Renders `<headwater-player>`, which `ref` gives. */
export const HeadwaterPlayer: ForwardRefExoticComponent<HeadwaterPlayerProps & RefAttributes<HeadwaterPlayerElement>>;

/** Renders `<headwater-publisher>`, which `ref` gives. */
export const HeadwaterPublisher: ForwardRefExoticComponent<
  HeadwaterPublisherProps & RefAttributes<HeadwaterPublisherElement>
>;

declare module 'react' {
  namespace JSX {
    interface IntrinsicElements {
      'headwater-player': Props<HeadwaterPlayerElement, PlayerEvents, PlayerSettable> & PlayerAttributes;
      'headwater-publisher': Props<HeadwaterPublisherElement, PublisherEvents, PublisherSettable> & PublisherAttributes;
    }
  }
}
