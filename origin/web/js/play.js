// The player page: WHEP and LL-HLS side by side.
//
// Query parameters: `whep=0|1` and `hls=0|1` (autostart, on by default), `muted=0|1`,
// `hlsjs=defaults` (no catch-up or seek to live), `log=1` (keep every latency sample), `token=…` or
// `jwt=…`, `servers=URL,URL` (nodes to play from; by default, the cluster of the page's node).
import { keepScreenOn } from './awake.js';
import { playVideo } from './autoplay.js';
import { statusPath, streamOfPage, validName } from './api.js';
import { followClock } from './clock.js';
import { HlsPlayer } from './hls.js';
import { offerQuality } from './quality.js';
import { Servers } from './servers.js';
import { Spark, bitrate, copy, find, milliseconds, number, showNote, showPill, showStats } from './ui.js';
import { WhepPlayer } from './whep.js';

/** @import { PlayerPhase, PlayerStats } from './types.js' */
/** @import { Tone } from './ui.js' */

const MEASURE_MS = 500;
/** How long a panel shows a failover notice. */
const FAILOVER_NOTE_MS = 15_000;
const KEYFRAMES_ONLY = 'Only keyframes arrive: your connection loses too many packets, '
  + 'or the publisher sends nothing else.';
/** @type {[string, Tone]} */
const KEYFRAMES_ONLY_STATUS = ['Keyframes only', 'busy'];
const stream = streamOfPage('play');
const query = new URLSearchParams(window.location.search);
const servers = new Servers();
/** @type {Record<PlayerPhase, [string, Tone]>} */
const STATUS = {
  idle: ['Stopped', ''], connecting: ['Connecting', 'busy'], waiting: ['Waiting', 'busy'],
  playing: ['Playing', 'good'], away: ['Publisher away', 'busy'], stalled: ['Buffering', 'busy'],
  retrying: ['Reconnecting', 'busy'], ended: ['Ended', ''], failed: ['Failed', 'bad'],
};

/**
 * One player with its video, stats and controls.
 * @template {WhepPlayer | HlsPlayer} P
 */
class Panel {
  /**
   * @param {string} title
   * @param {new (...args: ConstructorParameters<typeof HlsPlayer>) => P} Player
   * @param {(stats: PlayerStats, player: P) => [string, string][]} extraStats
   */
  constructor(title, Player, extraStats) {
    const { content } = find('#player', HTMLTemplateElement);
    this.root = find('.player', HTMLElement, /** @type {DocumentFragment} */ (content.cloneNode(true)));
    /** Why the video needs a click to play; empty if it does not. */
    this.pausedReason = '';
    this.title = title;
    this.extraStats = extraStats;
    this.video = find('video', HTMLVideoElement, this.root);
    this.spark = new Spark(find('.spark', SVGElement, this.root));
    this.find('h2').textContent = title;
    this.root.setAttribute('aria-label', `${title} player`);
    this.video.setAttribute('aria-label', `${title} video`);
    this.player = new Player(stream, this.video, () => this.show(), servers);
    this.video.muted = query.get('muted') !== '0';
    this.find('.toggle').addEventListener('click', () => this.toggle());
    this.find('.mute').addEventListener('click', () => this.setMuted());
    this.find('.full').addEventListener('click', () => this.toggleFullscreen());
    this.video.addEventListener('volumechange', () => this.show());
    /** @param {string} reason */
    const showPaused = (reason) => () => {
      this.pausedReason = reason;
      this.show();
    };
    this.video.addEventListener('refused', showPaused('This browser blocks autoplay.'));
    for (const name of ['playing', 'emptied']) this.video.addEventListener(name, showPaused(''));
    // Media keys pause the video, and so may leaving picture-in-picture or full screen.
    this.video.addEventListener('pause', () => { if (!this.video.ended) showPaused('Paused')(); });
    this.video.addEventListener('webkitendfullscreen', () => { if (this.player.running) playVideo(this.video); });
    this.find('.resume').addEventListener('click', () => playVideo(this.video));
    find('#players').append(this.root);
    this.show();
  }

