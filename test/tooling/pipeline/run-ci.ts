/**
 * The test run behind `.ci/run`: the required jobs, then as many others as fit in the time budget.
 *
 * --dry-run      prints the plan without running it
 * --base COMMIT  selects by the changes since COMMIT, instead of those of the last day
 */
import { parseArgs } from 'node:util';
import { plantedBugs } from '../../sim/plants.ts';
import { formatSeconds, printSummary, sumCounts } from '../test-report.ts';
import { estimateSeconds, readDurations } from './durations.ts';
import { deriveSeed, findBaseCommit, listChangedFiles } from './git-tree.ts';
import { printStageDurations, runJob, type JobResult } from './job-runner.ts';
import { isPlantJob, listJobs, type Job } from './jobs.ts';
import { assessRelevance, isPlantInput } from './relevance.ts';
import { selectJobs, sumEstimates, type Candidate } from './selection.ts';

/** CI should finish in 25 minutes, two of which are reserved for installing dependencies on a fresh machine. */
const budgetSeconds = 23 * 60;
/** If the estimates are too low, optional jobs are dropped to end the run near this time. */
const softDeadlineSeconds = 30 * 60;
/** A job that is still running at this time fails, so that the summary appears before CI's limit of 90 minutes. */
const hardDeadlineSeconds = 80 * 60;
/** The planted bugs stop searching for new seeds this long after their job starts. */
const plantSearchSeconds = 15 * 60;

const { values } = parseArgs({ options: { 'dry-run': { type: 'boolean' }, base: { type: 'string' } } });
const seed = deriveSeed('.');
const base = values.base ?? findBaseCommit('.');
const changedFiles = listChangedFiles('.', base);
// CHANGED_FILES selects the planted bugs to run. It gets only the relevant paths: Linux limits a variable to 128 KiB.
const plantInputs = changedFiles.filter(isPlantInput);
const durations = readDurations();

const candidates = listJobs().map((job) => ({
  ...job,
  estimatedSeconds: estimateSeconds(durations, job) * (isPlantJob(job) ? estimatePlantFraction() : 1),
  relevance: assessRelevance(job, changedFiles),
}));
const plan = selectJobs(candidates, seed, budgetSeconds);

console.log(`SEED=${seed}`);
console.log(
  base === null
    ? 'The history is too short: all files count as changed.'
    : `Files changed since ${base}: ${changedFiles.length}`,
);
console.log('\nPlan, with estimated durations (m:ss):');
for (const job of plan) console.log(`${formatSeconds(job.estimatedSeconds)}  ${job.reason.padEnd(8)}  ${job.id}`);
console.log(`${formatSeconds(sumEstimates(plan))}  total`);

if (values['dry-run'] === true) printOmitted(plan);
else await runPlan();

async function runPlan(): Promise<void> {
  // If no input of the planted bugs changed, their jobs can only have been selected by the rotation. CHANGED_FILES then
  // stays unset, so that all planted bugs run.
  const env = {
    SEED: String(seed),
    PLANT_SEARCH_SECONDS: String(plantSearchSeconds),
    ...(plantInputs.length > 0 && { CHANGED_FILES: plantInputs.join('\n') }),
  };
  const results: JobResult[] = [];
  for (const job of plan) {
    const elapsedSeconds = process.uptime();
    // The estimate is capped, so that a job that alone exceeds the budget can still run when the rotation selects it.
    const endSeconds = elapsedSeconds + Math.min(job.estimatedSeconds, softDeadlineSeconds - budgetSeconds);
    if (job.reason !== 'required' && endSeconds > softDeadlineSeconds) {
      console.log(`\n== ${job.id}: not started, because the run is behind schedule`);
      continue;
    }
    console.log(`\n== ${job.id}`);
    const result = await runJob(job, { env, timeoutSeconds: Math.max(1, hardDeadlineSeconds - elapsedSeconds) });
    console.log(`== ${job.id} took ${formatSeconds(result.seconds).trim()}`);
    results.push(result);
  }
  printOmitted(results);
  printStageDurations(results);
  printSummary(sumCounts(results));
  // Node.js exits with 1 after a crash. A different code tells .ci/run that the summary was printed.
  if (process.exitCode !== 0) process.exitCode = 2;
}

/** Returns the fraction of the planted bugs that CHANGED_FILES selects, with a floor for startup costs. */
function estimatePlantFraction(): number {
  if (plantInputs.length === 0 || plantInputs.some((path) => path.startsWith('test/sim/'))) return 1;
  return Math.max(0.1, plantedBugs.filter(({ file }) => plantInputs.includes(file)).length / plantedBugs.length);
}

function printOmitted(includedJobs: readonly Job[]): void {
  const omittedJobs = candidates.filter((job) => !includedJobs.some(({ id }) => id === job.id));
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
