/** The list of a CI run: the required jobs, and then the others in seeded order for ten minutes. */
import { createHash } from 'node:crypto';
import { failSkippedTests, formatSeconds } from '../test-report.ts';
import type { JobResult } from './job-runner.ts';
import { getJobName, type Job, listJobs } from './jobs.ts';
import { listRequiredJobs } from './required-jobs.ts';

export interface CiJob extends Job {
  readonly priority: 'required' | 'optional';
}

export interface CiRunner {
  /** The time since `.ci/run` started. */
  getElapsedSeconds(): number;
  runJob(job: Job, timeoutSeconds: number): Promise<JobResult>;
  log(line: string): void;
}

/** The time for all optional jobs together. */
const optionalSeconds = 10 * 60;
/** Every job has ended by this time, so that the summary appears before CI's 90-minute limit. */
const deadlineSeconds = 87 * 60;
/** Its searches for new seeds can take hours. CI runs plant-rotation.test.ts instead. */
const allPlantsFile = 'test/sim/plants.test.ts';

export function listCiJobs(seed: number): CiJob[] {
  const required = listRequiredJobs();
  const requiredNames = new Set(required.map(getJobName));
  const getRank = ({ id }: Job): number => createHash('sha256').update(`${seed} ${id}`).digest().readUIntBE(0, 6);
  const optional = listJobs()
    .filter((job) => job.id !== allPlantsFile && !requiredNames.has(getJobName(job)))
    .toSorted((a, b) => getRank(a) - getRank(b));
  return [
    ...required.map((job): CiJob => ({ ...job, priority: 'required' })),
    ...optional.map((job): CiJob => ({ ...job, priority: 'optional' })),
  ];
}

/** A pattern is a priority, a stage, or a part of a test file's path that contains a slash, such as `system/kill`. */
export const matchesJob = (job: CiJob, pattern: string): boolean =>
  pattern.includes('/') ? job.id.includes(pattern) : pattern === job.stage || pattern === job.priority;

/** Runs the jobs in order, and returns their results. An optional job that is stopped at the deadline has none. */
export async function runCiJobs(jobs: readonly CiJob[], runner: CiRunner): Promise<JobResult[]> {
  let optionalDeadlineSeconds: number | null = null;
  const results: JobResult[] = [];
  for (const job of jobs) {
    const isOptional = job.priority === 'optional';
    const elapsedSeconds = runner.getElapsedSeconds();
    if (isOptional) optionalDeadlineSeconds ??= Math.min(elapsedSeconds + optionalSeconds, deadlineSeconds);
    const remainingSeconds = (optionalDeadlineSeconds ?? deadlineSeconds) - elapsedSeconds;
    if (isOptional && remainingSeconds <= 0) break;
    const name = getJobName(job);
    runner.log(`\n== ${name}`);
    const outcome = await runner.runJob(job, Math.max(1, remainingSeconds));
    if (isOptional && outcome.isTimedOut === true) {
      runner.log(`== ${name}: stopped at the deadline, without a result`);
      continue;
    }
    const result = isOptional ? outcome : failSkippedTests(outcome);
    const verdict = result.failures.length === 0 ? 'passed' : 'failed';
    runner.log(`== ${name} ${verdict} in ${formatSeconds(result.seconds).trim()}`);
    results.push(result);
  }
  return results;
}