  /** @param {string} selector */
  find(selector) {
    return find(selector, HTMLElement, this.root);
  }

  get still() {
    return this.player instanceof WhepPlayer && this.player.still;
  }

  toggle() {
    if (this.player.running) {
      this.player.stop();
      this.spark.clear();
      this.player.measure().then(() => this.showStats());
    } else {
      this.player.start();
    }
    this.show();
  }

  setMuted(muted = !this.video.muted) {
    this.video.muted = muted;
  }

  toggleFullscreen() {
    if (document.fullscreenElement) document.exitFullscreen();
    else if (this.find('.stage').requestFullscreen) this.find('.stage').requestFullscreen();
    else this.video.webkitEnterFullscreen?.();
  }

  show() {
    // A player may call back from its constructor.
    if (!this.player) return;
    const { running, route } = this.player;
    let { phase, message } = this.player;
    // To a player, an outage of all nodes looks like an absent publisher or a slow link.
    if (route.allDown && ['away', 'stalled'].includes(phase)) [phase, message] = ['retrying', 'No node is reachable'];
    if (this.pausedReason && running) message = this.pausedReason;
    this.find('.resume').hidden = !this.pausedReason || !running;
    const [text, tone] = phase === 'playing' && this.still ? KEYFRAMES_ONLY_STATUS : STATUS[phase];
    showPill(this.find('.pill'), text, tone);
    const overlay = this.find('.over');
    overlay.hidden = phase === 'playing' && !message;
    overlay.classList.toggle('late', this.player instanceof WhepPlayer && this.player.frozen);
    const caption = message || (phase === 'idle' ? `${this.title} is stopped` : `${text} …`);
    const paragraph = this.find('.over p');
    if (paragraph.textContent !== caption) paragraph.textContent = caption;
    this.showNode();
    this.showNote();
    const toggle = this.find('.toggle');
    toggle.textContent = running ? `Stop ${this.title}` : `Start ${this.title}`;
    toggle.classList.toggle('main', !running);
    const mute = this.find('.mute');
    mute.textContent = this.video.muted ? 'Audio off' : 'Audio on';
    mute.classList.toggle('on', !this.video.muted);
  }

  /** Shows the current node, if there are several. */
  showNode() {
    const { server, several } = this.player.route;
    const tag = this.find('.node');
    tag.hidden = !several || !this.player.running;
    if (tag.textContent !== server.name) tag.textContent = server.name;
    tag.title = `Playing from ${server.url}`;
  }

  /** Shows an error, a failover or a warning. */
  showNote() {
    const { phase, message, running, route } = this.player;
    const { server, moved, allDown } = route;
    const note = this.find('.body > .note');
    if (phase === 'failed') showNote(note, message);
    else if (running && allDown) showNote(note, 'No node is reachable. Retrying …', 'warn');
    else if (running && moved && performance.now() - moved.at < FAILOVER_NOTE_MS) {
      const reason = moved.inOrder ? 'is shutting down' : 'does not answer';
      showNote(note, `Switched to ${server.name}: ${moved.from.name} ${reason}.`, moved.inOrder ? '' : 'warn');
    } else if (running && this.still) showNote(note, KEYFRAMES_ONLY, 'warn');
    else showNote(note, '');
  }

  async measure() {
    await this.player.measure();
    this.showStats();
    if (this.player.running && this.player.startupMs !== null) this.spark.add(this.player.stats.latencyMs);
  }

  showStats() {
    const { stats, startupMs, running } = this.player;
    this.showNode();
    this.showNote();
    this.find('[data-stat="latency"]').textContent = milliseconds(stats.latencyMs);
    const p95 = Number.isFinite(stats.p95Ms) ? `, p95 ${milliseconds(stats.p95Ms)}` : '';
    this.find('.how').textContent = stats.latencyFrom ? `${stats.latencyFrom}${p95}` : '';
    showStats(this.find('.stats'), [
      ['Resolution', stats.width ? `${stats.width} × ${stats.height}` : '–'],
      ['Bitrate', bitrate(stats.bitrate)],
      ['Frame rate', number(stats.fps, 0, ' fps')],
      ['Dropped frames', number(stats.dropped)],
      ['Startup time', milliseconds(running ? startupMs : null)],
      ...this.extraStats(stats, this.player),
    ]);
  }
}

