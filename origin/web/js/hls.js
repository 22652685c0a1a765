// LL-HLS player: uses hls.js if the browser has Media Source Extensions, native HLS otherwise.
// Failover between nodes is in `loader.js`.
import { playVideo } from './autoplay.js';
import { DENIED, NodeError, adviceFor, firstOf, hasStatus, json, messageOf, statusPath, withToken } from './api.js';
import { nodeTime } from './clock.js';
import { BurntInClock, percentile } from './latency.js';
import { following } from './loader.js';
import { Route, pause } from './servers.js';
import { retryDelay } from './webrtc.js';

/** @import Hls from 'hls.js' */
/** @import { Servers } from './servers.js' */
/** @import { Latency, PageStatus, PlayerPhase, PlayerStats } from './types.js' */

const NO_LIBRARY = 'This browser needs hls.js, which this build lacks: install Node.js, run '
  + '“npm ci” in origin/web, and rebuild.';
const ENDED_POLL_MS = 2000;
/** The start of the URIs in a protected stream's multivariant playlist: the viewer's pass. */
const PASS = /^-\/~[^/\s]+\//m;
/** A refused pass is renewed once; a second refusal within this time is final. */
const RENEWAL_MS = 60_000;
/** hls.js 1.7 may append to a buffer that is still updating. A slow machine needs many retries. */
const APPEND_TRIES = 20;
/** When a failed rendition is tried again: its publisher may only have paused it. */
const RENDITION_RETRY_MS = 30_000;
/** Poll interval for tracks that start late: hls.js loads the multivariant playlist only once. */
const TRACK_POLL_MS = 10_000;
const TRACK_POLL_MAX_MS = 300_000;
/** Track kinds in a multivariant playlist, and the message shown when one starts late. */
const TRACK_KINDS = [
  { pattern: /mp4a|opus/i, notice: 'Audio has started' },
  { pattern: /RESOLUTION=/, notice: 'Video has started' },
];

/** @param {string} playlist */
function kindsIn(playlist) {
  return TRACK_KINDS.filter(({ pattern }) => pattern.test(playlist));
}

/**
 * Catch-up at an inaudible rate. hls.js starts behind its target latency by its startup time and
 * stays there; its own catch-up needs a second of buffer, which low latency never has.
 */
const CATCH_UP = { rate: 1.05, fromMs: 150, untilMs: 40, bufferMinMs: 300 };
/** A shorter distance is not worth a seek. */
const SEEK_MARGIN_S = 0.1;
/** Further behind the target than this, as after a pause, the player seeks to the live edge. */
const JUMP_FROM_MS = 3000;

/** @type {Promise<typeof Hls | null> | null} */
let loading = null;

/** Loads hls.js once; null if the build does not include it. */
function loadLibrary() {
  loading ??= new Promise((resolve) => {
    const script = document.createElement('script');
    script.src = '/assets/vendor/hls.js';
    script.onload = () => resolve(window.Hls ?? null);
    script.onerror = () => {
      // Retry on the next start: the network may have been down.
      loading = null;
      script.remove();
      resolve(null);
    };
    document.head.append(script);
  });
  return loading;
}

export class HlsPlayer {
  /** @type {PlayerPhase} */
  phase = 'idle';
  message = '';
  /** @type {PlayerStats} */
  stats = {};
  /** @type {number | null} */
  startupMs = null;
  reconnects = 0;
  stalls = 0;
  #folder;
  #path;
  #statusPath;
  #video;
  #onChange;
  /** @type {AbortController | null} */
  #run = null;
  /** @type {Hls | null} */
  #hls = null;
  #bytes = 0;
  /** @type {{at: number, bytes: number, frames: number} | null} */
  #previous = null;
  #startedAt = 0;
  #reachedLiveEdge = false;
  #trackPollMs = TRACK_POLL_MS;
  #useDefaults = new URLSearchParams(window.location.search).get('hlsjs') === 'defaults';

