/** The throttle delays searches to limit their share of the node's time while it also serves exports and lookups. */
import { expect, test } from 'vitest';
import type { Clock } from '../../../src/platform/clock.ts';
import { QueryThrottle } from '../../../src/query/scan/throttle.ts';
import { Visibility } from '../../../src/query/visibility.ts';

/** A node whose clock advances only while a search runs or is delayed. */
class BusyNode {
  /** The rate of exports and lookups. */
  requestsPerSecond = 0;
  #nowMs = 1_000;
  #requestCount = 0;
  #delayedMs = 0;
  readonly #clock: Clock = {
    nowMs: () => this.#nowMs,
    monotonicMs: () => this.#nowMs,
    after: (ms, fire) => {
      this.#advance(ms);
      this.#delayedMs += ms;
      queueMicrotask(fire);
      return () => undefined;
    },
  };
  readonly #throttle = new QueryThrottle({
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
    countOtherWork: () => Math.floor(this.#requestCount),
  });

  #advance(ms: number): void {
    this.#nowMs += ms;
    this.#requestCount += (this.requestsPerSecond * ms) / 1_000;
  }

  *#work(ms: number): Generator<void, void, void> {
    for (let done = 0; done < ms; done += 1) {
      this.#advance(1);
      yield;
    }
  }

  /** Runs a search that takes `workMs`, and returns how long the throttle delayed it. */
  async search(workMs: number, tenant?: string): Promise<number> {
    this.#delayedMs = 0;
    const visibility = Visibility.forClient({ services: null, ...(tenant && { tenants: new Set([tenant]) }) });
    await this.#throttle.forClient(visibility).run(this.#work(workMs));
    return this.#delayedMs;
  }
}

test('does not charge searches for time that they used while the node was otherwise idle', async () => {
  const node = new BusyNode();
  expect(await node.search(10_000)).toBe(0);
  node.requestsPerSecond = 1_000;
  const delayedMs = await node.search(10);
  expect(delayedMs).toBeGreaterThan(0);
  expect(delayedMs).toBeLessThan(1_000);
});

test.each([
  [5, 1 / 3],
  [200, 1 / 12],
])('at %d exports per second, limits searches to a share of %f', async (requestsPerSecond, share) => {
  const node = new BusyNode();
  node.requestsPerSecond = requestsPerSecond;
  await node.search(100);
  const delayedMs = await node.search(2_000);
  expect(2_000 / (2_000 + delayedMs)).toBeCloseTo(share, 1);
});

test("does not delay a tenant's search for the time that another tenant has used", async () => {
  const [idleNode, floodedNode] = [new BusyNode(), new BusyNode()];
  for (const node of [idleNode, floodedNode]) node.requestsPerSecond = 1_000;
  await idleNode.search(20, 'other');
  await floodedNode.search(1_000, 'other');
  expect(await floodedNode.search(20, 'quiet')).toBe(await idleNode.search(20, 'quiet'));
});

test.each([
  [1, 0.09],
  [200, 0.18],
])('limits the searches of %d tenants to a combined share of %f', async (tenantCount, maxShare) => {
  const node = new BusyNode();
  node.requestsPerSecond = 1_000;
  let delayedMs = 0;
  for (let count = 0; count < 200; count += 1) delayedMs += await node.search(20, `tenant-${count % tenantCount}`);
  expect(4_000 / (4_000 + delayedMs)).toBeLessThan(maxShare);
});
