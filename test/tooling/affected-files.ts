/**
 * Selects the test files of `make test-changed`.
 *
 * A change *affects* a test if a chain of references leads from the test to a changed file. Most integration tests start
 * a whole node, so a change in src/ affects hundreds of files. Only the closest of them are selected.
 */
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { hasChangedInput } from './pipeline/relevance.ts';

/** Every test depends on these files without referring to them. */
const globalInputs = [
  /^(package(-lock)?\.json|vitest\.config\.ts)$/,
  /^src\/\w+\/\w+\/wasm\//,
  /^test\/support\/(unit-setup|bundle-cli|seed-fast-check|extended-search-budgets)\.ts$/,
  /^test\/support\/(ui-loader|compare-bytes|response-validation)\.ts$/,
];

/** The files that refer to each file. */
export type Dependents = ReadonlyMap<string, readonly string[]>;

/**
 * Any string that is the path of a project file counts as a reference, so that workers, child processes and fixtures
 * are found as well as imports. Type imports do not count, because they cannot change what a test does.
 */
export function findDependents(root: string, files: readonly string[]): Dependents {
  const dependents = new Map(files.map((file): [string, string[]] => [file, []]));
  dependents.get('src/cli/quorate.ts')?.push('bin/quorate');
  for (const file of files.filter((path) => /\.tsx?$/.test(path) && existsSync(join(root, path)))) {
    const source = readFileSync(join(root, file), 'utf8').replaceAll(/^(?:import|export) type [^;=]+;/gm, '');
    for (const [, path = ''] of source.matchAll(/'([\w./-]+)'/g))
      (dependents.get(join(dirname(file), path)) ?? dependents.get(path))?.push(file);
  }
  return dependents;
}

/** Returns the length of the shortest chain of references from each affected file to a changed file. */
function measureDistances(dependents: Dependents, changedFiles: readonly string[]): ReadonlyMap<string, number> {
  const distances = new Map(changedFiles.map((file) => [file, 0]));
  // A breadth-first search: a Map also iterates over the entries that are added on the way.
  for (const [file, distance] of distances)
    for (const dependent of dependents.get(file) ?? [])
      if (!distances.has(dependent)) distances.set(dependent, distance + 1);
  return distances;
}

/** Returns the affected test files, divided into the closest and the others. */
export function selectAffectedFiles(
  testFiles: readonly string[],
  changedFiles: readonly string[],
  dependents: Dependents,
): { readonly selected: readonly string[]; readonly omitted: readonly string[] } {
  const distances = measureDistances(dependents, changedFiles);
  const isGlobal = changedFiles.some((path) => globalInputs.some((input) => input.test(path)));
  const mirrorDirectories = new Set(
    changedFiles.map((path) => join('test', dirname(path).replace(/^(src|test)\b/, ''))),
  );
  const isClose = (file: string): boolean =>
    hasChangedInput({ id: file, stage: 'test' }, changedFiles) ||
    distances.get(file) === 1 ||
    (distances.has(file) && mirrorDirectories.has(dirname(file)));
  const selected = testFiles.filter(isClose);
  return {
    selected,
    omitted: testFiles.filter((file) => (isGlobal || distances.has(file)) && !selected.includes(file)),
  };
}
