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
}

export interface ResumableRunResult {
  readonly results: readonly JobResult[];
  /** False if the key changed during the run, so that the results do not describe one version of the code. */
  readonly isConsistent: boolean;
}

export async function runResumably(jobs: readonly Job[], options: ResumableRunOptions): Promise<ResumableRunResult> {
  const { stateFile, computeKey, runJob, log } = options;
  const key = computeKey();
  const passed = [...readPassedJobs(stateFile, key)];
  if (passed.length > 0) log(`Resuming. Jobs that already passed with this tree and seed: ${passed.length}`);
  const results: JobResult[] = [];
  let isConsistent = true;
  for (const [index, job] of jobs.entries()) {
    const saved = passed.find(({ id }) => id === job.id);
    if (saved !== undefined) {
      results.push(saved);
      continue;
    }
    log(`\n== ${job.id} (${index + 1}/${jobs.length})`);
    const result = failSkippedTests(await runJob(job));
    log(`== ${job.id} took ${formatSeconds(result.seconds).trim()}`);
    results.push(result);
    if (isConsistent && computeKey() !== key) {
      isConsistent = false;
      log('The working tree has changed. The run continues, but it will fail, and further results are not saved.');
    }
    if (!isConsistent || result.failures.length > 0) continue;
    passed.push(result);
    // The rename is atomic, so an interruption cannot leave a partial file.
    writeFileSync(`${stateFile}.tmp`, JSON.stringify({ key, passed } satisfies State));
    renameSync(`${stateFile}.tmp`, stateFile);
  }
  return { results, isConsistent };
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
