/** Coalesces concurrent calls into one computation. */
import { setImmediate as nextTurn } from 'node:timers/promises';

/**
 * All calls in one event loop iteration share one result. `compute` runs after that iteration, so the result reflects
 * everything that happened before the calls.
 */
export function coalescePerTick<Result>(compute: () => Promise<Result>): () => Promise<Result> {
  let pending: Promise<Result> | null = null;
  return () => {
    pending ??= nextTurn().then(() => {
      pending = null;
      return compute();
    });
    return pending;
  };
}
