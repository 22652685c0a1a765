// The level meter of `<headwater-publisher>`.
import { create } from './dom.js';

const LEVEL_MS = 80;
/** The meter's range, in decibels below full scale. */
const RANGE_DB = 60;
/** The share of the scale by which the level falls at each update. */
const FALL = 0.06;

export class LevelMeter {
  meter = create('meter', { part: 'level', min: '0', max: '1', high: '0.97', optimum: '0.5', value: '0' });
  /** @type {{track: MediaStreamTrack, context: AudioContext, timer: number} | null} */
  #following = null;

  /** @param {MediaStreamTrack | null} track */
  follow(track) {
    if (track === (this.#following?.track ?? null)) return;
    clearInterval(this.#following?.timer);
    this.#following?.context.close();
    this.#following = null;
    this.meter.value = 0;
    if (!track) return;
    const context = new AudioContext();
    const analyser = new AnalyserNode(context, { fftSize: 4096 });
    context.createMediaStreamSource(new MediaStream([track])).connect(analyser);
    const samples = new Float32Array(analyser.fftSize);
    const timer = setInterval(() => {
      // It may start only after the user's first click.
      if (context.state === 'suspended' && navigator.userActivation?.isActive) context.resume();
      analyser.getFloatTimeDomainData(samples);
      const peak = samples.reduce((most, sample) => Math.max(most, Math.abs(sample)), 0);
      this.meter.value = Math.max(0, this.meter.value - FALL, 1 + (20 * Math.log10(peak)) / RANGE_DB);
    }, LEVEL_MS);
    this.#following = { track, context, timer };
  }
}
