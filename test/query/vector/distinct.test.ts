/** Distinct values equal a Set, and sketches equal a `DistinctSketch` with the hashes of JavaScript. */
import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { isInPartition } from '../../../src/query/budget/key-partition.ts';
import { DistinctSketch, hashText } from '../../../src/query/accumulators/distinct-sketch.ts';
import type { MeasureTable } from '../../../src/query/measure/measure-table.ts';
import { rejected, scoreSketch } from '../../../src/query/vector/vector-constants.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { hashKey } from '../../../src/store/byte-keys.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { createList, createRepeats, readVector, unusualTexts } from './kernel-fixtures.ts';
import { createRequest, createTable } from './table-fixtures.ts';

const random = new SeededRandom(testSeed);
const maxHashes = limits.exactDistinctValuesMax;

const readSketch = (table: MeasureTable, row: number, hasValueCounts = false): DistinctSketch =>
  table.rows.readTally(row, hasValueCounts).distincts[0] as DistinctSketch;

test.each([0, 1, 65, maxHashes, maxHashes + 1, 3 * maxHashes])(
  'a sketch of %i values has the same count, also after merging overlapping halves',
  (count) => {
    const request = createRequest(['distinct(y)']);
    const texts = createList(count, (n) => `${n} ${random.pick(unusualTexts)}`);
    const expected = new DistinctSketch();
    for (const text of texts) expected.add(hashText(text));
    const table = createTable(request);
    for (const part of [texts.slice(0, Math.ceil(0.6 * count)), texts.slice(0.4 * count)]) {
      const spans = [{ keys: [], step: 0, isError: false, amounts: [], texts: part }];
      runSync(table.merge(createTable(request, spans).toPart()));
    }
    expect(readSketch(table, 0)).toMatchObject({ count: expected.count, isExact: count <= maxHashes });
    const { kernel, address } = table.rows;
    const scores = kernel.putDoubles([0]);
    kernel.op.scoreRows(address, 0, 1, scoreSketch, 0, 0, scores, kernel.putVector([0]));
    expect(kernel.getDouble(scores)).toBe(expected.count);
  },
);

test.each([
  {
    measure: 'distinct(y)',
    values: createList(500, () => Buffer.from(createList(random.below(5), () => random.pick(unusualTexts)).join(''))),
    hash: (value: Buffer): number => hashText(value.toString()),
  },
  {
    measure: 'traces',
    values: createList(500, () => random.bytes(16)),
    hash: (id: Buffer): number => computeFingerprint(id),
  },
])('$measure keeps the values of its partition, and the hashes of all', ({ measure, values, hash }) => {
  const valuePartition = { index: random.below(3), count: 3 };
  const table = createTable(createRequest([measure], { distinctState: 'both', valuePartition }));
  table.addValues(table.openRows([], 0), 0, values, 1);
  const kept = values.filter((value) => isInPartition(hashKey(value), valuePartition));
  expect(new Set(readSketch(table, 0).state[0])).toEqual(new Set(values.map(hash)));
  expect(readSketch(table, 0, true).count).toBe(new Set(kept.map(hash)).size);
  expect(table.valueBytes).toBeGreaterThan(8 * new Set(kept.map(hash)).size);
});

test('the values of slots are counted once in each row, and once in each union of rows', () => {
  const table = createTable(createRequest(['distinct(y)'], { by: ['a'], distinctState: 'values' }));
  const { kernel, address } = table.rows;
  const { op } = kernel;
  const rowCount = 20;
  const valueCount = 600;
  for (let row = 1; row < rowCount; row += 1) table.openRows([[String(row)]], 0);
  for (let n = 1; n < valueCount; n += 1) kernel.addKey(op.getDistinctValues(address, 0), Buffer.from(String(n)));
  const slots = createList(3_000, (slot) => ({
    row: slot % 100 < 20 ? 1 : random.between(rejected, rowCount - 1),
    values: createList(random.pick([0, 1, 1, 3]), () => random.between(1, random.pick([2, valueCount - 1]))),
  }));
  const elements = slots.map(({ values }) =>
    values.length > 1 ? kernel.putListReference(values, 'state') : (values[0] ?? 0),
  );
  op.addDistinctSlots(
    address,
    0,
    kernel.putVector(slots.map(({ row }) => row)),
    kernel.putVector(elements),
    slots.length,
  );
  const countValues = (rows: readonly number[]): number =>
    new Set(slots.flatMap(({ row, values }) => (rows.includes(row) ? values : []))).size;
  for (let row = 0; row < rowCount; row += 1)
    expect(readSketch(table, row, true)).toMatchObject({
      count: countValues([row]),
      spanCount: slots.filter((slot) => slot.row === row && slot.values.length > 0).length,
    });

  const unions = createList(8, (size) => createRepeats(random, size, () => random.below(rowCount)));
  const targets = createList(rowCount, (row) => {
    const members = unions.flatMap((rows, union) => (rows.includes(row) ? union : []));
    return members.length === 0 ? rejected : kernel.putListReference(members, 'scratch');
  });
  const state = op.createVector(0, 2 * unions.length);
  for (const start of [0, valueCount / 2])
    op.countUnions(address, 0, start, start + valueCount / 2, kernel.putVector(targets), state);
  expect(readVector(kernel, state, 2 * unions.length).filter((_, n) => n % 2 === 0)).toEqual(unions.map(countValues));
});
