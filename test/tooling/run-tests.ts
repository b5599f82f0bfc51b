/**
 * Runs the vitest projects named on the command line, and ends with `N passed, N failed`.
 *
 * --only TEXT   runs only the files whose path contains TEXT
 * --quick       runs only the files that test-files.ts selects, and one simulator seed
 * --slowest N   lists the N slowest files
 */
import { appendFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { testSeed } from '../support/seeded-random.ts';
import { countsFileVariable } from './pipeline/job-runner.ts';
import { listTestFiles, selectQuickFiles } from './test-files.ts';
import { printSummary, type SkippedTest, type TestCounts } from './test-report.ts';
import { runVitest } from './vitest-run.ts';

const { values, positionals: projects } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: 'string', multiple: true, default: [] },
    quick: { type: 'boolean', default: false },
    slowest: { type: 'string', default: '0' },
  },
});
const countsFile = process.env[countsFileVariable];
// A test that starts this script must not add to the counts of the outer run.
delete process.env[countsFileVariable];
process.env['SEED'] = String(testSeed);

const filters = values.quick ? selectQuickFiles(listTestFiles()) : values.only;
if (values.quick) {
  process.env['SIM_SEEDS'] ??= '1';
  console.log(`omitting ${listTestFiles().length - filters.length} slow test files; FULL=1 includes them`);
}

const { passed, failures, skipped, durations, rerunCommands } = runVitest(projects, filters);

// A quick tier may leave a test to the deep tier with `runIf(isDeep)`. Every other skip is reported.
const isQuickTier = projects.every((name) => ['unit', 'sim', 'stories'].includes(name));
const isDeferred = ({ reason }: SkippedTest): boolean => isQuickTier && reason.includes('isDeep');
const counts: TestCounts = { passed, failures, skipped: skipped.filter((test) => !isDeferred(test)) };

for (const { file, seconds } of durations.toSorted((a, b) => b.seconds - a.seconds).slice(0, Number(values.slowest)))
  console.log(`${seconds.toFixed(1).padStart(7)} s  ${file}`);
for (const command of rerunCommands) console.log(`to repeat: SEED=${process.env['SEED']} ${command}`);
if (countsFile !== undefined) appendFileSync(countsFile, `${JSON.stringify(counts)}\n`);
printSummary(counts);
