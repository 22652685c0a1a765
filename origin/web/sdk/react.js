// `@headwater/player/react` has only types, in `declarations/react.d.ts`.
export {};
