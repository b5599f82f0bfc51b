/**
 * Implements `Executor` on the main thread. All jobs share one time slice per turn of the event loop, round-robin, so
 * ten lookups delay a heartbeat no more than one does (rules F2, F4 in docs/protocol.md).
 */
import type { Executor } from '../executor.ts';

const defaultSliceMs = 2;

interface Task {
  readonly sliceMs: number;
  /** Runs the job until the deadline. Returns true if it has finished. */
  runUntil(deadlineMs: number): boolean;
}

class RealExecutor implements Executor {
  #tasks: Task[] = [];
  #isScheduled = false;

  nextTurn(): Promise<void> {
    return new Promise((resolve) => setImmediate(resolve));
  }

  run<Result>(job: Iterator<void, Result, void>, options?: { readonly sliceMs?: number }): Promise<Result> {
    return new Promise((resolve, reject) => {
      const runUntil = (deadlineMs: number): boolean => {
        try {
          do {
            const step = job.next();
            if (step.done === true) {
              resolve(step.value);
              return true;
            }
          } while (performance.now() < deadlineMs);
          return false;
        } catch (error) {
          reject(error);
          return true;
        }
      };
      this.#tasks.push({ sliceMs: options?.sliceMs ?? defaultSliceMs, runUntil });
      this.#schedule();
    });
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => this.#runSlice());
  }

  #runSlice(): void {
    this.#isScheduled = false;
    const startMs = performance.now();
    // A job that finishes early leaves the rest of the slice to the next one. An unfinished job is requeued.
    for (let task = this.#tasks.shift(); task !== undefined; task = this.#tasks.shift()) {
      if (!task.runUntil(startMs + task.sliceMs)) this.#tasks.push(task);
      if (performance.now() - startMs >= task.sliceMs) break;
    }
    if (this.#tasks.length > 0) this.#schedule();
  }
}

export function openRealExecutor(): Executor {
  return new RealExecutor();
}
