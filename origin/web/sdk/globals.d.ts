// What some browsers have beyond TypeScript's own declarations. The package does not ship this file.

declare var ManagedMediaSource: typeof MediaSource | undefined;

interface HTMLVideoElement {
  getStartDate?(): Date;
  webkitEnterFullscreen?(): void;
  webkitSupportsFullscreen?: boolean;
}

interface Navigator {
  connection?: EventTarget;
  standalone?: boolean;
}
