/**
 * The test run behind `.ci/run`.
 *
 * --dry-run          prints the list of jobs without running it
 * --only LIST        runs only the jobs that match the comma-separated list (see `matchesJob`)
 * --skip LIST        omits the jobs that match the list
 * --setup-seconds N  the time that the run has already taken
 */
import { parseArgs } from 'node:util';
import { formatSeconds, printSummary, sumCounts } from '../test-report.ts';
import { listCiJobs, matchesJob, runCiJobs } from './ci-list.ts';
import { deriveSeed } from './git-tree.ts';
import { printStageDurations, runJob } from './job-runner.ts';
import { getJobName } from './jobs.ts';

const { values } = parseArgs({
  options: {
    'dry-run': { type: 'boolean' },
    only: { type: 'string' },
    skip: { type: 'string' },
    'setup-seconds': { type: 'string', default: '0' },
  },
});
const seed = deriveSeed('.');
const allJobs = listCiJobs(seed);
const only = values.only?.split(',');
const skip = values.skip?.split(',') ?? [];
const unmatched = only?.find((pattern) => !allJobs.some((job) => matchesJob(job, pattern)));
if (unmatched !== undefined) throw new Error(`--only: no job matches "${unmatched}": see --dry-run`);
const jobs = allJobs.filter((job) => {
  const isMatch = (pattern: string): boolean => matchesJob(job, pattern);
  return (only?.some(isMatch) ?? true) && !skip.some(isMatch);
});
if (jobs.length === 0) throw new Error('--skip omits every job');

console.log(`SEED=${seed}`);
if (values['dry-run'] === true) for (const job of jobs) console.log(`${job.priority}  ${getJobName(job)}`);
else await run();

async function run(): Promise<void> {
  const getElapsedSeconds = (): number => Number(values['setup-seconds']) + process.uptime();
  const results = await runCiJobs(jobs, {
    getElapsedSeconds,
    runJob: async (job, timeoutSeconds) => runJob(job, { env: { SEED: String(seed) }, timeoutSeconds }),
    log: console.log,
  });
  const finishedNames = new Set(results.map(getJobName));
  const omitted = jobs.filter((job) => !finishedNames.has(getJobName(job)));
  if (omitted.length > 0) {
    const names = omitted.map(({ id }) => id.replaceAll(/^test\/|\.test\.ts$/g, ''));
    console.log(`\nNot run for lack of time (${names.length}): ${names.join(', ')}\n\`make test-all\` runs every job.`);
  }
  if (jobs.length < allJobs.length) console.log(`\nThis is a partial run: ${jobs.length} of ${allJobs.length} jobs.`);
  printStageDurations(results);
  const requiredCount = jobs.filter(({ priority }) => priority === 'required').length;
  console.log(
    `${requiredCount} required and ${results.length - requiredCount} optional jobs ran in ` +
      formatSeconds(getElapsedSeconds()).trim(),
  );
  printSummary(sumCounts(results));
  // Node.js exits with 1 after a crash. A different code tells .ci/run that the summary was printed.
  if (process.exitCode !== 0) process.exitCode = 2;
}
