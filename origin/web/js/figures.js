// A player's figures, for operators.
import { BurntInClock, percentile } from './latency.js';
import { Spark, bitrate, element, milliseconds, number, showNote, showPill, showStats } from './ui.js';

/** @import { HeadwaterPlayer } from '../sdk/headwater.js' */
/** @import { PlayerState, PlayerStats } from '../sdk/types.js' */
/** @import { Tone } from './ui.js' */

const UPDATE_MS = 500;
/** How long a failover is mentioned. */
const FAILOVER_NOTE_MS = 15_000;
const PROTOCOLS = { webrtc: 'WebRTC', http: 'HTTP', native: 'The browser’s HLS' };
/** @type {Record<PlayerState, [string, Tone]>} */
const STATES = {
  idle: ['Stopped', ''],
  paused: ['Paused', ''],
  connecting: ['Connecting', 'busy'],
  waiting: ['Waiting', 'busy'],
  playing: ['Playing', 'good'],
  away: ['Publisher away', 'busy'],
  buffering: ['Buffering', 'busy'],
  reconnecting: ['Reconnecting', 'busy'],
  ended: ['Ended', ''],
  failed: ['Failed', 'bad'],
  locked: ['Locked', ''],
};

/**
 * @param {PlayerStats} stats
 * @returns {[string, string][]}
 */
function rowsOf(stats) {
  const { lost = 0, received = 0 } = stats;
  const lossPercent = received > 0 ? (Math.max(lost, 0) * 100) / (lost + received) : null;
  const codecs = [stats.codec, stats.audioCodec].filter(Boolean).map((codec) => codec?.split('.')[0]);
  return [
    ['Resolution', stats.width ? `${stats.width} × ${stats.height}` : '–'],
    ['Bitrate', bitrate(stats.bitrate)],
    ['Frame rate', number(stats.fps, 0, ' fps')],
    ['Dropped frames', number(stats.dropped)],
    ['Startup time', milliseconds(stats.startupMs)],
    ['Target latency', stats.targetMs ? milliseconds(stats.targetMs) : 'lowest'],
    ['Buffer', milliseconds(stats.bufferMs)],
    ['Round trip', milliseconds(stats.rttMs)],
    stats.protocol === 'webrtc' ? ['Packet loss', number(lossPercent, 1, ' %')] : ['Stalls', number(stats.stalls)],
    ['Codecs', codecs.join(' + ') || '–'],
  ];
}

export class Figures {
  /** @type {BurntInClock | null} */
  burntInClock = null;
  #element;
  #title = element('h2', {}, 'Player');
  #node = element('span', { class: 'tag', title: 'The node that it plays from' });
  #pill = element('span', { class: 'pill' });
  #latency = element('div', { class: 'big' }, '–');
  #how = element('div', { class: 'how' });
  #list = element('dl', { class: 'stats' });
  #note = element('p', { class: 'note', hidden: '' });
  #spark;

  /**
   * @param {HeadwaterPlayer} player
   * @param {HTMLElement} root
   */
  constructor(player, root) {
    this.#element = player;
    const svg = document.createElementNS('http://www.w3.org/2000/svg', 'svg');
    this.#spark = new Spark(svg);
    root.append(
      element('div', { class: 'bar' }, this.#title, this.#node, this.#pill),
      element(
        'div',
        { class: 'latency' },
        element('div', {}, element('div', { class: 'label' }, 'Latency'), this.#latency),
        svg,
        this.#how,
      ),
      this.#list,
      this.#note,
    );
  }

  /** Begins to update. Called only on demand, since reading the clock from each frame takes CPU time. */
  start() {
    if (this.burntInClock) return;
    this.burntInClock = new BurntInClock(this.#element.video);
    this.#show();
    setInterval(() => this.#show(), UPDATE_MS);
  }

  #show() {
    const { player } = this.#element;
    if (!player || !this.burntInClock) return;
    const { stats, state, route, error } = player;
    if (stats.protocol) this.#title.textContent = PROTOCOLS[stats.protocol];
    this.#node.textContent = stats.node ?? '';
    this.#node.hidden = !route?.several;
    showPill(this.#pill, ...STATES[state]);
    const { visible, latest, samples } = this.burntInClock;
    const latency = state === 'playing' ? (latest ?? stats.latencyMs) : null;
    this.#latency.textContent = milliseconds(latency);
    this.#how.textContent = visible
      ? `from the burnt-in clock, p95 ${milliseconds(percentile(samples, 0.95))}`
      : 'from the frames’ timestamps';
    this.#spark.add(latency);
    showStats(this.#list, rowsOf(stats));
    if (error) {
      showNote(this.#note, error.reason);
    } else if (route?.moved && performance.now() - route.moved.at < FAILOVER_NOTE_MS) {
      const { from, inOrder } = route.moved;
      showNote(
        this.#note,
        `Switched to ${route.server.name}: ${from.name} ${inOrder ? 'is shutting down' : 'does not answer'}.`,
        'warn',
      );
    } else {
      showNote(
        this.#note,
        stats.keyframesOnly ? 'Only keyframes arrive: the link loses too many packets.' : '',
        'warn',
      );
    }
  }
}
