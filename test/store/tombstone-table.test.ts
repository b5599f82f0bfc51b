/** The in-memory set of one tenant's deleted traces. */
import { expect, test } from 'vitest';
import { asHash, asIndex, zeroHash } from '../../src/raft/types.ts';
import { computeFingerprint } from '../../src/store/blocks/fingerprint.ts';
import { MutableTombstoneSet } from '../../src/store/tombstone-set.ts';
import { TombstoneTable } from '../../src/store/tombstone-table.ts';
import type { TombstonePart } from '../../src/store/log/tombstone-record.ts';
import { toDataView } from '../../src/store/record.ts';
import { SimRandom } from '../sim/platform/random.ts';

const makeId = (...words: readonly number[]): Uint8Array => {
  const id = new Uint8Array(16);
  words.forEach((word, i) => toDataView(id).setInt32(4 * i, word));
  return id;
};
const makePart = (index: number, deletion: number, isLast: boolean, ids: readonly Uint8Array[]): TombstonePart => ({
  previous: { index: asIndex(0), hash: zeroHash },
  ...{ deletion, isLast, ticket: null, by: null, atMs: 0, spans: 0 },
  index: asIndex(index),
  hash: asHash(index.toString(16).padStart(32, '0')),
  traceIds: Buffer.concat(ids),
});

test('an empty table contains no trace', () => {
  const table = new TombstoneTable();
  expect([
    table.isEmpty,
    table.newestIndex,
    table.has(makeId(1)),
    table.hasFingerprint(computeFingerprint(makeId(1))),
  ]).toEqual([...[true, 0, false, false]]);
});

test('hides all traces of a deletion atomically, when its last part is applied', () => {
  const set = new MutableTombstoneSet();
  const has = (id: number): boolean => set.has(makeId(id), 0, 'default');
  set.apply(makePart(5, 1, false, [makeId(1), makeId(2)]));
  expect([set.isEmpty, has(1), set.appliedIndex, set.newestIndex]).toEqual([true, false, 5, 0]);
  set.apply(makePart(7, 1, true, [makeId(3)]));
  expect([1, 2, 3, 4].map(has)).toEqual([true, true, true, false]);
  expect(set.newestIndex).toBe(7);
});

test('abandons an incomplete deletion when the next one starts', () => {
  const table = new TombstoneTable();
  table.apply(makePart(5, 1, false, [makeId(1)]));
  table.apply(makePart(6, 2, true, [makeId(2)]));
  expect([table.has(makeId(1)), table.has(makeId(2))]).toEqual([false, true]);
});

test('an incomplete or abandoned deletion of thousands of traces hides none, and keeps earlier tombstones', () => {
  const random = new SimRandom(18);
  const [earlier, incomplete, later] = [0, 1, 2].map(() => Array.from({ length: 3_000 }, () => random.bytes(16))) as [
    Uint8Array[],
    Uint8Array[],
    Uint8Array[],
  ];
  const table = new TombstoneTable();
  const countHidden = (): number[] =>
    [earlier, incomplete, later].flatMap((ids) => [
      ids.filter((id) => table.has(id)).length,
      ids.filter((id) => table.hasFingerprint(computeFingerprint(id))).length,
    ]);
  table.apply(makePart(1, 1, true, earlier));
  table.apply(makePart(2, 2, false, [...incomplete, ...earlier]));
  expect([table.size, ...countHidden()]).toEqual([3_000, 3_000, 3_000, 0, 0, 0, 0]);
  table.apply(makePart(3, 3, true, later));
  expect([table.size, ...countHidden()]).toEqual([6_000, 3_000, 3_000, 0, 0, 3_000, 3_000]);
  expect([...table.fingerprintsAfter(asIndex(1))]).toEqual(later.map((id) => computeFingerprint(id)));
});

test('asOf returns the set as of an earlier log index', () => {
  const table = new TombstoneTable();
  table.apply(makePart(5, 1, true, [makeId(1)]));
  table.apply(makePart(9, 2, true, [makeId(2), makeId(1)]));
  const before = table.asOf(asIndex(8));
  expect([before.newestIndex, before.has(makeId(1)), before.has(makeId(2))]).toEqual([5, true, false]);
  expect(before.hasFingerprint(computeFingerprint(makeId(2)))).toBe(false);
  expect(before.asOf(asIndex(9)).newestIndex).toBe(5);
  expect([table.asOf(asIndex(4)).isEmpty, table.asOf(asIndex(9)).has(makeId(2))]).toEqual([true, true]);
});

