import { expect, it } from 'vitest';
import { type CiJob, listCiJobs, runCiJobs } from './ci-list.ts';
import { getJobName, listJobs } from './jobs.ts';
import { listRequiredJobs } from './required-jobs.ts';

interface FakeJob extends CiJob {
  readonly minutes: number;
}

const required = (id: string, minutes: number): FakeJob => ({ id, stage: 'deep', priority: 'required', minutes });
const optional = (id: string, minutes: number): FakeJob => ({ id, stage: 'deep', priority: 'optional', minutes });

/** Runs the jobs on a simulated clock. */
async function simulateRun(jobs: readonly FakeJob[]): Promise<object> {
  const started: string[] = [];
  let elapsedSeconds = 0;
  const results = await runCiJobs(jobs, {
    getElapsedSeconds: () => elapsedSeconds,
    runJob: (job, timeoutSeconds) => {
      const neededSeconds = 60 * (jobs.find(({ id }) => id === job.id)?.minutes ?? 0);
      const seconds = Math.min(neededSeconds, timeoutSeconds);
      const isTimedOut = seconds < neededSeconds;
      started.push(job.id);
      elapsedSeconds += seconds;
      const failures = isTimedOut ? ['timed out'] : [];
      return Promise.resolve({ ...job, passed: 1, failures, skipped: [], seconds, isTimedOut });
    },
    log: () => {},
  });
  const failed = results.filter(({ failures }) => failures.length > 0).map(({ id }) => id);
  return { started, failed, minutes: Math.round(elapsedSeconds / 60) };
}

it('lists the required jobs first, and then every other job except the full run of planted bugs', () => {
  const names = listCiJobs(1).map(getJobName);
  const requiredNames = listRequiredJobs().map(getJobName);
  expect(names.slice(0, requiredNames.length)).toEqual(requiredNames);
  expect(new Set(names).size).toBe(names.length);
  expect(listJobs().filter((job) => !names.includes(getJobName(job)))).toMatchObject([
    { id: 'test/sim/plants.test.ts' },
  ]);
});

it('orders the optional jobs by the seed', () => {
  expect(listCiJobs(1)).toEqual(listCiJobs(1));
  expect(listCiJobs(1)).not.toEqual(listCiJobs(2));
});

it.each([
  {
    scenario: 'runs optional jobs for ten minutes after the required ones',
    jobs: [required('a', 20), optional('b', 9), optional('c', 1), optional('d', 1)],
    expected: { started: ['a', 'b', 'c'], failed: [], minutes: 30 },
  },
  {
    scenario: 'stops an optional job after those ten minutes without failing',
    jobs: [required('a', 40), optional('b', 100), optional('c', 1)],
    expected: { started: ['a', 'b'], failed: [], minutes: 50 },
  },
  {
    scenario: 'stops an optional job at minute 87 without failing',
    jobs: [required('a', 60), required('b', 22), optional('c', 9), optional('d', 1)],
    expected: { started: ['a', 'b', 'c'], failed: [], minutes: 87 },
  },
  {
    scenario: 'fails a required job at minute 87',
    jobs: [required('a', 100), optional('b', 1)],
    expected: { started: ['a'], failed: ['a'], minutes: 87 },
  },
])('$scenario', async ({ jobs, expected }) => {
  expect(await simulateRun(jobs)).toEqual(expected);
});
