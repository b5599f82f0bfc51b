/**
 * Estimated job durations. They are checked in, so that CI's selection does not depend on the speed of the machine.
 * `make test-all DURATIONS=1` refreshes the table.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import type { JobResult } from './job-runner.ts';
import { isPlantJob, type Job, type Stage } from './jobs.ts';

/** Seconds on two cores, by job ID. */
export type Durations = Readonly<Record<string, number>>;

export const durationsFile = 'test/tooling/pipeline/durations.json';

/** Rough estimates for jobs that have not been measured yet. */
const defaultSeconds: Readonly<Record<Stage | 'plants', number>> = {
  test: 300,
  browser: 300,
  packages: 240,
  containers: 300,
  interop: 300,
  deep: 60,
  plants: 300,
};

export const readDurations = (): Durations => JSON.parse(readFileSync(durationsFile, 'utf8')) as Durations;

export function writeDurations(durations: Durations): void {
  writeFileSync(durationsFile, `${JSON.stringify(durations, null, 2)}\n`);
}

export function estimateSeconds(durations: Durations, job: Job): number {
  return durations[job.id] ?? defaultSeconds[isPlantJob(job) ? 'plants' : job.stage];
}

/**
 * Records the duration of each job that passed, and drops jobs that no longer exist. An interop estimate never
 * decreases, because CI installs the third-party programs on every run, while a developer's machine has usually cached
 * them.
 */
export function mergeDurations(previous: Durations, jobs: readonly Job[], results: readonly JobResult[]): Durations {
  const entries = jobs.flatMap(({ id, stage }) => {
    const result = results.find((candidate) => candidate.id === id && candidate.failures.length === 0);
    const minSeconds = stage === 'interop' ? (previous[id] ?? 0) : 0;
    const seconds = result === undefined ? previous[id] : Math.max(minSeconds, Math.ceil(result.seconds));
    return seconds === undefined ? [] : [[id, seconds] as const];
  });
  return Object.fromEntries(entries);
}
