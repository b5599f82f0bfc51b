/**
 * The recorded CPU time of each test file, and the files that `make test` selects by it. The table is checked in, so
 * that the selection is the same on every machine. `make test DURATIONS=1` refreshes it.
 */
import { existsSync, globSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { deepOnlyFiles } from './deep-files.ts';

/** CPU seconds, by test file. */
export type FileCosts = Readonly<Record<string, number>>;

const root = join(import.meta.dirname, '../..');
const costsPath = join(import.meta.dirname, 'file-costs.json');

/** The directories whose tests have their own make targets. */
export const separateSuites = ['system', 'browser', 'containers', 'interop', 'packages'].map(
  (directory) => `test/${directory}/**`,
);

/** The share of the CPU time of all files that `make test` spends. */
const quickFraction = 0.25;
/** `make test` runs these at any cost: the simulator, a real cluster that loses its leader, and the check for stale pages. */
export const essentialFiles: readonly string[] = [
  'test/sim/campaign.test.ts',
  'test/stories/leader-killed.test.ts',
  'test/tooling/generated-pages.test.ts',
];

/** Lists the files of `make test FULL=1`. */
export const listTestFiles = (): string[] =>
  globSync('test/**/*.test.ts', { cwd: root, exclude: [...separateSuites, ...deepOnlyFiles] }).toSorted();

export const readFileCosts = (): FileCosts => JSON.parse(readFileSync(costsPath, 'utf8')) as FileCosts;

/** Adds new measurements to the table, and drops the files that no longer exist. */
export function recordFileCosts(measured: FileCosts): void {
  const entries = Object.entries({ ...readFileCosts(), ...measured })
    .filter(([file]) => existsSync(join(root, file)))
    .toSorted(([a], [b]) => (a < b ? -1 : 1));
  writeFileSync(costsPath, `${JSON.stringify(Object.fromEntries(entries), null, 2)}\n`);
}

export const sumCosts = (files: readonly string[], costs: FileCosts): number =>
  files.reduce((total, file) => total + (costs[file] ?? 0), 0);

/** Selects the essential files, the cheapest file of each directory, and then the cheapest of the others. A file without a recorded cost counts as free, and so is always selected. */
export function selectQuickFiles(files: readonly string[], costs: FileCosts): string[] {
  const byCost = files.toSorted((a, b) => (costs[a] ?? 0) - (costs[b] ?? 0));
  const filesByDirectory = Map.groupBy(byCost, (file) => dirname(file));
  const isRequired = (file: string): boolean =>
    essentialFiles.includes(file) || filesByDirectory.get(dirname(file))?.[0] === file;
  const selected = byCost.filter(isRequired);
  let remainingSeconds = Math.max(0, quickFraction * sumCosts(files, costs) - sumCosts(selected, costs));
  for (const file of byCost.filter((other) => !isRequired(other))) {
    remainingSeconds -= costs[file] ?? 0;
    if (remainingSeconds >= 0) selected.push(file);
  }
  return selected;
}
