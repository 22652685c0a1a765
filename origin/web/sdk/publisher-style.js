// The style of `<headwater-publisher>`.

export const UNSIZED_STYLE = ':host { display: flex; flex-direction: column; max-height: 100%; }';

export const PUBLISHER_STYLE = `
:host { display: block; min-height: 0; overflow: hidden; color-scheme: dark; font: 14px/1.4 system-ui, sans-serif;
  background: var(--headwater-background, #10171d); color: var(--headwater-text, #fff);
  --accent: var(--headwater-accent, #fff); --live: var(--headwater-live, #d0262d); --surface: var(--headwater-surface, rgb(5 8 10 / 82%));
  --line: color-mix(in srgb, currentcolor 30%, transparent); --narrowest: 300px; }
:host([hidden]), [hidden] { display: none !important; }
* { box-sizing: border-box; }
p { margin: 0; }
.frame { display: flex; flex-direction: column; height: 100%; min-height: 0; max-height: 100svh; }
.stage { position: relative; min-height: 96px; overflow: hidden; background: #05080a; }
.frame, .controls { background-color: inherit; }
.problems, .controls { flex: none; contain: inline-size; }
video { position: absolute; inset: 0; width: 100%; height: 100%; object-fit: contain; }
video.mirrored { scale: -1 1; }
.centre { position: absolute; inset: 0; display: grid; place-content: center; justify-items: center; gap: 12px; padding: 16px; text-align: center; }
.centre p, .state { padding: 4px 12px; border-radius: 8px; background: var(--surface); }
.state { position: absolute; top: 12px; left: 12px; font-size: 13px; font-weight: 650; }
.state.live { background: var(--live); color: #fff; }
.problems p { padding: 10px 14px; background: #ffe9b3; color: #332500; border-bottom: 1px solid #0002; }
.problems .fatal { background: #ffd9da; color: #4a0a0d; }
.problems small { display: block; overflow-wrap: anywhere; }
.controls { position: sticky; bottom: 0; display: grid; grid-template-columns: minmax(0, 1fr); gap: 14px; padding: 14px; }
.buttons { display: flex; align-items: center; gap: 8px; }
button, select { font: inherit; color: inherit; height: 44px; border: 1px solid var(--line); border-radius: 9px; background: none; cursor: pointer; }
button { display: inline-flex; flex: none; align-items: center; justify-content: center; min-width: 44px; padding: 0; white-space: nowrap; }
button:hover, select:hover { border-color: currentcolor; }
button.off { background: var(--live); border-color: transparent; color: #fff; }
button.on, .air { background: var(--accent); border-color: transparent; color: var(--headwater-background, #10171d); }
.air, .preview { padding: 0 18px; font-weight: 650; }
.air { min-width: 96px; margin-left: auto; }
.air.running { background: none; border-color: currentcolor; color: inherit; }
.preview { background: var(--surface); }
:focus-visible { outline: 2px solid var(--accent); outline-offset: 2px; }
svg { width: 22px; height: 22px; fill: currentcolor; }
meter { flex: 0 1 140px; min-width: 24px; height: 16px; margin-inline: 4px; }
.choices { display: flex; flex-wrap: wrap; gap: 10px; }
.choices:not(:has(label:not([hidden]))) { display: none; }
label { display: grid; flex: 1 1 130px; gap: 4px; min-width: 0; font-size: 13px; }
select { width: 100%; padding: 0 8px; font-size: 14px; text-overflow: ellipsis; }
option { background: #151c23; color: #fff; }
:host([controls="none"]) :is(.controls, .preview) { display: none; }
`;
