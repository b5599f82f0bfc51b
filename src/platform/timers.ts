/** Polling, timeouts and interruptible sleep on top of `Clock`. */
import type { Clock } from './clock.ts';

export const sleep = (clock: Clock, delayMs: number): Promise<void> =>
  new Promise((resolve) => void clock.after(delayMs, resolve));

/** Polls `isDone`. Resolves with true once it holds, or with false at the monotonic time `deadlineMs`. */
export async function waitUntil(
  clock: Pick<Clock, 'after' | 'monotonicMs'>,
  isDone: () => boolean,
  { deadlineMs, pollIntervalMs }: { readonly deadlineMs: number; readonly pollIntervalMs: number },
): Promise<boolean> {
  const sleeper = new Sleeper(clock);
  while (!isDone()) {
    if (clock.monotonicMs() >= deadlineMs) return false;
    await sleeper.sleep(pollIntervalMs);
  }
  return true;
}

/** Settles as `work` does, or rejects with `createError()` after `timeoutMs`. A timeout does not cancel the work. */
export function withTimeout<Result>(
  clock: Pick<Clock, 'after'>,
  work: Promise<Result>,
  { timeoutMs, createError }: { readonly timeoutMs: number; readonly createError: () => Error },
): Promise<Result> {
  return new Promise((resolve, reject) => {
    const cancel = clock.after(timeoutMs, () => reject(createError()));
    work.then(resolve, reject).finally(cancel);
  });
}

/** An interruptible sleep for background work. It supports one sleep at a time. */
export class Sleeper {
  readonly #clock: Pick<Clock, 'after'>;
  #wake: () => void = () => undefined;

  constructor(clock: Pick<Clock, 'after'>) {
    this.#clock = clock;
  }

  /** Resolves after `durationMs`, or when `wake` is called. */
  sleep(durationMs: number): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#clock.after(durationMs, resolve);
      this.#wake = () => {
        cancel();
        resolve();
      };
    });
  }

  wake(): void {
    this.#wake();
  }
}
