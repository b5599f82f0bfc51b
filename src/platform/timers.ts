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

/** Calls `onIdle` once, when `timeoutMs` have passed since its creation or the last `refresh`. */
export class IdleTimer {
  readonly #start: () => () => void;
  /** Null once the timer has fired or been canceled. */
  #cancel: (() => void) | null;

  constructor(clock: Pick<Clock, 'after'>, timeoutMs: number, onIdle: () => void) {
    this.#start = () =>
      clock.after(timeoutMs, () => {
        this.#cancel = null;
        onIdle();
      });
    this.#cancel = this.#start();
  }

  readonly refresh = (): void => {
    if (this.#cancel === null) return;
    this.#cancel();
    this.#cancel = this.#start();
  };

  cancel(): void {
    this.#cancel?.();
    this.#cancel = null;
  }
}

/**
 * Starts `work`. `result` settles as `work` does. `resultOrIdle` does too, unless `work` reports no progress for
 * `timeoutMs`: then it resolves with undefined.
 */
export function raceWithIdleTimer<Result>(
  clock: Pick<Clock, 'after'>,
  timeoutMs: number,
  work: (onProgress: () => void) => Promise<Result>,
): { readonly result: Promise<Result>; readonly resultOrIdle: Promise<Result | undefined> } {
  const idle = Promise.withResolvers<undefined>();
  const timer = new IdleTimer(clock, timeoutMs, () => idle.resolve(undefined));
  const result = work(timer.refresh);
  return { result, resultOrIdle: Promise.race([result, idle.promise]).finally(() => timer.cancel()) };
}
