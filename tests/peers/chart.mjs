// Draws docs/diagrams/peers.svg from docs/performance.md: `node tests/peers/chart.mjs`. It takes the tables that have a
// column "Headwater", and compares that with the next.
import fs from 'node:fs';
import path from 'node:path';

const DOCS = path.resolve(import.meta.dirname, '../../docs');
const WIDTH = 780;
const TOP = 62;
const ROW = 30;
const LEFT = 370;
/** The length of a peer's bar. */
const PEER = 220;

const cellsOf = (line) => line.split(/\s*\|\s*/).slice(1);
const numberIn = (cell) => parseFloat(cell.replace(',', ''));

function comparisonsIn(table) {
  const [header, , ...lines] = table.trim().split('\n').map(cellsOf);
  if (header[1] !== 'Headwater') return [];
  return lines.map(([name, own, other]) => ({
    name: name.replace(/, \[.*/, ''),
    peer: header[2],
    share: numberIn(own) / numberIn(other),
  }));
}

const tables = fs.readFileSync(`${DOCS}/performance.md`, 'utf8').match(/(^\|.*\n)+/gm);
// There is no share of a peer that takes nothing.
const rows = tables.flatMap(comparisonsIn).filter(({ share }) => Number.isFinite(share));

const bars = rows.map(({ name, peer, share }, at) => {
  const y = TOP + at * ROW;
  const length = Math.round(share * PEER);
  return `  <text class="name" x="${LEFT - 12}" y="${y + 15}">${name}</text>
  <rect class="peer" x="${LEFT}" y="${y}" width="${PEER}" height="20" rx="3"/>
  <rect class="own" x="${LEFT}" y="${y + 4}" width="${length}" height="12" rx="2"/>
  <text x="${WIDTH - 108}" y="${y + 15}">${share.toFixed(2)} <tspan class="note">${peer}</tspan></text>`;
});
const height = TOP + rows.length * ROW + 8;
fs.writeFileSync(
  `${DOCS}/diagrams/peers.svg`,
  `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}" role="img">
  <title>What Headwater takes, as a share of what its peer takes</title>
  <style>
    text { font-family: Helvetica, Arial, sans-serif; font-size: 13px; fill: #1b2430; }
    .title { font-size: 15px; font-weight: 600; }
    .name { text-anchor: end; }
    .note { font-size: 12px; fill: #52606d; }
    .peer { fill: #d9dfe7; }
    .own { fill: #2563a8; }
  </style>
  <rect x="0.5" y="0.5" width="${WIDTH - 1}" height="${height - 1}" rx="10" fill="#fbfcfd" stroke="#cfd6de"/>
  <text class="title" x="18" y="28">Headwater (blue) as a share of its peer (grey)</text>
  <text class="note" x="18" y="46">CPU or memory: shorter is better</text>
${bars.join('\n')}
</svg>
`,
);
