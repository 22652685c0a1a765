// The controls of `<headwater-player>` for captions, angles and a running replay.
import { addStyle, create, setText } from './dom.js';
import { nameOfLanguage } from './language.js';
import { Menu } from './menu.js';

/** @import { Sports } from './sports.js' */
/** @import { Translate } from './texts.js' */
/** @import { CaptionTrack } from './types.js' */

const CAPTIONS = 'M2 4h20v16H2zM4 6v12h16V6zM6 10h3v2H6zM11 10h7v2h-7zM6 14h7v2H6zM15 14h3v2h-3z';
const CAMERA = 'M2 6h15v4l5-3v10l-5-3v4H2zM4 8v8h11V8z';
const STYLE = `
.replaying { right: 30%; padding: 0 12px; }
.replaying b { color: #ffd24a; }
.frame:has(.replaying) :is(.unmute, .badge) { display: none; }
.angle dialog button { text-transform: capitalize; }
.captioned > button { background: linear-gradient(var(--accent) 0 0) 50% 37px / 20px 2px no-repeat; }
@container (max-width: 480px) { video::cue { font-size: 14px; } .replaying { top: 30%; right: 0; padding: 0 8px; gap: 2px; font-size: 12px; }
  .replaying span { font-size: 0; } .replaying::after { content: "✕"; content: "✕" / ""; }
  .bar:has(.angle:not([hidden])) .pip { display: none; } }
`;
/** @type {WeakSet<ShadowRoot>} */
const styled = new WeakSet();

/** @param {CaptionTrack} track */
function nameOf({ id, language }) {
  if (!language) return id;
  return nameOfLanguage(language) + (id === language ? '' : ` (${id})`);
}

export class SportsMenus {
  #captions = new Menu(CAPTIONS, (track) => this.#choose('captions', track));
  #angle = new Menu(CAMERA, (angle) => this.#choose('angle', angle));
  #replay = create('button', { class: 'replaying', type: 'button' }, create('b'), create('span'));
  /** @type {HTMLElement | null} */
  #host = null;
  #sports;

  /** @param {Sports} sports */
  constructor(sports) {
    this.#sports = sports;
    this.#angle.element.classList.toggle('angle', true);
    this.#replay.addEventListener('click', () => sports.replay.end());
  }

  /**
   * @param {HTMLElement} host
   * @param {HTMLElement} place in the bar
   * @param {Translate} text
   */
  show(host, place, text) {
    if (this.#angle.element.parentElement !== place) this.#attach(host, place);
    this.#showCaptions(text);
    this.#showAngles(text);
    this.#showReplay(place, text);
  }

  /** @param {Translate} text */
  #showCaptions(text) {
    const { tracks, chosen } = this.#sports.captions;
    const named = tracks.map((track) => ({ value: track.id, text: nameOf(track) }));
    const choices = tracks.length > 0 ? [{ value: 'off', text: text('captions-off') }, ...named] : [];
    this.#captions.show(text('captions'), choices, chosen ?? 'off');
    this.#captions.element.classList.toggle('captioned', chosen !== null);
  }

  /** @param {Translate} text */
  #showAngles(text) {
    const { streams, chosen } = this.#sports.angles;
    const names = streams.map((one) => one.slice(one.lastIndexOf('/') + 1));
    const areDistinct = new Set(names).size === names.length;
    const choices = streams.map((stream, at) => ({ value: stream, text: areDistinct ? names[at] : stream }));
    this.#angle.show(text('angle'), streams.length > 1 ? choices : [], chosen);
  }

  /**
   * @param {HTMLElement} place
   * @param {Translate} text
   */
  #showReplay(place, text) {
    const { replay, player } = this.#sports;
    if (!replay.running) {
      if (this.#replay.matches(':focus')) place.parentElement?.querySelector('button')?.focus();
      this.#replay.remove();
      return;
    }
    const { rate } = replay.running;
    setText(this.#replay.children[0], text('replaying') + (rate === 1 ? '' : ` ${rate}×`));
    setText(this.#replay.children[1], text(player.live ? 'go-live' : 'end-replay'));
    if (!this.#replay.isConnected) place.parentElement?.before(this.#replay);
  }

  /**
   * @param {'captions' | 'angle'} attribute
   * @param {string} value
   */
  #choose(attribute, value) {
    this.#host?.setAttribute(attribute, value);
  }

  /**
   * @param {HTMLElement} host
   * @param {HTMLElement} place
   */
  #attach(host, place) {
    const root = host.shadowRoot;
    this.#host = host;
    place.replaceChildren(this.#angle.element, this.#captions.element);
    if (!root || styled.has(root)) return;
    styled.add(root);
    addStyle(root, STYLE);
  }
}
