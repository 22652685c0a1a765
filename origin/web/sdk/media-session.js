// Puts a player on the lock screen and on the media keys, unless the page has put something there itself.

/** @import { Player } from './player.js' */

/** @type {MediaSessionAction[]} */
const ACTIONS = ['play', 'pause', 'seekbackward', 'seekforward', 'seekto'];
const SKIP_SECONDS = 10;

/** @type {{player: Player, metadata: MediaMetadata, seeks?: boolean} | null} */
let holder = null;

/**
 * @param {Player | null} player
 * @param {(seconds: number) => void} [skip]
 */
function setHandlers(player, skip) {
  /** @type {Partial<Record<MediaSessionAction, MediaSessionActionHandler>>} */
  const handlers = {};
  if (player) {
    handlers.play = () => player.play();
    handlers.pause = () => player.pause();
  }
  if (player?.seekable && skip) {
    handlers.seekbackward = ({ seekOffset }) => skip(-(seekOffset ?? SKIP_SECONDS));
    handlers.seekforward = ({ seekOffset }) => skip(seekOffset ?? SKIP_SECONDS);
    handlers.seekto = ({ seekTime = 0 }) => player.seek((player.seekable?.start ?? 0) + seekTime * 1000);
  }
  for (const action of ACTIONS) navigator.mediaSession.setActionHandler(action, handlers[action] ?? null);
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
