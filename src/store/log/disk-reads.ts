/**
 * Limits the disk reads of all lookups: at most `atOnce` run at a time, the others wait in the order they came (rule
 * F4). Each read occupies a thread of the pool for as long as the disk takes, and the writes of the log need threads,
 * too.
 *
 *   under way <= atOnce
 */
import { QuorateError } from '../../common/errors.ts';
import type { Clock } from '../../platform/clock.ts';

/** Calls `read` when its turn comes, and resolves or rejects as `read` does. */
export type InTurn = <Result>(read: () => Promise<Result>) => Promise<Result>;

/** For reads that need not wait. */
export const now: InTurn = (read) => read();

export class DiskReads {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #atOnce: number;
  readonly #waiting = new Set<() => void>();
  #underWay = 0;

  constructor(clock: Pick<Clock, 'monotonicMs'>, atOnce: number) {
    this.#clock = clock;
    this.#atOnce = atOnce;
  }

  /**
   * For the reads of one lookup. A read whose turn comes at `untilMs` of monotonic time or later is not made, and
   * rejects with `unavailable`. Otherwise, after a disk stall, live reads would queue behind reads whose callers have
   * timed out.
   */
  until(untilMs: number): InTurn {
    return (read) => this.#run(read, untilMs);
  }

  async #run<Result>(read: () => Promise<Result>, untilMs: number): Promise<Result> {
    if (this.#underWay >= this.#atOnce) await new Promise<void>((resolve) => this.#waiting.add(resolve));
    else this.#underWay += 1;
    try {
      if (this.#clock.monotonicMs() >= untilMs)
        throw new QuorateError('unavailable', 'the disk of this node did not answer in time: ask another node');
      return await read();
    } finally {
      this.#leave();
    }
  }

  /** Hands the place of a finished read to the next one. */
  #leave(): void {
    const [next] = this.#waiting;
    if (next === undefined) {
      this.#underWay -= 1;
      return;
    }
    this.#waiting.delete(next);
    next();
  }
}
