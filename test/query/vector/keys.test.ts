/** The hash table numbers byte strings as a Map does. */
import { expect, test } from 'vitest';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { acquireKernel, createList } from './kernel-fixtures.ts';

const random = new SeededRandom(testSeed);

test.each<[string, () => Buffer]>([
  ['short keys, including the empty one', () => random.bytes(random.below(3))],
  ['zeros, which differ only in length', () => Buffer.alloc(random.below(300))],
  ['keys with equal prefixes', () => Buffer.concat([Buffer.alloc(random.below(20), 7), random.bytes(1)])],
  [
    'keys that may exceed a page',
    () => Buffer.alloc(random.below(100) === 0 ? random.between(8_170, 8_200) : 9, random.below(256)),
  ],
])('two growing tables number %s in the order of insertion', (_, createKey) => {
  const kernel = acquireKernel();
  const { op } = kernel;
  op.setHashSeed(random.uint32());
  const tables = createList(2, () => ({ keys: op.createKeys(), numbers: new Map<string, number>() }));
  const actual: number[] = [];
  const expected: number[] = [];
  for (let round = 0; round < 6_000; round += 1) {
    const { keys, numbers } = random.pick(tables);
    const key = createKey();
    const known = numbers.get(key.toString('latin1'));
    // The bytes that follow a key must not matter.
    const start = kernel.put(Buffer.concat([key, random.bytes(8)]));
    actual.push(op.findKey(keys, start, key.length), op.addKey(keys, start, key.length));
    expected.push(known ?? -1, known ?? numbers.size);
    numbers.set(key.toString('latin1'), known ?? numbers.size);
  }
  expect(actual).toEqual(expected);
  for (const { keys, numbers } of tables)
    expect(createList(op.countKeys(keys), (n) => kernel.getKey(keys, n).toString('latin1'))).toEqual([
      ...numbers.keys(),
    ]);
});
