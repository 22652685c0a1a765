// The style of `<headwater-player>`.

export const STYLE = `
:host { display: block; position: relative; aspect-ratio: 16 / 9; overflow: hidden; background: #05080a; color: #fff;
  font: 14px/1.4 system-ui, sans-serif; color-scheme: dark; container-type: inline-size; }
:host([hidden]), [hidden] { display: none !important; }
video, .held { position: absolute; inset: 0; width: 100% !important; height: 100% !important; object-fit: contain; }
.centre { position: absolute; inset: 0; display: grid; place-content: center; justify-items: center; gap: 12px;
  padding: 16px; text-align: center; pointer-events: none; }
.centre > * { pointer-events: auto; }
p { margin: 0; }
.message, .notice { max-width: 28em; padding: 6px 14px; border-radius: 8px; background: rgb(5 8 10 / 82%); font-size: 15px; }
.message:empty, .notice:empty { padding: 0; }
.message small { display: block; color: #c3ccd4; font-size: 12px; overflow-wrap: anywhere; }
.message.late { animation: appear 200ms 700ms both; }
@keyframes appear { from { opacity: 0; } }
.centre.locked { background: rgb(5 8 10 / 72%); backdrop-filter: blur(12px); }
.locked .message { background: none; font-size: 17px; }
.pay { padding: 11px 22px; border-radius: 22px; background: #fff; color: #05080a; font-weight: 650; text-decoration: none; }
.pay:focus-visible { outline-offset: 3px; }
.advert { position: absolute; top: 12px; left: 12px; padding: 8px 12px; border-radius: 8px; background: rgb(5 8 10 / 82%); color: inherit; }
.notice { position: absolute; top: 12px; left: 12px; margin-right: 12px; font-size: 13px; }
button, select { font: inherit; color: inherit; background: none; border: 0; border-radius: 8px; height: 44px; cursor: pointer; }
button { display: inline-flex; align-items: center; justify-content: center; gap: 6px; min-width: 44px; padding: 0; }
button:hover, select:hover { background: rgb(255 255 255 / 16%); }
:focus-visible { outline: 2px solid #fff; outline-offset: -2px; }
svg { width: 24px; height: 24px; fill: currentcolor; }
.start { width: 64px; height: 64px; border-radius: 50%; background: rgb(5 8 10 / 82%); box-shadow: 0 0 0 2px #fff; }
.start svg { width: 34px; height: 34px; }
.unmute { position: absolute; top: 12px; right: 12px; padding: 0 14px 0 10px; height: 38px; border-radius: 19px; }
.unmute, .unmute:hover { background: rgb(5 8 10 / 82%); }
.bar { position: absolute; inset: auto 0 0; display: flex; align-items: center; gap: 2px; padding: 22px 8px 2px;
  background: linear-gradient(transparent, rgb(0 0 0 / 82%)); transition: opacity 200ms; }
.bar.idle:not(:hover, :has(:focus-visible)) { opacity: 0; }
input { width: 80px; margin: 0 8px 0 0; accent-color: #fff; }
.latency { margin: 0 auto 0 4px; font-size: 12px; font-variant-numeric: tabular-nums; white-space: nowrap; }
.latency:not(:empty)::before { content: ""; display: inline-block; width: 7px; height: 7px; margin-right: 6px;
  border-radius: 50%; background: #ff5c62; }
select { min-width: 0; max-width: 50%; padding: 0 6px; field-sizing: content; text-overflow: ellipsis; }
option { background: #151c23; }
@container (max-width: 480px) { input { display: none; } }
:host([controls="none"]) :is(.bar, .unmute) { display: none; }
`;
