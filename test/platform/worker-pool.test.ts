import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { TaskTimeoutError, WorkerCrashError } from '../../src/platform/compute.ts';
import { runSync } from '../../src/platform/executor.ts';
import { handOver, markExclusive } from '../../src/platform/handed-over-buffers.ts';
import { realClock } from '../../src/platform/real/clock.ts';
import { realCodec } from '../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../src/platform/real/executor.ts';
import { startWorkerThread } from '../../src/platform/real/worker-threads.ts';
import { sleep } from '../../src/platform/timers.ts';
import { type WorkerHandle, WorkerPool } from '../../src/platform/worker-pool.ts';
import { CorruptionError } from '../../src/store/storage-errors.ts';
import { SimCompute } from '../sim/platform/compute.ts';
import { SimulatedMachine } from '../store/simulated-machine.ts';
import { countTask, discardTask, failTask, readTask } from './test-tasks.ts';

const withPool = (options: ConstructorParameters<typeof SimCompute>[3], body: (pool: SimCompute) => Promise<void>) =>
  new SimulatedMachine(1).run(({ platform: { process, clock, random } }) =>
    body(new SimCompute(process, clock, random, options)),
  );

test('starts no worker for light work, and moves a long task to the first one', () =>
  withPool({ workerCount: 4, inlineBudgetMs: 50 }, async (pool) => {
    await pool.run(countTask, 10);
    expect(pool.threads.runners.size).toBe(0);
    expect(await pool.run(countTask, 5_000)).toBe(1);
    expect(pool.threads.runners.size).toBe(1);
    await Promise.all(Array.from({ length: 9 }, () => pool.run(countTask, 10)));
    expect(pool.threads.runners.size).toBe(4);
  }));

test('an account with one task gets as much time as an account with twenty', () =>
  withPool({ workerCount: 1 }, async (pool) => {
    const heavy = Array.from({ length: 20 }, () => pool.run(countTask, 500, { account: 'heavy' }));
    expect(await pool.run(countTask, 3_000, { account: 'light' })).toBe(1);
    await Promise.all(heavy);
  }));

test('a timeout or a failed host call ends only that task', () =>
  withPool({ workerCount: 1 }, async (pool) => {
    await expect(pool.run(countTask, 500, { timeoutMs: 5 })).rejects.toThrow(TaskTimeoutError);
    const error = new RangeError('unreadable');
    await expect(pool.run(readTask, null, { host: { read: () => Promise.reject(error) } })).rejects.toBe(error);
    expect(await pool.run(countTask, 2_000)).toBe(1);
  }));

test.each([0, Infinity])(
  'a reset waits for earlier tasks, and leaves none of their state (inline budget %d)',
  (inlineBudgetMs) =>
    withPool({ workerCount: 1, inlineBudgetMs }, async (pool) => {
      await pool.run(countTask, 1);
      const results = await Promise.all([pool.run(countTask, 200), pool.reset(), pool.run(countTask, 2_000)]);
      expect(results).toEqual([2, undefined, 1]);
    }),
);

test('starts a worker if a short task waits for a busy event loop', async () => {
  let nowMs = 0;
  const startWorker = vi.fn<() => WorkerHandle>();
  const pool = new WorkerPool({
    clock: { ...realClock, monotonicMs: () => nowMs },
    codec: realCodec,
    executor: {
      async run(job) {
        nowMs += 100;
        return runSync(job);
      },
    },
    workerCount: 1,
    inlineBudgetMs: 150,
    findTask: () => countTask,
    errorClasses: {},
    startWorker,
  });
  for (let count = 0; count < 3; count += 1) await pool.run(countTask, 1);
  expect(startWorker).toHaveBeenCalledOnce();
});

test('is warming up for a while after a reset, but only if a worker has started again', () =>
  new SimulatedMachine(1).run(async ({ platform: { process, clock, random } }) => {
    const pool = new SimCompute(process, clock, random, { warmUpMs: 1_000 });
    await pool.reset();
    expect(pool.isWarmingUp).toBe(false);
    await pool.run(countTask, 1);
    expect(pool.isWarmingUp).toBe(true);
    await sleep(clock, 1_000);
    expect(pool.isWarmingUp).toBe(false);
  }));

describe('real threads', () => {
  function createPool(file: string): WorkerPool {
    const pool = new WorkerPool({
      clock: realClock,
      codec: realCodec,
      executor: openRealExecutor(),
      workerCount: 1,
      inlineBudgetMs: 0,
      findTask: () => undefined,
      errorClasses: { CorruptionError },
      startWorker: (listener) => startWorkerThread(new URL(file, import.meta.url), listener),
    });
    onTestFinished(() => pool.close());
    return pool;
  }

  test('a task that throws, or that ends its thread, fails alone', async () => {
    const pool = createPool('test-tasks.ts');
    const { promise, resolve } = Promise.withResolvers<string>();
    const bystander = pool.run(readTask, null, { host: { read: () => promise } });
    const failure = pool.run(failTask, 'throw');
    await expect(failure).rejects.toThrow(CorruptionError);
    await expect(failure).rejects.toMatchObject({ location: 'pack 7' });
    await expect(pool.run(failTask, 'exit')).rejects.toThrow(WorkerCrashError);
    resolve('intact');
    expect(await bystander).toBe('intact');
  });

  test('moves and frees a buffer only if its source and its reader have both given it up', async () => {
    const moved = Uint8Array.of(1, 2);
    const kept = Uint8Array.of(3, 4);
    const pooled = Uint8Array.of(5, 6, 7, 8);
    markExclusive(moved);
    markExclusive(kept);
    const read = async () => [handOver(moved), kept, handOver(pooled.subarray(0, 2)), handOver(pooled.subarray(2))];
    expect(await createPool('test-tasks.ts').run(discardTask, null, { host: { read } })).toEqual([
      [3, 0],
      [7, 2],
      [11, 2],
      [15, 2],
    ]);
    expect([moved.length, kept.length, pooled.length]).toEqual([0, 2, 4]);
  });

  test('a task fails if no thread can start', async () => {
    await expect(createPool('missing.js').run(countTask, 1)).rejects.toThrow(WorkerCrashError);
  });
});
