/**
 * Runs jobs in order, and saves each pass so that an interrupted run can resume.
 *
 * A result is saved only if the key was the same before and after the job, and is reused only under that key. Failures are
 * never saved, and a skipped test is a failure.
 */
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { formatSeconds, formatSkip } from '../test-report.ts';
import type { JobResult } from './job-runner.ts';
import type { Job } from './jobs.ts';

interface State {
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
  const pending = jobs.filter(({ id }) => !results.has(id));
  let isConsistent = true;

  const run = async (job: Job): Promise<void> => {
    log(`\n== ${job.id} (${jobs.length - pending.length}/${jobs.length})`);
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
    writeFileSync(`${stateFile}.tmp`, JSON.stringify({ key, passed } satisfies State));
    renameSync(`${stateFile}.tmp`, stateFile);
  };
  const drain = async (canRun: (job: Job) => boolean): Promise<void> => {
    for (let job = pending.find(canRun); job !== undefined; job = pending.find(canRun)) {
      pending.splice(pending.indexOf(job), 1);
      await run(job);
    }
  };

  // The other stages share dist/, the package manager and the cache of interop peers, so only the first worker runs them.
  const extraWorkers = Array.from({ length: concurrency - 1 }, async () => drain(({ stage }) => stage === 'deep'));
  await Promise.all([drain(() => true), ...extraWorkers]);
  return { results: jobs.flatMap(({ id }) => results.get(id) ?? []), isConsistent };
}

function failSkippedTests(result: JobResult): JobResult {
  const skips = result.skipped.map((test) => `skipped ${formatSkip(test)}`);
  return { ...result, failures: [...result.failures, ...skips], skipped: [] };
}

function readPassedJobs(stateFile: string, key: string): readonly JobResult[] {
  if (!existsSync(stateFile)) return [];
  try {
    const state = JSON.parse(readFileSync(stateFile, 'utf8')) as State;
    return state.key === key ? state.passed : [];
  } catch {
    // A corrupt file, for example after a power loss, only costs a fresh start.
    return [];
  }
}
