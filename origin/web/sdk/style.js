// The style of `<headwater-player>`.

export const UNSIZED_STYLE = ':host { max-height: 100%; }';

export const STYLE = `
:host { display: block; position: relative; min-height: 0; overflow: hidden; color-scheme: dark;
  background: var(--headwater-background, #05080a); color: var(--headwater-text, #fff); font: 14px/1.4 system-ui, sans-serif;
  --accent: var(--headwater-accent, #fff); --surface: var(--headwater-surface, rgb(5 8 10 / 82%)); }
:host([hidden]), [hidden] { display: none !important; }
:host([fills-window]) { position: fixed !important; inset: 0 !important; z-index: 2147483647 !important; width: auto !important;
  height: auto !important; max-width: none !important; max-height: none !important; aspect-ratio: auto !important; margin: 0 !important;
  border: 0 !important; border-radius: 0 !important; transform: none !important; touch-action: pinch-zoom; }
.frame { position: absolute; inset: 0; outline: 0; border-radius: inherit; container-type: size; touch-action: manipulation;
  -webkit-tap-highlight-color: transparent; }
.frame:focus-visible::after { content: ""; position: absolute; inset: 0; border: 3px solid var(--accent); border-radius: inherit;
  box-shadow: inset 0 0 0 1px #000; pointer-events: none; }
.screen, .safe, slot, .centre { position: absolute; inset: 0; }
.screen { isolation: isolate; }
video, .held { position: absolute; inset: 0; width: 100% !important; height: 100% !important; object-fit: contain; }
.full .safe { inset: env(safe-area-inset-top) env(safe-area-inset-right) env(safe-area-inset-bottom) env(safe-area-inset-left); }
.safe, .centre, .bar, .badge { pointer-events: none; }
::slotted(*), .centre > *, .bar > *, .advert, .live, .unmute, .replaying { pointer-events: auto; }
slot { display: block; isolation: isolate; --headwater-controls-height: 48px; }
.safe:has(.time:not([hidden])) slot { --headwater-controls-height: 92px; }
p { margin: 0; }

.centre { display: grid; place-content: center; justify-items: center; gap: 12px; padding: 16px; text-align: center; }
.message, .notice { max-width: 28em; padding: 6px 14px; border-radius: 8px; background: var(--surface); font-size: 15px; }
.message:empty, .notice:empty { position: absolute; padding: 0; }
.message small { display: block; opacity: 0.8; font-size: 12px; overflow-wrap: anywhere; }
.message.late { animation: appear 200ms 700ms both; }
.message.late:not(:empty)::before { content: ""; display: inline-block; width: 10px; height: 10px; margin-inline-end: 8px; vertical-align: -2px;
  border: 2px solid; border-top-color: transparent; border-radius: 50%; animation: turn 900ms linear infinite; }
@keyframes appear { from { opacity: 0; } }
@keyframes turn { to { rotate: 1turn; } }
.unseen { position: absolute; width: 1px; height: 1px; overflow: hidden; clip-path: inset(50%); }
.centre.locked { background: var(--surface); -webkit-backdrop-filter: blur(12px); backdrop-filter: blur(12px); }
.locked .message { background: none; font-size: 17px; }
.pay { padding: 13px 22px; border-radius: 23px; background: var(--accent); color: var(--headwater-background, #05080a); font-weight: 650; text-decoration: none; }
.pay:focus-visible { outline-offset: 3px; }
.advert { position: absolute; top: 8px; left: 8px; padding: 13px 12px; border-radius: 8px; background: var(--surface); color: inherit; }
.notice { position: absolute; top: 52px; left: 10px; margin-right: 10px; font-size: 13px; }

button { display: inline-flex; align-items: center; justify-content: center; gap: 6px; min-width: 44px; height: 44px; padding: 0;
  font: inherit; color: inherit; background: none; border: 0; border-radius: 8px; cursor: pointer; }
:focus-visible { outline: 2px solid var(--accent); outline-offset: -2px; }
svg { flex: none; width: 24px; height: 24px; fill: currentcolor; }
.start { z-index: 1; width: 72px; height: 72px; border-radius: 50%; background: var(--surface); box-shadow: 0 0 0 2px var(--accent); }
.start:focus-visible { outline-offset: 4px; }
.start svg { width: 55%; height: 55%; }
.pauses { box-shadow: none; }
.badge, .live span { padding: 2px 8px; border-radius: 5px; font-size: 12px; font-weight: 700; letter-spacing: 0.04em; text-transform: uppercase; background: var(--surface); }
.badge { position: absolute; top: 12px; left: 10px; }
.badge::before, .live span::before { content: ""; display: inline-block; width: 8px; height: 8px; margin-inline-end: 6px; border-radius: 50%; background: var(--headwater-live, #ff3b43); }
.live { position: absolute; top: 0; left: 0; padding: 0 10px; }
.live span::before { background: #999; }
.unmute, .replaying { position: absolute; top: 0; right: 2px; padding: 0 12px 0 10px; border: 6px solid transparent; border-radius: 22px;
  background: var(--surface) padding-box; font-size: 13px; }
.unmute svg { width: 20px; height: 20px; }
.faded .unmute { padding: 0 6px; gap: 0; font-size: 0; }

.bar { position: absolute; inset: auto 0 0; display: flex; flex-wrap: wrap; align-items: center; padding: 26px 8px 2px;
  background: linear-gradient(transparent, var(--surface) 75%); white-space: nowrap; }
.bar, .pauses { transition: opacity 200ms; }
.volume { width: 80px; margin: 0 8px 0 0; accent-color: var(--accent); }
.time { order: -1; flex: 0 0 calc(100% - 16px); height: 24px; margin: -22px 8px 0; appearance: none; cursor: pointer; border-radius: 4px; touch-action: none;
  background: linear-gradient(90deg, var(--accent) var(--played), rgb(150 150 150 / 70%) 0) center / 100% 4px no-repeat content-box; }
.time:focus-visible { outline-offset: 0; }
.time::-webkit-slider-thumb { appearance: none; width: 14px; height: 14px; border-radius: 50%; background: var(--accent); box-shadow: 0 0 2px #000; }
.time::-moz-range-thumb { width: 14px; height: 14px; border: 0; border-radius: 50%; background: var(--accent); }
.latency, .clock { font-size: 12px; font-variant-numeric: tabular-nums; }
:is(.latency, .clock):not(:empty) { margin: 0 4px; }
.gap { flex: 1; }
.extras { display: contents; }
.menu { display: flex; }

dialog { inset: var(--top) auto auto var(--left); box-sizing: border-box; min-width: 180px; max-height: 80svh; margin: 0; padding: 6px; border: 0; border-radius: 12px;
  color: inherit; background: linear-gradient(var(--surface) 0 0) var(--headwater-background, #222b33); box-shadow: 0 0 0 1px rgb(150 150 150 / 30%);
  overscroll-behavior: contain; white-space: normal; }
dialog::backdrop { background: none; }
dialog p { padding: 6px 12px; font-size: 13px; opacity: 0.8; }
dialog button { justify-content: start; gap: 14px; width: 100%; height: auto; min-height: 44px; padding: 0 16px; text-align: start; }
dialog button::before { content: ""; flex: none; width: 5px; height: 11px; margin-top: -4px; border: solid var(--accent); border-width: 0 2px 2px 0; rotate: 45deg; }
[aria-checked="false"]::before { visibility: hidden; }

.faded:not(:has(.bar :focus-visible, .pauses:focus-visible, dialog[open])) :is(.bar, .pauses) { opacity: 0; }
@media (any-pointer: coarse) { .faded:not(:has(dialog[open])) :is(.bar > *, .pauses) { pointer-events: none; } }
@media (hover: hover) {
  .bar button:hover { background: rgb(255 255 255 / 16%); }
  .faded .bar:hover { opacity: 1 !important; }
  .full.faded { cursor: none; }
}
@media (pointer: coarse) {
  .time { box-sizing: border-box; height: 44px; padding-top: 20px; }
  dialog { inset: auto 0 0; width: min(100%, 420px); max-width: none; margin-inline: auto; padding-bottom: max(12px, env(safe-area-inset-bottom));
    border-radius: 16px 16px 0 0; font-size: 16px; }
  dialog::backdrop { background: rgb(0 0 0 / 45%); }
  @container (max-height: 150px) { .time { display: none; } }
  dialog button { min-height: 48px; }
}
@container (max-width: 560px) { .volume, .latency { display: none; } .bar { padding-inline: 2px; } }
@container (max-width: 350px) { .pip { display: none; } .unmute { padding: 0 6px; gap: 0; font-size: 0; } }
@container (max-height: 260px) { .start { width: 56px; height: 56px; } .centre { gap: 6px; padding: 8px; }
  .safe:has(.time:not([hidden])) .centre, .centre:has(.message:not(:empty, .unseen)) { padding-bottom: 52px; } }
@media (prefers-reduced-motion: reduce) { .message.late:not(:empty)::before { animation: none; } }
@media (forced-colors: active) { .time { appearance: auto; } }
:host([controls="none"]) :is(.bar, .unmute, .badge, .live, .pauses, .replaying) { display: none; }
`;
