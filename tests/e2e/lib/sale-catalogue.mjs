// A catalogue of 30 lots, as a German spreadsheet saves it: Windows-1252, semicolons, decimal commas, a title row.

const KINDS = [
  ['clock', 'Mahogany mantel clock', 'Eight-day movement; strikes the hours. With its key.'],
  ['desk', 'Walnut writing desk', 'Seven drawers and a leather top, 112 cm wide.'],
  ['camera', 'Rangefinder camera', 'With a 50 mm lens. The shutter works at all speeds.'],
  ['map', 'Sea chart of the Øresund', 'Engraved and coloured, in a gilt frame.'],
  ['vase', 'Blue and white vase', 'Painted with lotus scrolls, 38 cm high.'],
  ['violin', 'Violin with bow', 'Labelled "Müller, Markneukirchen".'],
];
const PLACES = ['London', 'Zürich', 'Besançon', 'Göteborg', 'Málaga'];
const NUMBERS = Array.from({ length: 29 }, (_, index) => String(index + 1)).toSpliced(10, 0, '10A');
const OWN = { 5: { reserve: 300 }, 6: { reserve: 1200 }, 15: { title: '=SUM(A1), a sampler' }, 29: { image: '' } };

/** Amounts are in euros. */
export const LOTS = NUMBERS.map((lot, index) => {
  const [kind, name, description] = KINDS[index % KINDS.length];
  const title = `${name}, ${PLACES[index % PLACES.length]}, c. ${1840 + 5 * ((index * 7) % 20)}`;
  const low = [150, 200, 400, 1200][index % 4];
  const image = `/assets/img/lot-${kind}.svg`;
  return { lot, title, description, image, low, high: low * 1.5, start: 100, reserve: null, ...OWN[lot] };
});

const quoted = (text) => (/[;"]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text);
const euros = (amount) => amount?.toLocaleString('de-DE', { minimumFractionDigits: 2 }) ?? '';

/** The file for a file field. The first lot is in row 4. */
export function spreadsheetOf(lots) {
  const rows = lots.map(({ lot, title, description, image, low, high, start, reserve }) => {
    const amounts = [low, high, start, reserve].map(euros);
    return [...[lot, title, description, image].map(quoted), ...amounts].join(';');
  });
  const header = 'Lot;TITLE;Description;Image;Estimate_Low;Estimate_High;Start;Reserve';
  const text = ['Winter sale;;;;;;;', ';;;;;;;', header, ...rows, ';;;;;;;', ''].join('\r\n');
  return { name: 'winter.csv', mimeType: 'application/vnd.ms-excel', buffer: Buffer.from(text, 'latin1') };
}

/** The rows of a CSV text without line breaks in its cells, as objects. */
export function parseCsv(text, separator) {
  const cell = new RegExp(`(?:^|${separator})(?:"((?:[^"]|"")*)"|([^${separator}]*))`, 'g');
  const cellsOf = (line) =>
    [...line.matchAll(cell)].map(([, inQuotes, bare]) => inQuotes?.replaceAll('""', '"') ?? bare);
  const [header, ...rows] = text.trim().split(/\r?\n/).map(cellsOf);
  return rows.map((cells) => Object.fromEntries(header.map((name, index) => [name, cells[index]])));
}
