// The style of the box in `shape.js`. Its one column asks for a good width, and shrinks to what the parent has.

export const SHAPE_STYLE = `
.shape { --ratio: var(--shape, var(--headwater-ratio, 16 / 9)); display: grid; width: 100%; aspect-ratio: var(--ratio); max-height: 100svh;
  grid-template-columns: minmax(var(--narrowest, 176px), min(960px, 100svh * var(--ratio))); }
`;
