/**
 * Limits how many large lookups run at the same time. The others wait, and get their turn in the order in which they
 * came (rule D4). A lookup comes here only once it holds more bytes than a small answer needs, so small lookups never
 * wait.
 *
 *   inside <= atOnce
 */
import { QuorateError } from '../common/errors.ts';
import type { Clock } from '../platform/clock.ts';

export interface LargeLookupsOptions {
  readonly clock: Clock;
  readonly atOnce: number;
  /** The error message for a caller whose turn does not come in time. */
  readonly busy?: string;
}

export class LargeLookups {
  readonly #options: LargeLookupsOptions;
  readonly #waiting = new Set<() => void>();
  #inside = 0;

  constructor(options: LargeLookupsOptions) {
    this.#options = options;
  }

  /**
   * Waits for a place. Resolves with the function that gives the place back; a second call of that function does
   * nothing. Rejects with `unavailable` at `untilMs` of monotonic time.
   */
  async enter(untilMs: number): Promise<() => void> {
    if (this.#inside >= this.#options.atOnce) await this.#turn(untilMs);
    else this.#inside += 1;
    let left = false;
    return () => {
      if (left) return;
      left = true;
      this.#leave();
    };
  }

  /** Resolves when a lookup that ends hands over its place. */
  #turn(untilMs: number): Promise<void> {
    const { clock } = this.#options;
    return new Promise((resolve, reject) => {
      const enter = (): void => {
        cancel();
        resolve();
      };
      const cancel = clock.after(Math.max(0, untilMs - clock.monotonicMs()), () => {
        this.#waiting.delete(enter);
        reject(
          new QuorateError(
            'unavailable',
            this.#options.busy ?? 'too many large traces are being read on this node: retry later, or ask another node',
          ),
        );
      });
      this.#waiting.add(enter);
    });
  }

  #leave(): void {
    const [next] = this.#waiting;
    if (next === undefined) {
      this.#inside -= 1;
      return;
    }
    this.#waiting.delete(next);
    next();
  }
}
