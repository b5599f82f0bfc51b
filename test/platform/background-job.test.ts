/** The lifecycle that all background jobs share. */
import { expect, test, vi } from 'vitest';
import { type Logger, silentLogger } from '../../src/common/logger.ts';
import { BackgroundJob, type BackgroundJobOptions } from '../../src/platform/background-job.ts';
import { Backoff } from '../../src/platform/backoff.ts';

function createJob(options: Partial<BackgroundJobOptions> = {}) {
  let second = 0;
  const warn = vi.fn<Logger['warn']>();
  const clock = { monotonicMs: () => second * 1_000, nowMs: () => second * 1_000 };
  const job = new BackgroundJob({
    name: 'test',
    clock,
    logger: { ...silentLogger, warn },
    failureMessage: 'failed',
    ...options,
  });
  /** Polls once per second, and returns the seconds at which a run started. */
  const pollUntil = async (endSecond: number, outcome: 'failure' | 'success'): Promise<number[]> => {
    const starts: number[] = [];
    const work = async (): Promise<void> => {
      starts.push(second);
      if (outcome === 'failure') throw new Error('disk full');
    };
    for (; second < endSecond; second += 1) {
      job.poll(work);
      await job.idle();
    }
    return starts;
  };
  return { job, warn, pollUntil };
}

test('backs off after each failure, and returns to its interval after a success', async () => {
  const { job, pollUntil } = createJob({ backoff: new Backoff(2_000, 8_000) });
  expect(await pollUntil(21, 'failure')).toEqual([0, 4, 12, 20]);
  expect(job.status).toMatchObject({ failureCount: 4, lastSuccessMs: null });
  expect(await pollUntil(33, 'success')).toEqual([28, 30, 32]);
  expect(job.status).toMatchObject({ failureCount: 4, lastSuccessMs: 32_000 });
});

test('a cooldown delays only the run after a failure', async () => {
  const { pollUntil } = createJob({ cooldownMs: 3_000 });
  expect(await pollUntil(4, 'failure')).toEqual([0, 3]);
  expect(await pollUntil(8, 'success')).toEqual([6, 7]);
});

test('warns once a minute for as long as it fails', async () => {
  const { warn, pollUntil } = createJob();
  await pollUntil(150, 'failure');
  expect(warn.mock.calls.map(([fields]) => fields)).toEqual(
    [1, 61, 121].map((failures) => ({ job: 'test', error: 'disk full', failures })),
  );
});

test('counts a permanent failure, and leaves its report to the owner', async () => {
  const onError = vi.fn<(error: Error) => void>();
  const { job, warn, pollUntil } = createJob({ isPermanent: () => true, onError });
  await pollUntil(1, 'failure');
  expect(job.status.failureCount).toBe(1);
  expect(onError).toHaveBeenCalledOnce();
  expect(warn).not.toHaveBeenCalled();
});

test.each(['resolve', 'reject'] as const)(
  'runs one at a time, and ignores a run that `stop` makes %s',
  async (outcome) => {
    const pending = Promise.withResolvers<void>();
    const work = vi.fn<() => Promise<void>>(() => pending.promise);
    const { job } = createJob({ onStop: pending[outcome] });
    job.poll(work);
    job.poll(work);
    const joined = job.run(work);
    job.stop();
    await joined;
    job.poll(work);
    await job.run(work);
    expect(work).toHaveBeenCalledOnce();
    expect(job.status).toMatchObject({ failureCount: 0, lastSuccessMs: null });
  },
);
