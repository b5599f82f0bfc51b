/** The throttle delays queries in proportion to the share of the event loop that other work uses. */
import { expect, test } from 'vitest';
import type { Clock } from '../../../src/platform/clock.ts';
import { createInlineCompute } from '../../../src/platform/compute.ts';
import { type Executor, runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { QueryThrottle } from '../../../src/query/budget/throttle.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import { BackgroundRunner } from '../../../src/replication/maintenance/background-runner.ts';

/** An event loop in simulated time. It runs one callback at a time, and is idle if none is due. */
class SimulatedNode {
  nowMs = 1_000;
  #busyMs = 0;
  readonly #timers: { readonly atMs: number; readonly callback: () => void }[] = [];
  readonly #clock: Clock = {
    nowMs: () => this.nowMs,
    monotonicMs: () => this.nowMs,
    after: (delayMs, callback) => {
      const atMs = this.nowMs + delayMs;
      this.#timers.splice(this.#timers.findLastIndex((timer) => timer.atMs <= atMs) + 1, 0, { atMs, callback });
      return () => undefined;
    },
  };
  readonly #executor: Executor = {
    nextTurn: () => this.sleep(0),
    run: (job) => this.sleep(0).then(() => runSync(job)),
  };
  readonly platform = {
    clock: this.#clock,
    executor: this.#executor,
    eventLoopMeter: { getBusyMs: () => this.#busyMs, exclude: (ms: number) => void (this.#busyMs -= ms) },
  };
  readonly throttle = new QueryThrottle(this.platform);

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.#clock.after(delayMs, resolve));
  }

  block(ms: number): void {
    this.nowMs += ms;
    this.#busyMs += ms;
  }

  *work(ms: number): Generator<void, void, void> {
    for (let doneMs = 0; doneMs < ms; doneMs += 0.25) {
      this.block(0.25);
      yield;
    }
  }

  /** Serves requests at a fixed rate, until the returned function is called. */
  serve(requestsPerSecond: number, costMs: number): () => void {
    let dueAtMs = this.nowMs;
    const handle = (): void => {
      for (const { nowMs } = this; dueAtMs <= nowMs; dueAtMs += 1_000 / requestsPerSecond) this.block(costMs);
      if (dueAtMs < Infinity) this.#clock.after(Math.max(0.01, dueAtMs - this.nowMs), handle);
    };
    handle();
    return () => void (dueAtMs = Infinity);
  }

  /** Runs the event loop until `task` resolves, and returns the elapsed time. */
  async time(task: Promise<unknown>): Promise<number> {
    const startMs = this.nowMs;
    const state = { isDone: false };
    void task.then(() => (state.isDone = true));
    while (this.nowMs - startMs < 100_000) {
      await new Promise(setImmediate);
      if (state.isDone) return this.nowMs - startMs;
      const timer = this.#timers.shift();
      if (timer === undefined) break;
      this.nowMs = Math.max(this.nowMs, timer.atMs);
      timer.callback();
    }
    throw new Error('the task did not finish');
  }

  /** Runs a search that takes `workMs` of CPU time, and returns its elapsed time. */
  search(workMs: number, tenant?: string): Promise<number> {
    const visibility = Visibility.forClient({ services: null, ...(tenant && { tenants: new Set([tenant]) }) });
    return this.time(this.throttle.forClient(visibility).run(this.work(workMs)));
  }

  /** Runs a search as a sequence of jobs, each after an I/O callback that takes `callbackMs`. */
  async searchInJobs(jobCount: number, jobMs: number, callbackMs: number): Promise<void> {
    const executor = this.throttle.forClient(Visibility.all);
    for (let count = 0; count < jobCount; count += 1) {
      await this.sleep(0);
      this.block(callbackMs);
      await executor.run(this.work(jobMs));
    }
  }
}

/** Returns a node that is 80% busy, and whose queries have used their burst allowance. */
async function createSaturatedNode(): Promise<SimulatedNode> {
  const node = new SimulatedNode();
  node.serve(400, 2);
  await node.search(300, 'flood');
  return node;
}

test('does not delay a search on an idle node', async () => {
  expect(await new SimulatedNode().search(2_000)).toBe(2_000);
});

