/** Runs jobs in slices, one scheduler event per slice. The number of steps in each slice is drawn from the seed. */
import type { Executor } from '../../../src/platform/executor.ts';
import type { SimProcess } from './process.ts';
import type { SimRandom } from './random.ts';

const maxStepsPerSlice = 64;
const maxTurnDelayMs = 0.5;

export class SimExecutor implements Executor {
  readonly #process: SimProcess;
  readonly #random: SimRandom;

  constructor(process: SimProcess, random: SimRandom) {
    this.#process = process;
    this.#random = random;
  }

  nextTurn(): Promise<void> {
    return new Promise((resolve) => void this.#process.after(this.#random.between(0, maxTurnDelayMs), resolve));
  }

  run<Result>(job: Iterator<void, Result, void>, options?: { readonly sliceMs?: number }): Promise<Result> {
    const sliceMs = options?.sliceMs ?? 2;
    return new Promise((resolve, reject) => {
      const runSlice = (): void => {
        try {
          for (let steps = 1 + this.#random.below(maxStepsPerSlice); steps > 0; steps--) {
            const step = job.next();
            if (step.done === true) {
              resolve(step.value);
              return;
            }
          }
        } catch (error) {
          reject(error);
          return;
        }
        this.#process.after(sliceMs + this.#random.between(0, maxTurnDelayMs), runSlice);
      };
      this.#process.after(this.#random.between(0, maxTurnDelayMs), runSlice);
    });
  }
}
