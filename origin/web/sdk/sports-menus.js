// The controls of `<headwater-player>` for captions, angles and a running replay.
import { create, fillSelect, setText } from './dom.js';
import { nameOfLanguage } from './language.js';

/** @import { Sports } from './sports.js' */
/** @import { Translate } from './texts.js' */
/** @import { CaptionTrack } from './types.js' */

const STYLE = `
.extras { display: contents; }
.bar, .centre, .notice, .unmute { z-index: 2; }
.replaying, .replaying:hover { position: absolute; z-index: 2; top: 3%; right: 31%; height: 38px; padding: 0 14px;
  border-radius: 19px; background: var(--surface); }
.replaying b { color: #ffd24a; }
.frame:has(.replaying) .unmute, :host([controls="none"]) .replaying { display: none; }
@container (max-width: 480px) { video::cue { font-size: 14px; } .replaying, .replaying:hover { height: 28px; padding: 0 8px; gap: 2px; font-size: 12px; }
  .replaying, .replaying:hover { top: 31%; right: 1.5%; } .replaying span { font-size: 0; } .replaying::after { content: "✕" / ""; }
  .bar:has(.angle:not([hidden])) :is(.latency, .pip) { display: none; } }
`;
/** @type {CSSStyleSheet | undefined} */
let sheet;

/** @param {CaptionTrack} track */
function nameOf({ id, language }) {
  if (!language) return id;
  return nameOfLanguage(language) + (id === language ? '' : ` (${id})`);
}

export class SportsMenus {
  #captions = create('select', { class: 'captions' });
  #angle = create('select', { class: 'angle' });
  #replay = create('button', { class: 'replaying', type: 'button' }, create('b'), create('span'));
  #sports;

  /** @param {Sports} sports */
  constructor(sports) {
    this.#sports = sports;
    this.#replay.addEventListener('click', () => sports.replay.end());
  }

  /**
   * @param {HTMLElement} host
   * @param {HTMLElement} place in the bar
   * @param {Translate} text
   */
  show(host, place, text) {
    const { captions, angles, replay } = this.#sports;
    if (this.#angle.parentNode !== place) this.#attach(host, place);
    this.#captions.hidden = captions.tracks.length === 0;
    this.#captions.setAttribute('aria-label', text('captions'));
    /** @type {[string, string][]} */
    const tracks = captions.tracks.map((one) => [one.id, nameOf(one)]);
    fillSelect(this.#captions, [['off', text('captions-off')], ...tracks], captions.chosen ?? 'off');
    this.#angle.hidden = angles.streams.length < 2;
    this.#angle.setAttribute('aria-label', text('angle'));
    const names = angles.streams.map((one) => one.slice(one.lastIndexOf('/') + 1));
    const areDistinct = new Set(names).size === names.length;
    fillSelect(
      this.#angle,
      angles.streams.map((one, at) => [one, areDistinct ? names[at] : one]),
      angles.chosen,
    );
    if (!replay.running) {
      if (this.#replay.matches(':focus')) place.parentElement?.querySelector('button')?.focus();
      this.#replay.remove();
      return;
    }
    const { rate } = replay.running;
    setText(this.#replay.children[0], text('replaying') + (rate === 1 ? '' : ` ${rate}×`));
    setText(this.#replay.children[1], text(this.#sports.player.live ? 'go-live' : 'end-replay'));
    if (!this.#replay.isConnected) place.parentElement?.before(this.#replay);
  }

  /**
   * @param {HTMLElement} host
   * @param {HTMLElement} place
   */
  #attach(host, place) {
    place.replaceChildren(this.#angle, this.#captions);
    for (const menu of [this.#angle, this.#captions])
      menu.onchange = () => host.setAttribute(menu.className, menu.value);
    if (!sheet) {
      sheet = new CSSStyleSheet();
      sheet.replaceSync(STYLE);
    }
    if (host.shadowRoot)
      host.shadowRoot.adoptedStyleSheets = [...new Set([...host.shadowRoot.adoptedStyleSheets, sheet])];
  }
}
