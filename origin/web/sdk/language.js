// Language tags.

/** `deu` and `DE` become `de`. @param {string} tag */
function canonical(tag) {
  try {
    return Intl.getCanonicalLocales(tag)[0];
  } catch {
    return tag;
  }
}

/** @param {string} tag */
export const primaryOf = (tag) => canonical(tag).split('-')[0];

/**
 * The one of `offered` that is `wanted`, or else a variant of it.
 * @param {string[]} offered
 * @param {string | null} [wanted]
 */
export function matchLanguage(offered, wanted) {
  if (!wanted) return null;
  const exact = offered.find((one) => canonical(one) === canonical(wanted));
  return exact ?? offered.find((one) => primaryOf(one) === primaryOf(wanted)) ?? null;
}

/**
 * The audio rendition in the wanted language, or else the first.
 * @template {{language: string}} T
 * @param {T[]} renditions
 * @param {string | null} [wanted]
 */
export function inLanguage(renditions, wanted) {
  const tag = matchLanguage(renditions.map(({ language }) => language).filter(Boolean), wanted);
  return renditions.find(({ language }) => language === tag) ?? renditions.at(0) ?? null;
}

/** A language's name in that language, so that its speakers find it. @param {string} tag */
export function nameOfLanguage(tag) {
  try {
    return new Intl.DisplayNames([tag], { type: 'language' }).of(tag) ?? tag;
  } catch {
    return tag;
  }
}
