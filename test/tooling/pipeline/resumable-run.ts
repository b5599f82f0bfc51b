/**
 * Runs jobs in order, and saves the result of each job that passes, so that an interrupted run can resume.
 *
 * Results are saved under a key that identifies the code and the seed. A result is saved only if the key was the same
 * before and after the job, and is reused only under that key. Failures are never saved, and a skipped test is a
 * failure.
 */
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { failSkippedTests, formatSeconds } from '../test-report.ts';
import type { JobResult } from './job-runner.ts';
import type { Job } from './jobs.ts';

interface SavedRunState {
  readonly key: string;
  readonly passed: readonly JobResult[];
}

export interface ResumableRunOptions {
  readonly stateFile: string;
  /** Identifies everything that the results depend on. */
  readonly computeKey: () => string;
  readonly runJob: (job: Job) => Promise<JobResult>;
  readonly log: (line: string) => void;
  /** The number of jobs that may run at once. */
  readonly concurrency?: number;
}

export interface ResumableRunResult {
  readonly results: readonly JobResult[];
  /** False if the key changed during the run, so that the results do not describe one version of the code. */
  readonly isConsistent: boolean;
}

export async function runResumably(jobs: readonly Job[], options: ResumableRunOptions): Promise<ResumableRunResult> {
  const { stateFile, computeKey, runJob, log, concurrency = 1 } = options;
  const key = computeKey();
  const passed = [...readPassedJobs(stateFile, key)];
  if (passed.length > 0) log(`Resuming. Jobs that already passed with this tree and seed: ${passed.length}`);
  const results = new Map(passed.map((result) => [result.id, result]));
  const pendingJobs = jobs.filter(({ id }) => !results.has(id));
  let isConsistent = true;

  const run = async (job: Job): Promise<void> => {
    log(`\n== ${job.id} (${jobs.length - pendingJobs.length}/${jobs.length})`);
    const result = failSkippedTests(await runJob(job));
    log(`== ${job.id} ${result.failures.length > 0 ? 'failed after' : 'took'} ${formatSeconds(result.seconds).trim()}`);
    results.set(job.id, result);
    if (isConsistent && computeKey() !== key) {
      isConsistent = false;
      log('The working tree has changed. The run continues, but it will fail, and further results are not saved.');
    }
    if (!isConsistent || result.failures.length > 0) return;
    passed.push(result);
    // The rename is atomic, so an interruption cannot leave a partial file.
    writeFileSync(`${stateFile}.tmp`, JSON.stringify({ key, passed } satisfies SavedRunState));
    renameSync(`${stateFile}.tmp`, stateFile);
  };
  const runPendingJobs = async (canRun: (job: Job) => boolean): Promise<void> => {
    for (let job = pendingJobs.find(canRun); job !== undefined; job = pendingJobs.find(canRun)) {
      pendingJobs.splice(pendingJobs.indexOf(job), 1);
      await run(job);
    }
  };

  // The stages other than `deep` share dist/, the package manager and the cache of third-party programs, so only the
  // first worker runs them.
  const extraWorkers = Array.from({ length: concurrency - 1 }, async () =>
    runPendingJobs(({ stage }) => stage === 'deep'),
  );
  await Promise.all([runPendingJobs(() => true), ...extraWorkers]);
  return { results: jobs.flatMap(({ id }) => results.get(id) ?? []), isConsistent };
}

function readPassedJobs(stateFile: string, key: string): readonly JobResult[] {
  if (!existsSync(stateFile)) return [];
  try {
    const state = JSON.parse(readFileSync(stateFile, 'utf8')) as SavedRunState;
    return state.key === key ? state.passed : [];
  } catch {
    // A corrupt file, for example after a power loss, only costs a fresh start.
    return [];
  }
}
