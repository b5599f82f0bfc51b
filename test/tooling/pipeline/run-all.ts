/**
 * `make test-all`: runs every job, and resumes an earlier run of the same tree and seed.
 *
 * --fresh      discards the saved results first
 * --jobs N     runs up to N jobs at once
 * --only TEXT  runs only the jobs whose ID contains TEXT
 */
import { rmSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { testSeed } from '../../support/seeded-random.ts';
import { toFailureCounts, printSummary, sumCounts } from '../test-report.ts';
import { hashWorkTree } from './git-tree.ts';
import { printStageDurations, runJob } from './job-runner.ts';
import { listJobs } from './jobs.ts';
import { runResumably } from './resumable-run.ts';

const stateFile = '.test-all.json';

const { values } = parseArgs({
  options: {
    fresh: { type: 'boolean' },
    jobs: { type: 'string', default: '1' },
    only: { type: 'string', default: '' },
  },
});
const concurrency = Number(values.jobs);
if (!Number.isInteger(concurrency) || concurrency < 1)
  throw new Error(`JOBS must be a positive integer, not "${values.jobs}"`);
if (values.fresh === true) rmSync(stateFile, { force: true });

const allJobs = listJobs();
const jobs = allJobs.filter(({ id }) => id.includes(values.only));
console.log(`SEED=${testSeed}`);
const { results, isConsistent } = await runResumably(jobs, {
  stateFile,
  computeKey: () => `${hashWorkTree('.')} ${testSeed}`,
  runJob: async (job) => runJob(job, { env: { SEED: String(testSeed) }, bufferOutput: concurrency > 1 }),
  concurrency,
  log: console.log,
});

printStageDurations(results);
if (jobs.length < allJobs.length) console.log(`This was a partial run: ${jobs.length} of ${allJobs.length} jobs.`);
printSummary(
  sumCounts([
    ...results,
    ...(jobs.length > 0 ? [] : [toFailureCounts(`no job matches "${values.only}"`)]),
    ...(isConsistent ? [] : [toFailureCounts('the working tree changed during the run: run `make test-all` again')]),
  ]),
);