  /**
   * @param {string} stream
   * @param {HTMLVideoElement} video
   * @param {() => void} onChange
   * @param {Servers} servers
   */
  constructor(stream, video, onChange, servers) {
    this.#folder = `/hls/${stream}/`;
    this.#path = `${this.#folder}index.m3u8`;
    this.#statusPath = statusPath('play', stream);
    this.#video = video;
    this.#onChange = onChange;
    this.route = new Route(servers, onChange);
    this.burntInClock = new BurntInClock(video, () => this.#onFrame());
    video.addEventListener('playing', () => { if (this.#run) this.#setPhase('playing', ''); });
    video.addEventListener('waiting', () => {
      if (this.#run && this.phase === 'playing' && !video.seeking) {
        this.stalls += 1;
        this.#setPhase('stalled', 'Waiting for data');
      }
    });
  }

  get running() {
    return this.#run !== null;
  }

  /** The hls.js instance, if one is running. */
  get library() {
    return this.#hls;
  }

  async start() {
    if (this.#run) return;
    const run = new AbortController();
    this.#run = run;
    this.#trackPollMs = TRACK_POLL_MS;
    const Library = await loadLibrary();
    if (run.signal.aborted) return;
    const useLibrary = Library?.isSupported();
    if (!useLibrary && !this.#video.canPlayType('application/vnd.apple.mpegurl')) {
      this.#run = null;
      this.#setPhase('failed', Library ? 'This browser cannot play HLS.' : NO_LIBRARY);
      return;
    }
    let tries = 0;
    let played = false;
    let renewedAt = -Infinity;
    this.route.start();
    this.#setPhase('connecting', '');
    while (!run.signal.aborted) {
      try {
        this.#startedAt = performance.now();
        const multivariant = await this.route.request(this.#path, { signal: run.signal });
        const playlist = await multivariant.text();
        if (this.phase === 'waiting') this.#setPhase('connecting', '');
        this.startupMs = null;
        this.burntInClock.clear();
        if (played) this.reconnects += 1;
        const end = Library && useLibrary
          ? this.#playWithLibrary(Library, run.signal) : this.#playNatively(run.signal);
        const attempt = new AbortController();
        const until = firstOf([run.signal, attempt.signal]);
        const newTrack = kindsIn(playlist).length < TRACK_KINDS.length ? [this.#waitForNewTrack(playlist, until)] : [];
        const reason = await Promise.race([end, ...newTrack]).finally(() => attempt.abort());
        played = this.startupMs !== null;
        if (run.signal.aborted) break;
        if (reason instanceof NodeError) {
          if (performance.now() - renewedAt < RENEWAL_MS) throw reason;
          // The multivariant playlist gives a new pass, or says what is wrong with the token.
          renewedAt = performance.now();
          this.#setPhase('retrying', 'Reconnecting');
        } else if (reason === 'ended') {
          this.#setPhase('ended', 'The stream has ended');
          await this.#waitUntilLive(run.signal);
        } else {
          this.#setPhase('retrying', reason);
          await pause(retryDelay(tries, null), run.signal);
          tries = this.startupMs === null ? tries + 1 : 0;
        }
      } catch (error) {
        if (run.signal.aborted) break;
        if (hasStatus(error, ...DENIED)) {
          this.stop();
          this.#setPhase('failed', adviceFor(error));
          return;
        }
        const waiting = error instanceof NodeError
          && error.status === 404 && error.slug !== 'codec-not-in-hls';
        this.#setPhase(waiting ? 'waiting' : 'retrying',
          waiting ? 'Waiting for the stream to start' : messageOf(error));
        await pause(retryDelay(waiting ? 1 : tries, error), run.signal);
        tries += 1;
      } finally {
        // After an abort, `stop()` has cleaned up and a new run may have started.
        if (!run.signal.aborted) this.#close();
      }
    }
  }

  stop() {
    this.#run?.abort();
    this.#run = null;
    this.route.stop();
    this.#close();
    this.#video.removeAttribute('src');
    this.#video.load();
    this.#setPhase('idle', '');
  }

  /**
   * Plays with hls.js until the stream ends or fails unrecoverably.
   * @param {typeof Hls} Library
   * @param {AbortSignal} signal
   * @returns {Promise<string | NodeError>} the reason, or the node's refusal
   */
  #playWithLibrary(Library, signal) {
    return new Promise((resolve) => {
      signal.addEventListener('abort', () => resolve('stopped'), { once: true });
      const hls = new Library({
        loader: following(Library.DefaultConfig.loader, this.route, resolve),
        appendErrorMaxRetry: APPEND_TRIES,
        errorPenaltyExpireMs: RENDITION_RETRY_MS,
      });
      this.#hls = hls;
      this.#bytes = 0;
      this.#previous = null;
      this.#reachedLiveEdge = false;
      hls.on(Library.Events.FRAG_BUFFERED, (_, { stats }) => {
        this.#bytes += stats?.loaded ?? 0;
        if (!this.#useDefaults) this.#seekToLiveEdge(hls);
      });
      // hls.js 1.7 stops loading audio for good if a part arrives between this event and its audio timer's next tick.
      hls.on(Library.Events.INIT_PTS_FOUND, () => Reflect.get(hls, 'audioStreamController')?.tick());
      hls.on(Library.Events.ERROR, (_, { fatal, details, response }) => {
        if (details === Library.ErrorDetails.AUDIO_TRACK_LOAD_ERROR && response?.code === 404) {
          // hls.js would retry forever, and video stalls without its audio track.
          resolve('The audio track has changed');
          return;
        }
        if (!fatal) return;
        if (details === Library.ErrorDetails.MANIFEST_INCOMPATIBLE_CODECS_ERROR) {
          resolve('This browser cannot play any of the stream’s codecs over LL-HLS.');
          return;
        }
        resolve(response?.code ? `LL-HLS stopped: ${details} (${response.code})` : `LL-HLS stopped: ${details}`);
      });
      this.#video.addEventListener('ended', () => resolve('ended'), { once: true, signal });
      hls.on(Library.Events.MANIFEST_PARSED, () => playVideo(this.#video));
      // hls.js may reattach by itself to recover, which pauses the video.
      hls.on(Library.Events.MEDIA_ATTACHED, () => { if (this.startupMs !== null) playVideo(this.#video); });
      hls.loadSource(this.route.canonicalUrl(this.#path));
      hls.attachMedia(this.#video);
    });
  }

  /**
   * Plays with native HLS. It takes a single URL, so a failover needs a restart.
   * @param {AbortSignal} signal
   * @returns {Promise<string>} the reason why playback ended
   */
  #playNatively(signal) {
    return new Promise((resolve) => {
      const options = { once: true, signal };
      signal.addEventListener('abort', () => resolve('stopped'), { once: true });
      this.#video.addEventListener('ended', () => resolve('ended'), options);
      this.#video.addEventListener('error', () => resolve('Native HLS playback failed'), options);
      this.#video.src = this.route.url(this.#path);
      playVideo(this.#video);
    });
  }

  /**
   * Resolves with a message when the stream gains a kind of track that it lacked.
   * @param {string} playlist the multivariant playlist in use
   * @param {AbortSignal} signal
   */
  async #waitForNewTrack(playlist, signal) {
    const kinds = kindsIn(playlist);
    for (;;) {
      await pause(this.#trackPollMs, signal);
      if (signal.aborted) return 'stopped';
      try {
        const now = await this.#reload(playlist, signal);
        const added = kindsIn(await now.text()).find((kind) => !kinds.includes(kind));
        if (added) {
          // Back off, so that a flapping track does not keep restarting playback.
          this.#trackPollMs = Math.min(this.#trackPollMs * 2, TRACK_POLL_MAX_MS);
          return added.notice;
        }
      } catch {
        // The player reports stream errors itself.
      }
    }
  }

  /**
   * Requests the multivariant playlist again, below its pass if possible: a new pass would count
   * towards the token's `max_sessions` and displace the one in use.
   * @param {string} playlist
   * @param {AbortSignal} signal
   */
  async #reload(playlist, signal) {
    const [pass] = playlist.match(PASS) ?? [];
    try {
      if (pass) return await this.route.request(`${this.#folder}${pass}index.m3u8`, { signal, anonymous: true });
    } catch (error) {
      if (!hasStatus(error, 404)) throw error;
    }
    return this.route.request(this.#path, { signal, cache: 'no-store' });
  }

  /** @param {AbortSignal} signal */
  async #waitUntilLive(signal) {
    while (!signal.aborted) {
      await pause(ENDED_POLL_MS, signal);
      try {
        if (await this.#isStreamLive(signal)) return;
      } catch (error) {
        if (hasStatus(error, ...DENIED)) throw error;
        // Not live yet, or unreachable: poll again.
      }
    }
  }

  /**
   * Asks the page's node. If that fails or lacks the stream, checks the playlists of the
   * current node: requesting them makes it pull the stream from its owner.
   * @param {AbortSignal} signal
   */
  async #isStreamLive(signal) {
    const status = /** @type {PageStatus | null} */ (await json(withToken(this.#statusPath)).catch(() => null));
    if (status?.state) return status.state === 'live';
    const multivariant = await this.route.request(this.#path, { signal, cache: 'no-store' });
    const [name] = (await multivariant.text()).match(/^[^#\s].*$/m) ?? [];
    if (!name) return false;
    const media = await this.route.request(this.#folder + name, { signal, cache: 'no-store', anonymous: true });
    return !(await media.text()).includes('#EXT-X-ENDLIST');
  }

  #onFrame() {
    if (!this.#run) return;
    if (this.startupMs === null) this.startupMs = performance.now() - this.#startedAt;
    if (['connecting', 'waiting', 'retrying'].includes(this.phase)) this.#setPhase('playing', '');
  }

  #close() {
    this.#hls?.destroy();
    this.#hls = null;
  }

  /**
   * @param {PlayerPhase} phase
   * @param {string} message
   */
  #setPhase(phase, message) {
    this.phase = phase;
    this.message = message;
    this.#onChange();
  }

  /** Updates `stats`; call about once a second. */
  async measure() {
    const video = this.#video;
    if (!this.#run || this.startupMs === null) {
      this.stats = {};
      return;
    }
    const hls = this.#hls;
    if (hls && !this.#useDefaults) this.#catchUp(hls);
    const quality = video.getVideoPlaybackQuality();
    const now = { at: performance.now(), bytes: this.#bytes, frames: quality.totalVideoFrames };
    const previous = this.#previous ?? now;
    this.#previous = now;
    const seconds = (now.at - previous.at) / 1000;
    const level = hls?.levels?.[Math.max(hls.currentLevel, 0)];
    const targetLatency = hls?.targetLatency ?? NaN;
    this.stats = {
      bitrate: hls && seconds > 0 ? ((now.bytes - previous.bytes) * 8) / seconds : null,
      fps: seconds > 0 ? (now.frames - previous.frames) / seconds : null,
      width: video.videoWidth || null,
      height: video.videoHeight || null,
      codec: level?.videoCodec ?? null,
      audioCodec: level?.audioCodec ?? hls?.audioTracks?.[hls.audioTrack]?.audioCodec ?? null,
      frames: now.frames,
      dropped: quality.droppedVideoFrames,
      bufferMs: this.#bufferedMs(),
      playerLatencyMs: hls ? hls.latency * 1000 : null,
      targetMs: Number.isFinite(targetLatency) ? targetLatency * 1000 : null,
      rate: video.playbackRate,
      ...this.#latency(hls),
    };
  }

  /** Media buffered ahead of the playhead. */
  #bufferedMs() {
    const { buffered, currentTime } = this.#video;
    return buffered.length > 0 ? Math.max(buffered.end(buffered.length - 1) - currentTime, 0) * 1000 : null;
  }

  /**
   * Recovers the startup time: seeks once, as soon as the live position is buffered.
   * @param {Hls} hls
   */
  #seekToLiveEdge(hls) {
    const video = this.#video;
    if (this.#reachedLiveEdge || video.readyState < video.HAVE_CURRENT_DATA) return;
    const { buffered, currentTime } = video;
    const live = hls.liveSyncPosition ?? 0;
    const isLoaded = buffered.length > 0 && buffered.end(buffered.length - 1) > live + SEEK_MARGIN_S;
    if (!isLoaded) return;
    this.#reachedLiveEdge = true;
    if (live > currentTime + SEEK_MARGIN_S && !video.paused) video.currentTime = live;
  }

  /**
   * Plays slightly faster while latency is above the target and enough is buffered.
   * @param {Hls} hls
   */
  #catchUp(hls) {
    const excessMs = (hls.latency - (hls.targetLatency ?? 0)) * 1000;
    const live = hls.liveSyncPosition ?? 0;
    if (excessMs > JUMP_FROM_MS && live > this.#video.currentTime && !this.#video.paused && !this.#video.seeking) {
      this.#video.currentTime = live;
      return;
    }
    const thresholdMs = this.#video.playbackRate > 1 ? CATCH_UP.untilMs : CATCH_UP.fromMs;
    const faster = excessMs > thresholdMs && (this.#bufferedMs() ?? 0) > CATCH_UP.bufferMinMs;
    this.#video.playbackRate = faster ? CATCH_UP.rate : 1;
  }

  /**
   * The best available latency estimate.
   * @param {Hls | null} hls
   * @returns {Latency}
   */
  #latency(hls) {
    if (this.burntInClock.visible) {
      return { latencyMs: this.burntInClock.latest, latencyFrom: 'from the burnt-in clock',
        p95Ms: percentile(this.burntInClock.samples, 0.95) };
    }
    const date = hls?.playingDate ?? startDate(this.#video);
    if (date) return { latencyMs: nodeTime() - date.getTime(), latencyFrom: 'from PROGRAM-DATE-TIME' };
    if (hls) return { latencyMs: hls.latency * 1000, latencyFrom: 'behind the live edge' };
    return { latencyMs: null, latencyFrom: '' };
  }
}

/**
 * The wall-clock time of the playhead in native HLS.
 * @param {HTMLVideoElement} video
 */
function startDate(video) {
  const start = video.getStartDate?.();
  return start && Number.isFinite(start.getTime())
    ? new Date(start.getTime() + video.currentTime * 1000) : null;
}