/** @param {PlayerStats} stats */
const loss = ({ lost = 0, received = 0 }) => (
  received > 0 ? number((Math.max(lost, 0) * 100) / (lost + received), 1, ' %') : '–');
/** @param {PlayerStats} stats */
const codecs = ({ codec, audioCodec }) => [codec, audioCodec].filter(Boolean).join(' + ') || '–';

function main() {
  document.title = `${stream} · Headwater`;
  find('#stream').textContent = stream;
  find('#publish', HTMLAnchorElement).href = `/publish/${stream}`;
  if (!validName(stream)) {
    showNote(find('#players ~ .note'), 'That is not a valid stream name.');
    return;
  }
  const whep = new Panel('WebRTC', WhepPlayer, (stats) => [
    ['Packet loss', loss(stats)],
    ['Round trip', milliseconds(stats.rttMs)],
    ['Jitter buffer', milliseconds(stats.bufferMs)],
    ['Codecs', codecs(stats)],
  ]);
  const hls = new Panel('LL-HLS', HlsPlayer, (stats, player) => [
    ['Stalls', player.running ? String(player.stalls) : '–'],
    ['Buffer', milliseconds(stats.bufferMs)],
    ['Target latency', milliseconds(stats.targetMs)],
    ['Codecs', codecs(stats)],
  ]);
  const panels = { whep, hls };
  offerQuality(whep);
  // For tests and for debugging in the console.
  window.headwater = {
    page: 'play', stream, panels, servers, whep: whep.player, hls: hls.player,
  };
  servers.follow(statusPath('play', stream));
  followClock(servers.list[0].url);
  const measure = async () => {
    await Promise.all(Object.values(panels).map((panel) => panel.measure().catch(console.error)));
    keepScreenOn(!document.hidden && Object.values(panels).some(({ player, video }) => (
      player.running && !video.paused && player.phase === 'playing')));
    setTimeout(measure, MEASURE_MS);
  };
  measure();
  for (const [name, panel] of Object.entries(panels)) if (query.get(name) !== '0') panel.toggle();

  const share = find('#share');
  share.addEventListener('click', () => {
    const given = query.get('servers');
    const search = given ? `?${new URLSearchParams({ servers: given })}` : '';
    copy(`${window.location.origin}/play/${stream}${search}`, share);
  });
  document.addEventListener('keydown', (event) => {
    if (event.repeat || event.ctrlKey || event.metaKey || event.altKey) return;
    if (event.target instanceof Element && event.target.matches('input, select')) return;
    const inFocus = Object.values(panels).find(({ root }) => root.contains(document.activeElement));
    /** @type {Partial<Record<string, () => void>>} */
    const actions = {
      w: () => whep.toggle(),
      l: () => hls.toggle(),
      m: () => {
        const muted = !Object.values(panels).every(({ video }) => video.muted);
        for (const panel of Object.values(panels)) panel.setMuted(muted);
      },
      f: () => (inFocus ?? whep).toggleFullscreen(),
    };
    const action = actions[event.key.toLowerCase()];
    if (action) {
      event.preventDefault();
      action();
    }
  });
  /** @type {(typeof whep | typeof hls)[]} */
  let suspended = [];
  window.addEventListener('pagehide', () => {
    suspended = Object.values(panels).filter(({ player }) => player.running);
    for (const { player } of suspended) player.stop();
  });
  // Resume when the page is restored from the back/forward cache.
  window.addEventListener('pageshow', ({ persisted }) => {
    if (persisted) for (const { player } of suspended) player.start();
  });
}

main();
