// Runs the check's steps one at a time, since a token may allow only one session.
import { nextEvent, pause } from '../sdk/waiting.js';
import { LibraryPlayer, NativePlayer } from './check-players.js';
import { checkRoom } from './check-room.js';
import { checkServer, fetchStatus } from './check-server.js';
import { Trial } from './check-trial.js';
import { PROTOCOLS, obstacleOf } from './check-verdict.js';

/** @import { PlaybackResult, Protocol, Results, StepName, Subject } from './check-types.js' */

/** The player leaves a WebRTC connection that takes half as long. */
const START_TIMEOUT_MS = { webrtc: 8000, http: 15_000, native: 15_000 };
/** The session of the trial before may count for a moment after its end. */
const SESSION_RETRIES = 3;
const SESSION_RETRY_MS = 1000;
const LIVE_POLL_MS = 500;

export class CheckRun {
  /**
   * `hidden` while a step waits for the page to be shown.
   * @type {StepName | 'hidden' | null}
   */
  step = null;
  results;
  #subject;
  #video;
  #signal;
  #onChange;

  /**
   * @param {Subject} subject
   * @param {Results} results filled in step by step
   * @param {{video: HTMLVideoElement, signal: AbortSignal, onChange: () => void}} page
   */
  constructor(subject, results, { video, signal, onChange }) {
    this.results = results;
    this.#subject = subject;
    this.#video = video;
    this.#signal = signal;
    this.#onChange = onChange;
  }

  /** Throws if the page's signal aborts. */
  async run() {
    const { results } = this;
    results.server = await this.#runStep('server', (signal) => checkServer(this.#subject, signal));
    if (!results.server.failure) {
      results.room = await this.#runStep('room', (signal) => checkRoom(this.#subject, signal));
      await this.#tryProtocols();
    }
    this.step = null;
  }

  /** Resolves once the stream has started, or the player has another answer. Throws if the page's signal aborts. */
  async awaitStream() {
    await this.#whileVisible(async (signal) => {
      const player = new LibraryPlayer(this.#video, this.#subject, 'auto');
      // The video is out of sight now, so a phone may load it without playing it.
      const hasMedia = () => player.isPlaying || this.#video.readyState >= HTMLMediaElement.HAVE_CURRENT_DATA;
      const isWaiting = () => !player.failure || obstacleOf(player.failure) === 'not-live';
      while (!signal.aborted && !hasMedia() && isWaiting()) await pause(LIVE_POLL_MS, signal);
      player.stop();
    });
  }

  async #tryProtocols() {
    const { results } = this;
    for (const protocol of PROTOCOLS.filter((one) => results.device.protocols[one])) {
      const result = await this.#runStep(protocol, (signal) => this.#tryUntilAdmitted(protocol, signal));
      results[protocol] = result;
      // A node that is full for one protocol may have capacity for another.
      const obstacle = obstacleOf(result.failure);
      if (obstacle && obstacle !== 'busy') return;
    }
  }

  /**
   * @param {Protocol} protocol
   * @param {AbortSignal} signal
   */
  async #tryUntilAdmitted(protocol, signal) {
    for (let retries = 0; ; retries += 1) {
      const result = await this.#try(protocol, signal);
      if (obstacleOf(result.failure) !== 'in-use' || retries === SESSION_RETRIES) return result;
      await pause(SESSION_RETRY_MS, signal);
      if (signal.aborted) return result;
    }
  }

  /**
   * @param {Protocol} protocol
   * @param {AbortSignal} signal
   * @returns {Promise<PlaybackResult>}
   */
  async #try(protocol, signal) {
    const url = this.results.server?.url ?? window.location.origin;
    const hasVideo = async () => {
      const status = await fetchStatus(url, this.#subject, signal);
      return status?.has_video ?? true;
    };
    const trial = new Trial(this.#startPlayer(protocol), this.#video, signal);
    const result = await trial.run(START_TIMEOUT_MS[protocol], hasVideo);
    if (protocol === 'http' && result.protocol === 'native') {
      return { failure: { code: 'unsupported', reason: 'the player fell back to the browser’s own HLS' } };
    }
    return result;
  }

  /** @param {Protocol} protocol */
  #startPlayer(protocol) {
    const { device, server = {} } = this.results;
    if (protocol !== 'native') return new LibraryPlayer(this.#video, this.#subject, protocol);
    // Without Media Source Extensions, the library itself plays by the browser's HLS.
    if (!device.protocols.http) return new LibraryPlayer(this.#video, this.#subject, 'http');
    return new NativePlayer(this.#video, this.#subject, server);
  }

  /**
   * @template T
   * @param {StepName} name
   * @param {(signal: AbortSignal) => Promise<T>} step
   */
  #runStep(name, step) {
    return this.#whileVisible(async (signal) => {
      this.#announce(name);
      const result = await step(signal);
      if (signal.aborted) this.#announce('hidden');
      return result;
    });
  }

  /** @param {CheckRun['step']} step */
  #announce(step) {
    this.step = step;
    this.#onChange();
  }

  /**
   * Repeats `task` until the page stays visible throughout. A hidden page gets few timers and no frames.
   * @template T
   * @param {(signal: AbortSignal) => Promise<T>} task
   * @returns {Promise<T>}
   */
  async #whileVisible(task) {
    for (;;) {
      if (document.hidden) await nextEvent(document, ['visibilitychange'], this.#signal);
      this.#signal.throwIfAborted();
      const attempt = new AbortController();
      const interrupt = () => attempt.abort();
      document.addEventListener('visibilitychange', interrupt, { signal: attempt.signal });
      this.#signal.addEventListener('abort', interrupt, { signal: attempt.signal });
      const result = await task(attempt.signal);
      const wasInterrupted = attempt.signal.aborted;
      attempt.abort();
      if (!wasInterrupted) return result;
    }
  }
}
