// The style of `<headwater-player>`.

export const STYLE = `
:host { display: block; position: relative; aspect-ratio: 16 / 9; overflow: hidden; color-scheme: dark; container-type: inline-size;
  background: var(--headwater-background, #05080a); color: var(--headwater-text, #fff); font: 14px/1.4 system-ui, sans-serif;
  --accent: var(--headwater-accent, #fff); --surface: var(--headwater-surface, rgb(5 8 10 / 82%)); }
:host([hidden]), [hidden] { display: none !important; }
.frame { position: absolute; inset: 0; outline: 0; border-radius: inherit; }
.frame:focus-visible::after { content: ""; position: absolute; inset: 0; border: 3px solid var(--accent); border-radius: inherit;
  box-shadow: inset 0 0 0 1px #000; pointer-events: none; }
video, .held { position: absolute; inset: 0; width: 100% !important; height: 100% !important; object-fit: contain; }
.centre { position: absolute; inset: 0; display: grid; place-content: center; justify-items: center; gap: 12px;
  padding: 16px; text-align: center; pointer-events: none; }
.centre > * { pointer-events: auto; }
p { margin: 0; }
.unseen, .start:not([hidden]) + .message.plain { position: absolute; width: 1px; height: 1px; overflow: hidden; clip-path: inset(50%); }
.message, .notice { max-width: 28em; padding: 6px 14px; border-radius: 8px; background: var(--surface); font-size: 15px; }
.message:empty, .notice:empty { padding: 0; }
.message small { display: block; opacity: 0.8; font-size: 12px; overflow-wrap: anywhere; }
.message.late { animation: appear 200ms 700ms both; }
@keyframes appear { from { opacity: 0; } }
.centre.locked { background: var(--surface); backdrop-filter: blur(12px); }
.locked .message { background: none; font-size: 17px; }
.pay { padding: 11px 22px; border-radius: 22px; background: var(--accent); color: var(--headwater-background, #05080a); font-weight: 650; text-decoration: none; }
.pay:focus-visible { outline-offset: 3px; }
.advert { position: absolute; top: 12px; left: 12px; padding: 8px 12px; border-radius: 8px; background: var(--surface); color: inherit; }
.notice { position: absolute; top: 12px; left: 12px; margin-right: 12px; font-size: 13px; }
button, select { font: inherit; color: inherit; background: none; border: 0; border-radius: 8px; height: 44px; cursor: pointer; }
button { display: inline-flex; align-items: center; justify-content: center; gap: 6px; min-width: 44px; padding: 0; }
button:hover, select:hover { background: rgb(255 255 255 / 16%); }
:focus-visible { outline: 2px solid var(--accent); outline-offset: -2px; }
svg { width: 24px; height: 24px; fill: currentcolor; }
.start, .start:hover { width: 64px; height: 64px; border-radius: 50%; background: var(--surface); box-shadow: 0 0 0 2px var(--accent); }
.start:focus-visible { outline-offset: 4px; }
.start svg { width: 34px; height: 34px; }
.unmute { position: absolute; top: 12px; right: 12px; padding: 0 14px 0 10px; height: 38px; border-radius: 19px; }
.unmute, .unmute:hover { background: var(--surface); }
.bar { position: absolute; inset: auto 0 0; display: flex; align-items: center; gap: 2px; padding: 26px 8px 2px;
  background: linear-gradient(transparent, var(--surface) 75%); transition: opacity 200ms; white-space: nowrap; }
.bar.idle:not(:hover, :has(:focus-visible)) { opacity: 0; }
.volume { width: 80px; margin: 0 8px 0 0; accent-color: var(--accent); }
.time { position: absolute; top: 4px; left: 14px; width: calc(100% - 28px); height: 24px; margin: 0; appearance: none; cursor: pointer; border-radius: 4px;
  background: linear-gradient(90deg, var(--accent) var(--played), rgb(150 150 150 / 70%) 0) center / 100% 4px no-repeat; }
.time:focus-visible { outline-offset: 0; }
.time::-webkit-slider-thumb { appearance: none; width: 14px; height: 14px; border-radius: 50%; background: var(--accent); box-shadow: 0 0 2px #000; }
.time::-moz-range-thumb { width: 14px; height: 14px; border: 0; border-radius: 50%; background: var(--accent); }
.latency, .clock, .live { font-size: 12px; font-variant-numeric: tabular-nums; }
:is(.latency, .clock):not(:empty) { margin: 0 4px; }
.live { padding: 0 8px; font-weight: 650; }
.latency:not(:empty)::before { content: ""; display: inline-block; width: 7px; height: 7px; margin-right: 6px;
  border-radius: 50%; background: var(--headwater-live, #ff5c62); }
.gap { flex: 1; }
select { min-width: 44px; max-width: 50%; padding: 0 6px; field-sizing: content; text-overflow: ellipsis; }
.quality { flex-shrink: 9; }
option { background: #151c23; color: #fff; }
@container (max-width: 560px) { .volume { display: none; } .bar { gap: 0; padding-inline: 2px; } .bar button { min-width: 36px; }
  select { padding: 0 2px; font-size: 12px; } }
@container (max-width: 350px) { .pip { display: none; } .centre { padding: 8px 8px 48px; } .start, .start:hover { width: 48px; height: 48px; } }
@media (forced-colors: active) { .time { appearance: auto; } }
:host([controls="none"]) :is(.bar, .unmute) { display: none; }
`;