test('finds each of 20,000 random IDs at its offset in a buffer, with no false positives', () => {
  const random = new SimRandom(17);
  const [ids, absentIds] = [new Uint8Array(random.bytes(16 * 20_000)), new Uint8Array(random.bytes(16 * 20_000))];
  const table = new TombstoneTable();
  table.apply(makePart(1, 1, true, [ids]));
  const countMatches = (buffer: Uint8Array): number => {
    let matches = 0;
    for (let offset = 0; offset < buffer.length; offset += 16) matches += table.has(buffer, offset) ? 1 : 0;
    return matches;
  };
  expect([countMatches(ids), countMatches(absentIds)]).toEqual([20_000, 0]);
});

test('distinguishes two traces with the same fingerprint', () => {
  const [original, colliding] = [makeId(1, 2, 3, 4), findCollidingId(1, 2, 3, 4)];
  expect(computeFingerprint(colliding)).toBe(computeFingerprint(original));
  const table = new TombstoneTable();
  table.apply(makePart(1, 1, true, [original]));
  expect([table.has(original), table.has(colliding)]).toEqual([true, false]);
  table.apply(makePart(2, 2, false, [colliding]));
  table.apply(makePart(3, 3, true, [makeId(9)]));
  expect([table.has(original), table.has(colliding)]).toEqual([true, false]);
  table.apply(makePart(4, 4, true, [colliding]));
  expect([table.has(original), table.has(colliding)]).toEqual([true, true]);
  expect([table.asOf(asIndex(1)).has(original), table.asOf(asIndex(1)).has(colliding)]).toEqual([true, false]);
  // The purger must look up the second trace, although the fingerprint was already in the table.
  expect([table.size, [...table.fingerprintsAfter(asIndex(3))]]).toEqual([3, [computeFingerprint(colliding)]]);
  expect([[...table.asOf(asIndex(3)).fingerprintsAfter(asIndex(3))], [...table.fingerprintsAfter(asIndex(4))]]).toEqual(
    [[], []],
  );
});

test('tracks the same ID separately in each tenant that deletes it', () => {
  const set = new MutableTombstoneSet();
  const id = makeId(1);
  const tenants = ['a', 'default', 'b'];
  for (const [position, tenant] of tenants.entries()) {
    const index = position + 1;
    expect(set.has(id, 0, tenant)).toBe(false);
    set.apply({ ...makePart(index, index, true, [id]), tenant });
    expect([set.has(id, 0, tenant), set.size, set.newestIndex]).toEqual([true, index, index]);
    expect([...set.fingerprintsAfter(asIndex(position))]).toEqual([computeFingerprint(id)]);
  }
  for (const index of [0, 1, 2, 3]) {
    const snapshot = set.asOf(asIndex(index));
    expect(snapshot.listTenants(id).toSorted()).toEqual(tenants.slice(0, index).toSorted());
    expect([snapshot.isEmpty, snapshot.hasFingerprint(computeFingerprint(id))]).toEqual([index === 0, index > 0]);
  }
  expect([['a'], ['a', 'default'], ['c'], null].map((names) => set.getNewestIndex(names))).toEqual([1, 2, 0, 3]);
  expect([set.forTenant('c'), set.listTenants(makeId(2))]).toEqual([null, []]);
});

test('does not revive an abandoned deletion when a restored cluster reuses its number', () => {
  const set = new MutableTombstoneSet();
  set.apply({ ...makePart(1, 2, false, [makeId(1)]), tenant: 'a' });
  set.apply(makePart(2, 1, true, [makeId(2)]));
  set.apply({ ...makePart(3, 2, true, [makeId(3)]), tenant: 'a' });
  expect([1, 2, 3].map((id) => set.listTenants(makeId(id)))).toEqual([[], ['default'], ['a']]);
});

/**
 * Returns a different ID with the same fingerprint. It solves the last word for the low half of the fingerprint, and
 * tries values of the third word until the high half also matches.
 */
function findCollidingId(...words: readonly [number, number, number, number]): Uint8Array {
  const [first, second, third, last] = words;
  const target = computeFingerprint(makeId(...words));
  const low = computeLowHalf([first, second, third, last]);
  for (let word = third + 1; ; word += 1) {
    const before = computeLowHalf([first, second, word]);
    const mixed = low ^ (low >>> 15) ^ (low >>> 30);
    const id = makeId(
      first,
      second,
      word,
      Math.imul(before ^ Math.imul(mixed, modularInverse(0x1b873593)), modularInverse(0xcc9e2d51)),
    );
    if (computeFingerprint(id) === target) return id;
  }
}

/** Mirrors the computation in `computeFingerprintAt`. */
const computeLowHalf = (words: readonly number[]): number =>
  words.reduce((low, word) => {
    const next = Math.imul(low ^ Math.imul(word, 0xcc9e2d51), 0x1b873593);
    return next ^ (next >>> 15);
  }, 0x2545f491);

/** Returns the inverse of an odd number modulo 2^32, by Newton's method. */
const modularInverse = (odd: number): number =>
  [1, 2, 3, 4, 5].reduce((estimate) => Math.imul(estimate, 2 - Math.imul(odd, estimate)), odd);
