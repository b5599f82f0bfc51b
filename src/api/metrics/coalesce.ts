/** Coalesces concurrent calls into one computation. */
import { setImmediate as nextTurn } from 'node:timers/promises';

/**
 * All calls in one event loop iteration share one result. `compute` runs after that iteration, so the result reflects
 * everything that happened before the calls.
 */
export function coalescePerTurn<Result>(compute: () => Promise<Result>): () => Promise<Result> {
  let pendingResult: Promise<Result> | null = null;
  return () => {
    pendingResult ??= nextTurn().then(() => {
      pendingResult = null;
      return compute();
    });
    return pendingResult;
  };
}
