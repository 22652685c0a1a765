// Turns the output of `headwater config default` into the reference of configuration keys.
import { code, page, prose, table } from './markdown.mjs';

const INTRODUCTION = `These are all the keys of the configuration file, as \`headwater config default\` prints them. Put only those that you
change into your file. [Configuration](../configuration.md) explains units, secrets, environment variables and reloading.

A section in double brackets, such as \`[[pull]]\`, may be repeated. Its entries can also be
[stored in the cluster](../settings.md), by the API or from the console.`;

/** Repeated sections and their keys are commented out. */
const HEADER = /^(?:# )?(\[+[\w.]+\]+)$/;
const KEY = /^(?:# )?(\w+) = ("[^"]*"|\[.*\]|\{.*\}|true|false|-?\d+(?:\.\d+)?)$/;

/** A paragraph of the file. Each comment describes the header or the key below it. */
function parseSection(paragraph) {
  const section = { heading: 'Top level', description: 'These keys come before the first section.', rows: [] };
  let comment = '';
  for (const line of paragraph.split('\n')) {
    const header = HEADER.exec(line);
    const key = KEY.exec(line);
    if (header) Object.assign(section, { heading: code(header[1]), description: prose(comment) });
    else if (key) section.rows.push([code(key[1]), code(key[2]), prose(comment)]);
    else if (!line.startsWith('#')) throw new Error(`neither a comment, a section nor a key: ${line}`);
    comment = header || key ? '' : comment + line.slice(1);
  }
  if (comment) throw new Error(`a comment without a key:${comment}`);
  return section;
}

export function configurationPage(defaults) {
  const [, topLevel, ...paragraphs] = defaults.trim().split(/\n{2,}/);
  const nameOf = (section) => section.heading.replace(/[^\w.]/g, '');
  const named = paragraphs.map(parseSection).sort((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1));
  // The top level has no header that would separate its title from the first key's comment.
  const sections = [parseSection(topLevel.replace(/^.*\n/, '')), ...named];
  return page([
    '# Configuration keys',
    INTRODUCTION,
    sections.map(({ heading, description, rows }) => [
      `## ${heading}`,
      description,
      table(['key', 'default', 'meaning'], rows),
    ]),
  ]);
}
