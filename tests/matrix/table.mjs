// The whole matrix, started by `tests/run long matrix`: every publisher against every player, reconnecting at the same
// size and at another. Prints a table and the reason for each failed cell.
import { launch, open } from '../e2e/lib/browser.mjs';
import { startNode } from '../e2e/lib/node.mjs';
import { selected } from '../e2e/lib/options.mjs';
import { servePlayers } from '../e2e/lib/players.mjs';
import { runRow } from './cells.mjs';
import { PLAYERS } from './players.mjs';
import { PUBLISHERS } from './publishers.mjs';

const [publishers, players, sizes] = selected(Object.keys(PUBLISHERS), Object.keys(PLAYERS), ['same', 'other']);

const fixture = { browser: await launch(), players: await servePlayers(), node: await startNode('matrix') };
fixture.open = (suffix, route, more) => open(fixture.browser, `matrix-${suffix}`, fixture.node.url + route, more);

const rows = [];
const faults = [];
for (const publisher of publishers) {
  for (const size of sizes) {
    const row = `${publisher}, ${size} size`;
    let cells;
    try {
      cells = await runRow(fixture, publisher, players, { larger: size === 'other' });
    } catch (error) {
      faults.push(`${row}: ${error.message.split('\n')[0]}`);
      cells = [];
    }
    const marks = players.map((player) => {
      const cell = cells.find((one) => one.player === player);
      if (!cell) return '-';
      if (cell.began.ok && cell.returned.ok) return 'yes';
      const what = cell.began.ok ? `after the reconnect: ${cell.returned.why}` : `at the start: ${cell.began.why}`;
      faults.push(`${row}, ${player}: ${what}`);
      return cell.began.ok ? 'stops' : 'no';
    });
    rows.push([row, ...marks]);
    console.log(`${row}: ${players.map((player, i) => `${player} ${marks[i]}`).join(', ')}`);
  }
}
await fixture.browser.close();
fixture.players.stop();
await fixture.node.stop();

console.log(`\n| publisher returns with | ${players.join(' | ')} |`);
console.log(`|${' --- |'.repeat(players.length + 1)}`);
for (const row of rows) console.log(`| ${row.join(' | ')} |`);
console.log(`\n${faults.join('\n')}`);
process.exit(faults.length ? 1 : 0);
