import { expect, test } from 'vitest';
import type { Clock } from '../../../src/platform/clock.ts';
import { QueryThrottle } from '../../../src/query/scan/throttle.ts';

/** A node on a clock that only its searches move. */
class BusyNode {
  /** Exports and lookups. */
  perSecond = 0;
  #nowMs = 1_000;
  #otherWork = 0;
  #restedMs = 0;
  readonly #clock: Clock = {
    nowMs: () => this.#nowMs,
    monotonicMs: () => this.#nowMs,
    after: (ms, fire) => {
      this.#pass(ms);
      this.#restedMs += ms;
      queueMicrotask(fire);
      return () => undefined;
    },
  };
  readonly #pace = new QueryThrottle({
    clock: this.#clock,
    executor: {
      nextTurn: async () => undefined,
      run: async <Result>(job: Iterator<void, Result, void>): Promise<Result> => {
        for (;;) {
          const step = job.next();
          if (step.done === true) return step.value;
        }
      },
    },
    otherWork: () => Math.floor(this.#otherWork),
  });

  #pass(ms: number): void {
    this.#nowMs += ms;
    this.#otherWork += (this.perSecond * ms) / 1_000;
  }

  *#working(ms: number): Generator<void, void, void> {
    for (let done = 0; done < ms; done += 1) {
      this.#pass(1);
      yield;
    }
  }

  /** Works for a search. Resolves with how long the search rested meanwhile. */
  async search(workMs: number): Promise<number> {
    this.#restedMs = 0;
    await this.#pace.run(this.#working(workMs));
    return this.#restedMs;
  }
}

test('searches do not pay later for time that nobody else needed', async () => {
  const node = new BusyNode();
  expect(await node.search(10_000)).toBe(0);
  node.perSecond = 1_000;
  const restedMs = await node.search(10);
  expect(restedMs).toBeGreaterThan(0);
  expect(restedMs).toBeLessThan(1_000);
});

test.each([
  [5, 1 / 3],
  [200, 1 / 12],
])('beside %d exports a second, searches have a share of %f', async (perSecond, share) => {
  const node = new BusyNode();
  node.perSecond = perSecond;
  await node.search(100);
  const restedMs = await node.search(2_000);
  expect(2_000 / (2_000 + restedMs)).toBeCloseTo(share, 1);
});
