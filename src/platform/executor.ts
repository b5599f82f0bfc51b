/**
 * Runs long computations in time slices between turns of the event loop, so that they do not delay heartbeats (rules
 * F2, F4 in docs/protocol.md).
 */
import type { Clock } from './clock.ts';

export interface Executor {
  /** Resolves in a later turn of the event loop, after pending I/O has been processed. */
  nextTurn(): Promise<void>;
  /**
   * Runs `job` to completion and resolves with its result. The job yields wherever it may be suspended, and the event
   * loop gets a turn after `sliceMs` of work (2 ms by default).
   */
  run<Result>(job: Iterator<void, Result, void>, options?: { readonly sliceMs?: number }): Promise<Result>;
}

/** Runs a job synchronously, ignoring its yields. */
export function runSync<Result>(job: Iterator<unknown, Result, void>): Result {
  for (;;) {
    const step = job.next();
    if (step.done === true) return step.value;
  }
}

/** Runs `job` until it finishes or has worked for `quantumMs`. */
export function* runQuantum<Result>(
  job: Iterator<void, Result, void>,
  clock: Pick<Clock, 'monotonicMs'>,
  quantumMs: number,
): Generator<void, { readonly step: IteratorResult<void, Result>; readonly runTimeMs: number }, void> {
  let runTimeMs = 0;
  for (;;) {
    const startMs = clock.monotonicMs();
    const step = job.next();
    runTimeMs += clock.monotonicMs() - startMs;
    if (step.done === true || runTimeMs >= quantumMs) return { step, runTimeMs };
    yield;
  }
}

/** Runs each job to completion without yielding. For offline tools, where blocking the event loop is harmless. */
export const synchronousExecutor: Executor = {
  nextTurn: async () => undefined,
  run: async (job) => runSync(job),
};
