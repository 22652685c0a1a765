// Pieces of Markdown for the generated pages.

export const code = (text) => `\`${text}\``;

/** A description as one line, in which nothing but code spans is markup. */
export function prose(text = '') {
  const line = text.replace(/\s+/g, ' ').trim();
  // Quoted values and section names become code too, so that an example URL is no link.
  return line.replace(/(`[^`]+`)|("[^"]*"|\[+[\w.]+\]+)|[<*]/g, (found, span, literal) => {
    if (span) return span;
    return literal ? code(literal) : `\\${found}`;
  });
}

/** `prose` that ends with a full stop. */
export const sentence = (text) => prose(text).replace(/[^.]$/, '$&.');

/** A table without its empty columns, or nothing if there are no rows. */
export function table(header, rows) {
  if (rows.length === 0) return '';
  const isUsed = (_, column) => rows.some((row) => row[column]);
  const lines = [header, header.map(() => '---'), ...rows].map((row) => {
    const cells = row.filter(isUsed).map((cell) => cell.replaceAll('|', '\\|'));
    return `| ${cells.join(' | ')} |`;
  });
  return lines.join('\n');
}

/** A link to a heading of the same page. */
export function linkTo(heading) {
  const words = heading.toLowerCase().replace(/[^\w -]/g, '');
  return `[${heading}](#${words.replaceAll(' ', '-')})`;
}

/** Joins blocks, which may be nested or empty, to a page. */
export function page(blocks) {
  const notice =
    '<!-- Written by `tests/run reference`. To change a text, edit the Rust source that it comes from. -->';
  return `${[notice, ...blocks.flat(Infinity).filter(Boolean)].join('\n\n')}\n`;
}
