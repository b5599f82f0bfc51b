/** Shares one piece of work between callers that ask for it at the same time. */
import { setImmediate as nextTurn } from 'node:timers/promises';

/**
 * All calls in one turn of the event loop get the same result. `make` runs after that turn, so the result includes
 * everything that happened before the calls.
 */
export function oncePerTurn<Result>(make: () => Promise<Result>): () => Promise<Result> {
  let next: Promise<Result> | null = null;
  return () => {
    next ??= nextTurn().then(() => {
      next = null;
      return make();
    });
    return next;
  };
}
