// The options of `tests/run`, which it passes in one variable: `long seconds=60 strict`.
const given = new Map((process.env.TEST_OPTIONS ?? '').split(' ').map((option) => option.split('=')));

/** Whether this is a run of `tests/run long`. */
export const LONG = given.has('long');
/** `--strict`: tests measure for longer and enforce the documented figures, which needs an idle machine. */
export const STRICT = given.has('strict');

/** `--seconds`: how long the test runs. */
export const secondsOr = (usual) => Number(given.get('seconds') ?? usual);
/** `--count`: how often the test repeats. */
export const countOr = (usual) => Number(given.get('count') ?? usual);

/** Narrows each list to those of its entries that the command line names, by their first word. Other lists stay whole. */
export function selected(...lists) {
  const names = given.get('names')?.split(',') ?? [];
  const nameOf = (entry) => entry.split(' ')[0];
  const known = lists.flat().map(nameOf);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown) throw new Error(`unknown name '${unknown}': choose from ${known.join(', ')}`);
  return lists.map((list) => {
    const named = list.filter((entry) => names.includes(nameOf(entry)));
    return named.length ? named : list;
  });
}
