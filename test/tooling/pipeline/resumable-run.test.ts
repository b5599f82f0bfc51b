import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { beforeEach, expect, it } from 'vitest';
import { createTestDirectory } from '../../support/fixtures.ts';
import type { JobResult } from './job-runner.ts';
import type { Job } from './jobs.ts';
import { runResumably, type ResumableRunResult } from './resumable-run.ts';

const jobs: readonly Job[] = [
  { id: 'a', stage: 'deep' },
  { id: 'b', stage: 'deep' },
  { id: 'c', stage: 'interop' },
];
const pass = (job: Job): JobResult => ({ ...job, passed: 1, failures: [], skipped: [], seconds: 10 });
let stateFile = '';
/** Stands in for the hash of the working tree and the seed, under which results are saved. */
let key = '';

beforeEach(() => {
  stateFile = join(createTestDirectory('resume'), 'state.json');
  key = 'first';
});

/** Runs the jobs. `runB` decides the outcome of job b; the others pass. */
async function run(runB = (): Partial<JobResult> => ({})): Promise<ResumableRunResult & { started: string[] }> {
  const started: string[] = [];
  const runJob = async (job: Job): Promise<JobResult> => {
    started.push(job.id);
    return { ...pass(job), ...(job.id === 'b' && runB()) };
  };
  return { ...(await runResumably(jobs, { stateFile, computeKey: () => key, runJob, log: () => {} })), started };
}

it('resumes at the interrupted job, and still counts the earlier results', async () => {
  await expect(
    run(() => {
      throw new Error('interrupted');
    }),
  ).rejects.toThrow('interrupted');
  expect(await run()).toEqual({ started: ['b', 'c'], results: jobs.map(pass), isConsistent: true });
});

it('continues after a failure, and repeats only the failed job', async () => {
  expect((await run(() => ({ failures: ['broken'] }))).started).toEqual(['a', 'b', 'c']);
  expect((await run()).started).toEqual(['b']);
});

it('reports a skipped test as a failure with its name and reason', async () => {
  const { results } = await run(() => ({ skipped: [{ file: 'b.test.ts', name: 'upgrade', reason: 'needs root' }] }));
  expect(results[1]?.failures).toEqual([expect.stringMatching(/b\.test\.ts.*upgrade.*needs root/)]);
  expect((await run()).started).toEqual(['b']);
});

it('reuses nothing under a different key', async () => {
  await run();
  key = 'second';
  expect((await run()).started).toEqual(['a', 'b', 'c']);
});

it('saves no results after the key changes during a run', async () => {
  const { isConsistent } = await run(() => {
    key = 'second';
    return {};
  });
  expect(isConsistent).toBe(false);
  key = 'first';
  expect((await run()).started).toEqual(['b', 'c']);
});

it('starts afresh if the state file is corrupt', async () => {
  writeFileSync(stateFile, '{"key":');
  expect((await run()).started).toEqual(['a', 'b', 'c']);
});

it('overlaps deep jobs with other jobs, but never two jobs of the other stages', async () => {
  const mixed: readonly Job[] = [
    { id: 'packages', stage: 'packages' },
    { id: 'containers', stage: 'containers' },
    ...jobs,
  ];
  const running = new Set<Job>();
  const overlaps: string[][] = [];
  const runJob = async (job: Job): Promise<JobResult> => {
    running.add(job);
    overlaps.push(Array.from(running, ({ stage }) => stage));
    await setImmediate();
    running.delete(job);
    return pass(job);
  };
  const { results } = await runResumably(mixed, {
    stateFile,
    computeKey: () => key,
    runJob,
    log: () => {},
    concurrency: 2,
  });
  expect(results).toEqual(mixed.map(pass));
  expect(Math.max(...overlaps.map((stages) => stages.length))).toBe(2);
  expect(overlaps.filter((stages) => stages.filter((stage) => stage !== 'deep').length > 1)).toEqual([]);
});
