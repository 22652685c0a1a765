// Starts one player in this page and records its frames, requests and errors for `lib/starts.mjs` and the matrix.
import { BurntInClock } from '/assets/js/latency.js';

const LIBRARIES = {
  'hls.js': 'hls.js',
  'hls.js (tuned)': 'hls.js',
  shaka: 'shaka.js',
  'video.js': 'video.js',
  'video.js (segments)': 'video.js',
  'dash.js': 'dash.js',
  native: null,
};

/** Some define `window.choose`, which switches to the rendition of a height as their own logic would: keeping the buffer. */
const STARTERS = {
  'hls.js': (video, url, fail, tuned) => {
    const player = new window.Hls(window.hlsConfig);
    window.hls = player;
    player.on('hlsError', (_, { details, fatal }) => fail(`${details}${fatal ? ', fatal' : ''}`));
    // What `docs/playback-protocols.md` adds for a publisher that returns with another resolution.
    if (tuned) player.on('hlsInitPtsFound', () => player.audioStreamController.tick());
    player.loadSource(url);
    player.attachMedia(video);
    window.choose = (lines) => {
      player.loadLevel = player.levels.findIndex(({ height }) => height === lines);
    };
  },
  'hls.js (tuned)': (video, url, fail) => STARTERS['hls.js'](video, url, fail, true),
  'dash.js': (video, url, fail) => {
    const player = window.dashjs.MediaPlayer().create();
    player.on('error', ({ error }) => fail(`error ${error.code} ${error.message}`));
    player.initialize(video, url, true);
    window.choose = (lines) => {
      player.updateSettings({ streaming: { abr: { autoSwitchBitrate: { video: false } } } });
      const { id } = player.getRepresentationsByType('video').find(({ height }) => height === lines);
      player.setRepresentationForTypeById('video', id, false);
    };
  },
  shaka: async (video, url, fail) => {
    const player = new window.shaka.Player();
    player.addEventListener('error', ({ detail }) => fail(`error ${detail.code} ${JSON.stringify(detail.data)}`));
    // It cannot read the time of a part whose init section it has missed.
    window.partsWithoutInit = 0;
    player.addEventListener('segmentappended', ({ contentType, mediaTimestamp }) => {
      if (contentType === 'video' && mediaTimestamp === null) window.partsWithoutInit += 1;
    });
    player.configure(window.shakaConfig ?? {});
    await player.attach(video);
    await player.load(url);
    window.choose = (lines) => {
      player.configure({ abr: { enabled: false } });
      player.selectVariantTrack(
        player.getVariantTracks().find(({ height }) => height === lines),
        false,
      );
    };
  },
  'video.js': (video, url, fail, options) => {
    const player = window.videojs(video, options);
    player.on('error', () => fail(player.error()?.message));
    player.src({ src: url, type: 'application/x-mpegURL' });
  },
  // The setting that `docs/playback-protocols.md` recommends.
  'video.js (segments)': (video, url, fail) => {
    STARTERS['video.js'](video, url, fail, { html5: { vhs: { llhls: false } } });
  },
  native: (video, url) => {
    Object.assign(video, { src: url });
  },
};

function load(library) {
  return new Promise((resolve, reject) => {
    const script = document.createElement('script');
    Object.assign(script, { src: `/players/${library}`, onload: resolve, onerror: reject });
    document.head.append(script);
  });
}

/** Appends each media request to `list`, as [start, end] in milliseconds. */
function watchRequests(list) {
  new PerformanceObserver((entries) => {
    for (const { name, startTime, responseEnd } of entries.getEntries()) {
      if (/\/hls\/.*\.m4s/.test(name)) list.push([startTime, responseEnd]);
    }
  }).observe({ type: 'resource', buffered: true });
}

/** Plays `url` and records events in `window.seen`. Times are those of `performance.now()`. */
async function play(name, url) {
  const video = document.querySelector('video');
  const seen = { began: performance.now(), frames: [], requests: [], errors: [], sizes: [] };
  window.seen = seen;
  const fail = (what) => {
    if (seen.errors.length < 20) seen.errors.push(what);
  };
  video.addEventListener('error', () => fail(`media element: ${video.error?.message}`));
  video.addEventListener('resize', () => seen.sizes.push([video.videoWidth, video.videoHeight]));
  seen.clock = new BurntInClock(video, (presentationTime, presentedFrames) => {
    seen.frames.push([presentationTime, presentedFrames]);
  });
  watchRequests(seen.requests);
  try {
    await STARTERS[name](video, url, fail);
  } catch (error) {
    fail(`start: ${error.code ?? error.message}`);
  }
  // `autoplay` is not enough: a player may have replaced the element's source. dash.js never updates its manifest if
  // it misses the `play` event.
  if (name !== 'dash.js') video.play().catch(() => {});
}

/** The record so far, as plain data. */
function report() {
  const { clock, ...seen } = window.seen;
  const video = document.querySelector('video');
  return {
    ...seen,
    now: performance.now(),
    delays: clock.log.map(([, delay]) => delay),
    audioBytes: video.webkitAudioDecodedByteCount,
    time: video.currentTime,
  };
}

/** Decoder counters. */
function counts() {
  const video = document.querySelector('video');
  return {
    video: video.getVideoPlaybackQuality().totalVideoFrames,
    audio: video.webkitAudioDecodedByteCount,
    errors: 0,
    size: `${video.videoWidth}x${video.videoHeight}`,
    messages: window.seen.errors,
  };
}

/** Plays a file, whose frames show what this machine can present just now. They are noted by the wall clock. */
async function playControl() {
  const video = Object.assign(document.querySelector('video'), { width: 160, height: 90 });
  video.src = URL.createObjectURL(await (await fetch('/control.mp4')).blob());
  window.controlFrames = [];
  const note = (_, { presentationTime, presentedFrames }) => {
    window.controlFrames.push([performance.timeOrigin + presentationTime, presentedFrames]);
    video.requestVideoFrameCallback(note);
  };
  video.requestVideoFrameCallback(note);
  await video.play();
}

/** Plays until `observeMs` after the first frame, for which it waits at most `timeoutMs`. */
async function watch(name, url, { observeMs, timeoutMs }) {
  await play(name, url);
  const { frames, began } = window.seen;
  const pause = () =>
    new Promise((resolve) => {
      setTimeout(resolve, 100);
    });
  while (!frames.length && performance.now() < began + timeoutMs) await pause();
  while (frames.length && performance.now() < frames[0][0] + observeMs) await pause();
  return { ...report(), timeOrigin: performance.timeOrigin };
}

const name = new URLSearchParams(window.location.search).get('player');
if (LIBRARIES[name]) await load(LIBRARIES[name]);
Object.assign(window, { play, counts, report, watch, playControl, ready: true });
