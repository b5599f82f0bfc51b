/**
 * Tests how the heap's headroom follows the allocation rate. The headroom is the percentage by which the heap may grow
 * before V8 starts the next full collection.
 */
import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { HeapHeadroom } from '../../src/platform/real/heap-headroom.ts';

const maxPercent = 300;
const stepMs = 100;

/** Models V8, which reads the headroom setting at each full collection, and uses it to schedule the next one. */
class HeapModel {
  #setting = 0;
  readonly headroom = new HeapHeadroom(maxPercent, (percent) => {
    this.#setting = percent;
  });
  #cyclePercent = this.#setting;

  /** Allocates garbage until `cycles` full collections have run, and returns the headroom for the next cycle. */
  allocate(percentPerSecond: number, cycles: number): number {
    for (let cycle = 0; cycle < cycles; cycle += 1) {
      const steps = Math.floor((1_000 * this.#cyclePercent) / percentPerSecond / stepMs);
      for (let step = 0; step < steps; step += 1) this.headroom.recordElapsedTime(stepMs);
      this.#cyclePercent = this.#setting;
      this.headroom.recordFullCollection();
    }
    return this.#cyclePercent;
  }
}

const targetSeconds = limits.heapCycleMsTarget / 1_000;

test.each([
  { load: 'light', percentPerSecond: 1, expected: limits.heapGrowingPercentMin },
  { load: 'moderate', percentPerSecond: 20, expected: 20 * targetSeconds },
  { load: 'heavy', percentPerSecond: 200, expected: maxPercent },
])('settles at a headroom of $expected% under $load load', ({ percentPerSecond, expected }) => {
  expect(new HeapModel().allocate(percentPerSecond, 3)).toBe(expected);
});

test('restores the maximum headroom after three collections when light load becomes heavy', () => {
  const heap = new HeapModel();
  heap.allocate(1, 3);
  expect(heap.allocate(200, 3)).toBe(maxPercent);
});

test.each([1, 2])('keeps the minimum headroom after a burst of %i short cycles', (cycles) => {
  const heap = new HeapModel();
  heap.allocate(1, 3);
  expect(heap.allocate(200, cycles)).toBe(limits.heapGrowingPercentMin);
});

test('returns to the minimum headroom after one collection when heavy load becomes light', () => {
  const heap = new HeapModel();
  heap.allocate(200, 3);
  expect(heap.allocate(1, 1)).toBe(limits.heapGrowingPercentMin);
});

test('applies a lower maximum at the next collection', () => {
  const heap = new HeapModel();
  heap.headroom.setMaxPercent(100);
  expect(heap.allocate(200, 1)).toBe(100);
});

test("starts a new cycle at each of V8's full collections, and not at minor collections", () => {
  // This changes V8's flags, so it runs in a child process.
  const script = `
    import { setTimeout } from 'node:timers/promises';
    import { controlHeapHeadroom } from './src/platform/real/heap-headroom.ts';
    let cycles = 0;
    controlHeapHeadroom().recordFullCollection = () => (cycles += 1);
    gc({ type: 'minor' });
    gc();
    gc();
    for (let attempt = 0; attempt < 1_000 && cycles === 0; attempt += 1) await setTimeout(10);
    process.stdout.write(String(cycles));`;
  expect(String(execFileSync(process.execPath, ['--expose-gc', '--input-type=module', '--eval', script]))).toBe('2');
});
