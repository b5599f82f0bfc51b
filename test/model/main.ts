/**
 * `make model`: runs one sequence of the model-based test (`SEED=n`) or many (`SEEDS=n`). Exits with 1 if any fails.
 */
import { randomInt } from 'node:crypto';
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { dimensions } from './configurations.ts';
import { operations } from './operations.ts';
import { installDuckDb, createTemporaryPackage } from './programs.ts';
import { runSequence, type SequenceResult } from './sequence.ts';

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    seeds: { type: 'string' },
    from: { type: 'string' },
    jobs: { type: 'string' },
    without: { type: 'string' },
    'keep-going': { type: 'boolean', default: false },
  },
});

function parseCount(name: 'seed' | 'seeds' | 'from' | 'jobs'): number | undefined {
  const text = values[name];
  if (text !== undefined && !/^[1-9]\d{0,8}$/.test(text))
    throw new Error(`--${name} must be a positive integer, got "${text}"`);
  return text === undefined ? undefined : Number(text);
}

/** Names in `expected` are listed even if they never occurred. */
function printCounts(title: string, names: readonly string[], expected: readonly string[]): void {
  const counts = new Map(expected.map((name) => [name, 0]));
  for (const name of names.toSorted()) counts.set(name, (counts.get(name) ?? 0) + 1);
  console.log(`\n${title}`);
  for (const [name, count] of counts) console.log(`${String(count).padStart(6)}  ${name}`);
}

function printCoverage(results: readonly SequenceResult[]): void {
  const options = Object.entries(dimensions).flatMap(([name, choices]) =>
    Object.keys(choices).map((choice) => `${name}=${choice}`),
  );
  const collect = (select: (result: SequenceResult) => Iterable<string>): string[] =>
    results.flatMap((result) => [...select(result)]);
  printCounts(
    'Sequences by configuration',
    collect(({ labels }) => labels),
    options,
  );
  printCounts(
    'Completed operations',
    collect(({ completed }) => completed),
    Object.keys(operations),
  );
  printCounts(
    'Sequences by coverage mark',
    collect(({ coverageMarks }) => coverageMarks),
    [],
  );
}

const replaySeed = parseCount('seed');
const firstSeed = replaySeed ?? parseCount('from') ?? randomInt(1, 100_000_000);
const count = replaySeed === undefined ? (parseCount('seeds') ?? 10) : 1;
const excludedOperations = values.without?.split(',') ?? [];
for (const name of excludedOperations)
  if (!(name in operations)) throw new Error(`unknown operation "${name}": use ${Object.keys(operations).join(', ')}`);
const programs = { quorate: process.env['PROGRAM'] || createTemporaryPackage(), duckdb: await installDuckDb() };
const results: SequenceResult[] = [];
const failed: number[] = [];
let nextSeed = firstSeed;

async function runWorker(): Promise<void> {
  while (nextSeed < firstSeed + count && (failed.length === 0 || values['keep-going'])) {
    const seed = nextSeed++;
    const result = await runSequence(seed, {
      programs,
      excludedOperations,
      ...(replaySeed !== undefined && { onStep: console.log }),
    });
    results.push(result);
    if (result.failure !== null) failed.push(seed);
    console.log(result.failure === null ? `seed ${seed} passed` : `\n${result.failure}\n`);
  }
}

await Promise.all(Array.from({ length: parseCount('jobs') ?? availableParallelism() }, runWorker));
if (replaySeed === undefined) {
  printCoverage(results);
  console.log(
    `\n${results.length - failed.length} of ${results.length} sequences passed (seeds ${firstSeed} to ${nextSeed - 1})`,
  );
  if (failed.length > 0) console.log(`failed seeds: ${failed.join(' ')}`);
}
process.exitCode = failed.length > 0 ? 1 : 0;
