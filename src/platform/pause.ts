import type { Clock } from './clock.ts';

/** Looks every `everyMs` whether `isDone`, and resolves with true once it is, or with false at `untilMs`. */
export async function waitUntil(
  clock: Pick<Clock, 'after' | 'monotonicMs'>,
  isDone: () => boolean,
  { untilMs: deadlineMs, everyMs }: { readonly untilMs: number; readonly everyMs: number },
): Promise<boolean> {
  const pause = new Pause(clock);
  while (!isDone()) {
    if (clock.monotonicMs() >= deadlineMs) return false;
    await pause.for(everyMs);
  }
  return true;
}

/** Ends as `work` does, or rejects with `late()` after `durationMs`. The work goes on. */
export function within<Result>(
  clock: Pick<Clock, 'after'>,
  work: Promise<Result>,
  { durationMs, late }: { readonly durationMs: number; readonly late: () => Error },
): Promise<Result> {
  return new Promise((resolve, reject) => {
    const cancel = clock.after(durationMs, () => reject(late()));
    work.then(resolve, reject).finally(cancel);
  });
}

/** A pause in background work, one at a time. `end` ends it early. */
export class Pause {
  readonly #clock: Pick<Clock, 'after'>;
  #end: () => void = () => undefined;

  constructor(clock: Pick<Clock, 'after'>) {
    this.#clock = clock;
  }

  /** Resolves after `durationMs`, or when `end` is called. */
  for(durationMs: number): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#clock.after(durationMs, resolve);
      this.#end = () => {
        cancel();
        resolve();
      };
    });
  }

  end(): void {
    this.#end();
  }
}
