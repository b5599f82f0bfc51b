/**
 * Estimated job durations. They are checked in, so that CI's selection does not depend on the speed of the machine.
 * `.ci/run --durations` and `make test-all DURATIONS=1` refresh the table.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import type { FileCosts } from '../file-costs.ts';
import type { JobResult } from './job-runner.ts';
import { getJobName, listJobs, type Job } from './jobs.ts';
import { listRequiredJobs } from './required-jobs.ts';

/** Seconds on two cores, by job name. */
export type Durations = Readonly<Record<string, number>>;

export const durationsFile = 'test/tooling/pipeline/durations.json';

const coreCount = 2;

export const readDurations = (): Durations => JSON.parse(readFileSync(durationsFile, 'utf8')) as Durations;

export function recordDurations(results: readonly JobResult[]): void {
  const durations = mergeDurations(readDurations(), [...listJobs(), ...listRequiredJobs()], results);
  writeFileSync(durationsFile, `${JSON.stringify(durations, null, 2)}\n`);
  console.log(`Updated ${durationsFile}.`);
}

/**
 * Returns a function that estimates a job's duration in seconds. A job without a record counts as an average one.
 * `make test` grows with every test file, so the CPU time of its files is a lower bound.
 */
export function createEstimator(durations: Durations, fileCosts: FileCosts): (job: Job) => number {
  const sum = (table: Durations): number => Object.values(table).reduce((total, seconds) => total + seconds, 0);
  const meanSeconds = sum(durations) / Object.keys(durations).length;
  return (job) =>
    Math.max(durations[getJobName(job)] ?? meanSeconds, job.stage === 'test' ? sum(fileCosts) / coreCount : 0);
}

/**
 * Records the duration of each job that passed, and drops jobs that no longer exist. An interop estimate never
 * decreases, because CI installs the third-party programs on every run, while a developer's machine has usually cached
 * them.
 */
export function mergeDurations(previous: Durations, jobs: readonly Job[], results: readonly JobResult[]): Durations {
  const passed = results.filter(({ failures, skipped }) => failures.length + skipped.length === 0);
  const entries = jobs.flatMap((job) => {
    const name = getJobName(job);
    const result = passed.find((candidate) => getJobName(candidate) === name);
    const minSeconds = job.stage === 'interop' ? (previous[name] ?? 0) : 0;
    const seconds = result === undefined ? previous[name] : Math.max(minSeconds, Math.ceil(result.seconds));
    return seconds === undefined ? [] : [[name, seconds] as const];
  });
  return Object.fromEntries(entries);
}
