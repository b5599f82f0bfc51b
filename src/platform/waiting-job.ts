/**
 * Jobs that compute in time slices and occasionally wait for I/O. A scan of cached data never waits, so it runs as one
 * job, without a promise or a turn of the event loop for each part.
 */
import type { Executor } from './executor.ts';

/** Yields nothing where it may be suspended, and a promise where it must wait. Use `waitFor` to do so. */
export type WaitingJob<Result> = Generator<Promise<unknown> | void, Result, void>;

/** Suspends the job until the promise settles. Returns its value, or throws its error. */
export function* waitFor<Value>(promise: Promise<Value>): WaitingJob<Value> {
  const settled: PromiseSettledResult<Value>[] = [];
  yield Promise.allSettled([promise]).then((results) => settled.push(...results));
  const [result] = settled as [PromiseSettledResult<Value>];
  if (result.status === 'rejected') throw result.reason;
  return result.value;
}

export async function runWaitingJob<Result>(executor: Pick<Executor, 'run'>, job: WaitingJob<Result>): Promise<Result> {
  for (;;) {
    const step = await executor.run(runUntilWait(job));
    if (step.done === true) return step.value;
    await step.value;
  }
}

function* runUntilWait<Result>(
  job: WaitingJob<Result>,
): Generator<void, IteratorResult<Promise<unknown> | void, Result>, void> {
  for (; ; yield) {
    const step = job.next();
    if (step.done === true || step.value !== undefined) return step;
  }
}
