import { expect, test } from 'vitest';
import { ByteKeys, hashKey } from '../../../src/store/byte-keys.ts';
import { allKeys, isInPartition, splitPartition } from '../../../src/query/budget/key-partition.ts';
import { MemoryBudget } from '../../../src/query/budget/memory-budget.ts';

test('keys of any length keep their numbers while the table grows, even if their hashes collide', () => {
  const colliding = ['declinate', 'macallums'];
  expect(new Set(colliding.map((text) => hashKey(Buffer.from(text)))).size).toBe(1);
  const texts = [
    ...colliding,
    ...[0, 254, 255, 256, 300_000].map((length) => 'x'.repeat(length)),
    ...Array.from({ length: 40_000 }, (_, i) => `customer-${i}`),
  ];
  const keys = new ByteKeys();
  for (let round = 0; round < 2; round += 1)
    expect(texts.filter((text, i) => keys.add(Buffer.from(`[${text}]`), 1, text.length + 1) !== i)).toEqual([]);
  expect(texts.filter((text, i) => keys.find(Buffer.from(text)) !== i || String(keys.get(i)) !== text)).toEqual([]);
  expect([keys.size, keys.find(Buffer.from('absent'))]).toEqual([texts.length, -1]);
});

test('each key is in exactly one partition after repeated splits', () => {
  const partitions = splitPartition(allKeys, 3).flatMap((partition, i) => splitPartition(partition, i + 1));
  for (let hash = -100; hash < 100; hash += 1)
    expect(partitions.filter((partition) => isInPartition(hash, partition))).toHaveLength(1);
});

test('a table gets half of the budget, and a full budget admits only small tables until a query ends', () => {
  const budget = new MemoryBudget(6_400);
  const [first, second] = [budget.open(), budget.open()];
  expect([3_201, 3_200, 3_200].map((bytes) => first.reserve().tryResize(bytes))).toEqual([false, true, true]);
  const table = second.reserve();
  expect([101, 100].map(table.tryResize)).toEqual([false, true]);
  first.release();
  expect([table.tryResize(3_200), first.reserve().tryResize(1)]).toEqual([true, false]);
  table.release();
  second.release();
  expect(budget.usedBytes).toBe(0);
});
