// Puts a player on the lock screen and on the media keys, unless the page has put something there itself.

/** @import { Player } from './player.js' */

/** @type {{player: Player, metadata: MediaMetadata, seeks?: boolean} | null} */
let holder = null;

/**
 * @param {Player | null} player
 * @param {(seconds: number) => void} [skip]
 */
function setHandlers(player, skip) {
  const seeks = player?.seekable && skip;
  /** @type {Partial<Record<MediaSessionAction, MediaSessionActionHandler | null>>} */
  const handlers = {
    play: player && (() => player.play()),
    pause: player && (() => player.pause()),
    seekbackward: seeks && (({ seekOffset }) => skip(-(seekOffset ?? 10))),
    seekforward: seeks && (({ seekOffset }) => skip(seekOffset ?? 10)),
    seekto: seeks && (({ seekTime = 0 }) => player.seek((player.seekable?.start ?? 0) + seekTime * 1000)),
  };
  for (const [action, handler] of Object.entries(handlers))
    navigator.mediaSession.setActionHandler(/** @type {MediaSessionAction} */ (action), handler || null);
}

/**
 * Of several players, one that is heard has the session.
 * @param {Player} player
 * @param {{title: string, poster: string, skip: (seconds: number) => void}} about
 */
export function showInMediaSession(player, { title, poster, skip }) {
  const session = navigator.mediaSession;
  if (!session || (session.metadata && session.metadata !== holder?.metadata)) return;
  const mayTake = !holder || (!player.video.muted && (holder.player.video.muted || holder.player.state !== 'playing'));
  if (holder?.player !== player && !(player.state === 'playing' && mayTake)) return;
  if (holder?.player !== player || holder.metadata.title !== title) {
    holder = { player, metadata: new MediaMetadata({ title, artwork: poster ? [{ src: poster }] : [] }) };
    session.metadata = holder.metadata;
  }
  if (holder.seeks !== Boolean(player.seekable)) setHandlers(player, skip);
  holder.seeks = Boolean(player.seekable);
  session.playbackState = ['paused', 'ended', 'failed'].includes(player.state) ? 'paused' : 'playing';
  const { seekable: range, position, live } = player;
  const duration = range ? (range.end - range.start) / 1000 : 0;
  const elapsed = live || !range ? duration : ((position ?? range.start) - range.start) / 1000;
  session.setPositionState?.(
    duration > 0 ? { duration, position: Math.max(0, Math.min(elapsed, duration)) } : undefined,
  );
}

/** @param {Player} player */
export function leaveMediaSession(player) {
  if (holder?.player !== player) return;
  const session = navigator.mediaSession;
  if (session.metadata === holder.metadata) {
    Object.assign(session, { metadata: null, playbackState: 'none' });
    session.setPositionState?.();
    setHandlers(null);
  }
  holder = null;
}