test.each([
  [40, 1],
  [1_000, 0.05],
])('does not delay a search beside %d lookups per second that take %f ms each', async (rate, costMs) => {
  const node = new SimulatedNode();
  node.serve(rate, costMs);
  expect(await node.search(2_000)).toBeLessThan(2_000 * 1.06);
});

test.each([
  [500, 0.5, 0.5, 0.7],
  [500, 0.8, 0.25, 0.45],
  [500, 1.6, 0.07, 0.09],
  [50, 16, 0.07, 0.12],
])('beside %d requests per second of %f ms, gives searches a share from %f to %f', async (rate, costMs, min, max) => {
  const node = new SimulatedNode();
  node.serve(rate, costMs);
  await node.search(400);
  const share = 500 / (await node.search(500));
  expect(share).toBeGreaterThan(min);
  expect(share).toBeLessThan(max);
});

test('throttles concurrent searches that consist of short jobs to one combined share', async () => {
  const node = await createSaturatedNode();
  const elapsedMs = await node.time(Promise.all([1, 2, 3].map(() => node.searchInJobs(400, 0.25, 0))));
  expect(300 / elapsedMs).toBeCloseTo(0.08, 2);
});

test.each([1, 4])('does not count the quanta or I/O callbacks of %d searches as load', async (searchCount) => {
  const node = new SimulatedNode();
  const searches = Array.from({ length: searchCount }, () => node.searchInJobs(1_000 / searchCount, 1, 1));
  expect(await node.time(Promise.all(searches))).toBeLessThan(2_000 * 1.05);
});

test('does not mistake an occasional long pause for load', async () => {
  const node = new SimulatedNode();
  let pausedMs = 0;
  // A garbage collection falls into the first probe, which is the first time that the search sets a timer.
  const { clock } = node.platform;
  const { after } = clock;
  let timerCount = 0;
  clock.after = (delayMs, callback) => {
    if (delayMs > 0 && (timerCount += 1) === 2) after(0, () => node.block((pausedMs = 60)));
    return after(delayMs, callback);
  };
  const elapsedMs = await node.time(node.searchInJobs(300, 1, 1));
  expect(pausedMs).toBe(60);
  expect(elapsedMs - pausedMs).toBeLessThan(600 * 1.04);
});

test.each(['a background job', 'an exempt query'])('does not count %s as load', async (kind) => {
  const node = new SimulatedNode();
  const runner = new BackgroundRunner({
    platform: { ...node.platform, compute: createInlineCompute(realCodec, node.platform.executor) },
    getLastLogIndex: () => 0,
    isCpuContended: () => false,
    isBusy: () => false,
    isUrgent: () => true,
  });
  void (kind === 'a background job' ? runner : node.throttle.exempt).run(node.work(100_000));
  // The two jobs take turns.
  expect(await node.search(1_000)).toBeLessThan(2_010);
});

test('does not charge searches for time that they used while the node was otherwise idle', async () => {
  const node = new SimulatedNode();
  await node.search(2_000);
  node.serve(400, 2);
  expect(await node.search(20)).toBeLessThan(20 / 0.15);
});

test('stops delaying searches once the load has ended', async () => {
  const node = new SimulatedNode();
  const stop = node.serve(400, 2);
  await node.search(300);
  stop();
  await node.time(node.sleep(500));
  expect(await node.search(100)).toBe(100);
});

test("does not delay a tenant's search for the time that another tenant has used", async () => {
  const node = await createSaturatedNode();
  expect(await node.search(20, 'flood')).toBeGreaterThan(20 / 0.09);
  expect(await node.search(20, 'quiet')).toBeLessThan(20 / 0.15);
});

test('does not delay alert rules for the time that searches have used', async () => {
  const node = await createSaturatedNode();
  expect(await node.time(node.throttle.alertRules.run(node.work(20)))).toBeLessThan(20 / 0.15);
});

test.each([
  [1, 0.09],
  [50, 0.18],
])('limits the searches of %d tenants to a combined share of %f', async (tenantCount, maxShare) => {
  const node = await createSaturatedNode();
  let elapsedMs = 0;
  for (let count = 0; count < 50; count += 1) elapsedMs += await node.search(20, `tenant-${count % tenantCount}`);
  expect(1_000 / elapsedMs).toBeLessThan(maxShare);
});
