// The audio language that a player plays, and those that it offers.
import { matchLanguage } from './language.js';

/** @import { Emit, PlayerOptions } from './types.js' */

export class AudioLanguage {
  /** The languages in the last `language` event. */
  #announced = '';
  #options;
  #owner;

  /**
   * @param {PlayerOptions} options in which the engines find the viewer's choice
   * @param {object} owner
   * @param {() => string[]} owner.offered the default first
   * @param {() => void} owner.onChange another language is to play
   * @param {Emit} owner.emit
   */
  constructor(options, owner) {
    this.#options = options;
    this.#owner = owner;
  }

  /** The wanted one if the stream has it, or else the stream's default. */
  get current() {
    const offered = this.#owner.offered();
    const wanted = this.#options.language;
    return matchLanguage(offered, wanted) ?? offered.at(0) ?? wanted ?? null;
  }

  /** @param {string | null} language */
  choose(language) {
    const before = this.current;
    this.#options.language = language;
    if (this.current !== before) this.#owner.onChange();
    this.announce();
  }

  /** Fires the event `language`, unless the last one said the same. */
  announce() {
    const language = this.current;
    const languages = this.#owner.offered();
    const summary = languages.length > 0 ? `${language} of ${languages}` : '';
    if (summary === this.#announced) return;
    this.#announced = summary;
    this.#owner.emit('language', { language, languages });
  }
}
