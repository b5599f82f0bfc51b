/** Background work sleeps between its steps while clients are writing and the CPU is contended, unless it is urgent. */
import { expect, test } from 'vitest';
import { createInlineCompute } from '../../../src/platform/compute.ts';
import { synchronousExecutor } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { BackgroundRunner } from '../../../src/replication/maintenance/background-runner.ts';
import { ManualClock } from '../../support/manual-clock.ts';

const stepCount = 50;

/** A clock that jumps ahead to each new timer, so that a sleep ends at once. */
class SkippingClock extends ManualClock {
  sleepCount = 0;

  override after(delayMs: number, fire: () => void): () => void {
    this.sleepCount += 1;
    queueMicrotask(() => this.advance(delayMs));
    return super.after(delayMs, fire);
  }
}

test.each([
  { isContended: true, hasWrites: true, isUrgent: false, sleeps: stepCount },
  // The runner treats its first reading of the log index as a write, and backs off for 250 ms: three sleeps of 100 ms.
  { isContended: true, hasWrites: false, isUrgent: false, sleeps: 3 },
  { isContended: false, hasWrites: true, isUrgent: false, sleeps: 0 },
  { isContended: true, hasWrites: true, isUrgent: true, sleeps: 0 },
])('a job sleeps $sleeps times if contended: $isContended, writes: $hasWrites, urgent: $isUrgent', async (row) => {
  const clock = new SkippingClock();
  const runner = new BackgroundRunner({
    platform: { clock, executor: synchronousExecutor, compute: createInlineCompute(realCodec, synchronousExecutor) },
    getLastLogIndex: () => (row.hasWrites ? clock.monotonicMs() : 1),
    isCpuContended: () => row.isContended,
    isBusy: () => false,
    isUrgent: () => row.isUrgent,
  });
  function* work(): Generator<void, string, void> {
    for (let count = 0; count < stepCount; count += 1) yield clock.advance(1);
    return 'done';
  }
  expect(await runner.run(work())).toBe('done');
  expect(clock.sleepCount).toBe(row.sleeps);
});
