// The style of the boxes in `shape.js`. The one column asks for a good width, and shrinks to what the parent has.

export const SHAPE_STYLE = `
.shape { --ratio: var(--shape, var(--headwater-ratio, 16 / 9)); display: grid; width: 100%; aspect-ratio: var(--ratio); max-height: 100svh;
  grid-template-columns: minmax(var(--narrowest, 176px), min(960px, 100svh * var(--ratio))); }
.given { position: absolute; width: 1px; max-height: 1px; height: inherit; aspect-ratio: inherit; }
`;
