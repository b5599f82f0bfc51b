/** Allocations never overlap, state starts out zeroed, and a released kernel holds no data. */
import { expect, test } from 'vitest';
import { MiB } from '../../../src/common/units.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { isTrap } from '../../../src/platform/web-assembly.ts';
import { Kernel } from '../../../src/query/vector/kernel.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { acquireKernel } from './kernel-fixtures.ts';
import { createRequest, createSpans, createTable, exactAmounts } from './table-fixtures.ts';

const random = new SeededRandom(testSeed);

const isFilled = (kernel: Kernel, start: number, length: number, byte: number): boolean =>
  kernel.bytes.subarray(start, start + length).equals(Buffer.alloc(length, byte));

test('state is zeroed even if it is recycled, and live allocations keep their contents', () => {
  const kernel = acquireKernel();
  const { op } = kernel;
  const keys = op.createKeys();
  const marks: number[] = [];
  let blocks: { start: number; length: number; byte: number; depth: number }[] = [];
  for (let round = 0; round < 1_500; round += 1) {
    // A growing hash table recycles its slots.
    for (let n = 0; n < 10; n += 1) kernel.addKey(keys, random.bytes(4));
    if (random.below(6) === 0) marks.push(op.markScratch());
    if (random.below(6) === 0 && marks.length > 0) op.releaseScratch(marks.pop() as number);
    blocks = blocks.filter(({ depth }) => depth <= marks.length);
    const isState = random.below(2) === 0;
    const size = random.below(2 ** random.below(18));
    const start = isState ? op.allocateState(size) : op.allocateScratch(size);
    expect(start % 16).toBe(0);
    expect(!isState || isFilled(kernel, start, size, 0)).toBe(true);
    const block = {
      start,
      length: isState ? size : size + 16,
      byte: random.between(1, 255),
      depth: isState ? 0 : marks.length,
    };
    kernel.bytes.fill(block.byte, start, start + block.length);
    blocks.push(block);
  }
  expect(blocks.filter(({ start, length, byte }) => !isFilled(kernel, start, length, byte))).toEqual([]);
});

test('released scratch is reused, so the heap stops growing', () => {
  const { op } = acquireKernel();
  const heapBytes = op.getHeapBytes();
  for (let round = 0; round < 100; round += 1) {
    const mark = op.markScratch();
    op.allocateScratch(100_000);
    op.releaseScratch(mark);
  }
  expect(op.getHeapBytes()).toBe(heapBytes);
});

test.each(['allocateState', 'allocateScratch'] as const)('%s traps if the size is negative or too large', (name) => {
  const { op } = acquireKernel();
  for (const bytes of [-1, -16, 2 ** 30 + 1]) expect(() => op[name](bytes)).toThrow(expect.toSatisfy(isTrap) as Error);
});

test('after its release, the memory of a kernel is that of an unused one', () => {
  const unused = Kernel.acquire();
  unused.release({ isReusable: false });
  const request = createRequest(['p50(x)', 'distinct(y)'], { by: ['a'], distinctState: 'both' });
  const source = createTable(request, createSpans(random, 3_000, request, exactAmounts.prices));
  const table = createTable(request);
  runSync(table.merge(source.toPart()));
  const { kernel } = table.rows;
  const secret = Buffer.from('a secret value');
  kernel.share(secret);
  kernel.addKey(table.rows.getDictionary(0), secret);
  // The last allocation grows the memory, and is filled up to the end of its padding.
  const last = kernel.op.allocateScratch(5 * MiB);
  kernel.bytes.fill(secret, last, last + 5 * MiB + 16);
  table.release();
  const expected = Buffer.alloc(kernel.bytes.length);
  unused.bytes.copy(expected);
  expect(kernel.bytes.includes(secret)).toBe(false);
  expect(kernel.bytes.equals(expected)).toBe(true);
  expect(kernel.op.getHeapBytes()).toBe(0);
});
