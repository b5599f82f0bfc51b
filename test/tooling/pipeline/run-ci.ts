/**
 * The test run behind `.ci/run`: the required jobs, then as many others as fit in the time budget.
 *
 * --dry-run      prints the plan without running it
 * --base COMMIT  selects by the changes since COMMIT, instead of those of the last day
 * --only LIST    runs only the planned jobs that match the comma-separated list (see `matchesJob`)
 * --skip LIST    omits the planned jobs that match the list
 * --durations    records the duration of each job that passes
 */
import { parseArgs } from 'node:util';
import { plantedBugs } from '../../sim/plants.ts';
import { readFileCosts } from '../file-costs.ts';
import { failSkippedTests, formatSeconds, printSummary, sumCounts } from '../test-report.ts';
import { createEstimator, durationsFile, readDurations, recordDurations } from './durations.ts';
import { deriveSeed, findBaseCommit, listChangedFiles } from './git-tree.ts';
import { printStageDurations, runJob, type JobResult } from './job-runner.ts';
import { getJobName, listJobs, type Job } from './jobs.ts';
import { assessRelevance } from './relevance.ts';
import { listRequiredJobs } from './required-jobs.ts';
import { matchesJob, selectJobs, sumEstimates, type Candidate } from './selection.ts';

/** CI should finish in 55 minutes, three of which are reserved for installing dependencies on a fresh machine. */
const budgetSeconds = 52 * 60;
/** An optional job starts only if it should end by this time, and is stopped if it does not. */
const optionalDeadlineSeconds = 60 * 60;
/** A required job that is still running at this time fails, so that the summary appears before CI's 90-minute limit. */
const requiredDeadlineSeconds = 80 * 60;
/** Its searches for new seeds can take hours. CI runs plant-rotation.test.ts instead. */
const allPlantsFile = 'test/sim/plants.test.ts';

const { values } = parseArgs({
  options: {
    'dry-run': { type: 'boolean' },
    base: { type: 'string' },
    only: { type: 'string' },
    skip: { type: 'string' },
    durations: { type: 'boolean' },
  },
});
// No test reads the duration table, so refreshing it keeps the seed.
const seed = deriveSeed('.', [durationsFile]);
const base = values.base ?? findBaseCommit('.');
const changedFiles = listChangedFiles('.', base);
const estimateSeconds = createEstimator(readDurations(), readFileCosts());

const requiredJobs = listRequiredJobs();
const optionalJobs = listJobs().filter((job) => job.id !== allPlantsFile && !hasJob(requiredJobs, job));
const candidates = [...requiredJobs, ...optionalJobs].map((job) => ({
  ...job,
  isRequired: requiredJobs.includes(job),
  estimatedSeconds: estimateSeconds(job),
  relevance: assessRelevance(job, changedFiles),
}));
const fullPlan = selectJobs(candidates, seed, budgetSeconds);
const only = values.only?.split(',');
const skip = values.skip?.split(',') ?? [];
const unmatched = only?.find((pattern) => !fullPlan.some((job) => matchesJob(job, pattern)));
if (unmatched !== undefined) throw new Error(`--only: no planned job matches "${unmatched}": see --dry-run`);
const plan = fullPlan.filter((job) => {
  const isMatch = (pattern: string): boolean => matchesJob(job, pattern);
  return (only?.some(isMatch) ?? true) && !skip.some(isMatch);
});
if (plan.length === 0) throw new Error('--skip omits every job');

console.log(`SEED=${seed}`);
console.log(
  base === null
    ? 'The history is too short: all files count as changed.'
    : `Files changed since ${base}: ${changedFiles.length}`,
);
console.log('\nPlan, with estimated durations (m:ss):');
for (const job of plan)
  console.log(`${formatSeconds(job.estimatedSeconds)}  ${job.reason.padEnd(8)}  ${getJobName(job)}`);
const requiredSeconds = sumEstimates(plan.filter((job) => job.isRequired));
console.log(`${formatSeconds(sumEstimates(plan))}  total, of which ${formatSeconds(requiredSeconds).trim()} required`);

if (values['dry-run'] === true) printOmitted(plan);
else await runPlan();

async function runPlan(): Promise<void> {
  // CHANGED_FILES gets only the paths of planted bugs, because Linux limits a variable to 128 KiB.
  const plantedFiles = changedFiles.filter((path) => plantedBugs.some(({ file }) => file === path));
  const env = { SEED: String(seed), CHANGED_FILES: plantedFiles.join('\n') };
  const results: JobResult[] = [];
  for (const job of plan) {
    const name = getJobName(job);
    const remainingSeconds = (job.isRequired ? requiredDeadlineSeconds : optionalDeadlineSeconds) - process.uptime();
    if (!job.isRequired && job.estimatedSeconds > remainingSeconds) {
      console.log(`\n== ${name}: not started, because too little time is left`);
      continue;
    }
    console.log(`\n== ${name}`);
    const outcome = await runJob(job, { env, timeoutSeconds: Math.max(1, remainingSeconds) });
    if (!job.isRequired && outcome.isTimedOut === true) {
      console.log(`== ${name}: stopped without a result, because the time for optional jobs is up`);
      continue;
    }
    const result = job.isRequired ? failSkippedTests(outcome) : outcome;
    const verdict = result.failures.length === 0 ? 'passed' : 'failed';
    console.log(`== ${name} ${verdict} in ${formatSeconds(result.seconds).trim()}`);
    results.push(result);
  }
  if (values.durations === true) recordDurations(results);
  printOmitted(results);
  printStageDurations(results);
  printSummary(sumCounts(results));
  // Node.js exits with 1 after a crash. A different code tells .ci/run that the summary was printed.
  if (process.exitCode !== 0) process.exitCode = 2;
}

function hasJob(jobs: readonly Job[], job: Job): boolean {
  return jobs.some((other) => getJobName(other) === getJobName(job));
}

function printOmitted(includedJobs: readonly Job[]): void {
  if (plan.length < fullPlan.length) {
    console.log(`\nThis is a partial run: ${includedJobs.length} of ${fullPlan.length} planned jobs.`);
    return;
  }
  const omittedJobs = candidates.filter((job) => !hasJob(includedJobs, job));
  const printGroup = (title: string, jobs: readonly Candidate[]): void => {
    const names = jobs.map(({ id }) => id.replaceAll(/^test\/|\.test\.ts$/g, ''));
    if (names.length > 0) console.log(`\n${title} (${names.length}): ${names.join(', ')}`);
  };
  printGroup(
    'Not run for lack of time, although affected by the changes',
    omittedJobs.filter((job) => job.relevance !== 'none'),
  );
  printGroup(
    'Not run, and not affected by the changes',
    omittedJobs.filter((job) => job.relevance === 'none'),
  );
  console.log('\n`make test-all` runs every job.');
}
