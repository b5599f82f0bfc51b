/** What a node knows as deleted. */
import { expect, test } from 'vitest';
import { asHash, asIndex, zeroHash } from '../../src/raft/types.ts';
import { computeFingerprint } from '../../src/store/blocks/fingerprint.ts';
import { TombstoneTable } from '../../src/store/tombstone-set.ts';
import type { TombstonePart } from '../../src/store/log/tombstone-record.ts';
import { toDataView } from '../../src/store/record.ts';
import { SimRandom } from '../sim/platform/random.ts';

const idOf = (...words: readonly number[]): Uint8Array => {
  const id = new Uint8Array(16);
  words.forEach((word, at) => toDataView(id).setInt32(4 * at, word));
  return id;
};
const part = (index: number, deletion: number, isLast: boolean, ids: readonly Uint8Array[]): TombstonePart => ({
  previous: { index: asIndex(0), hash: zeroHash },
  ...{ deletion, isLast, ticket: null, by: null, atMs: 0, spans: 0 },
  index: asIndex(index),
  hash: asHash(index.toString(16).padStart(32, '0')),
  traceIds: Buffer.concat(ids),
});

test('an empty table has no trace', () => {
  const table = new TombstoneTable();
  expect([table.isEmpty, table.newest, table.has(idOf(1)), table.hasFingerprint(computeFingerprint(idOf(1)))]).toEqual([
    ...[true, 0, false, false],
  ]);
});

test('the traces of a deletion are hidden together, with its last part', () => {
  const table = new TombstoneTable();
  table.apply(part(5, 1, false, [idOf(1), idOf(2)]));
  expect([table.isEmpty, table.has(idOf(1)), table.applied, table.newest]).toEqual([true, false, 5, 0]);
  table.apply(part(7, 1, true, [idOf(3)]));
  expect([1, 2, 3, 4].map((id) => table.has(idOf(id)))).toEqual([true, true, true, false]);
  expect(table.newest).toBe(7);
});

test('a deletion without its last part was given up when the next one begins', () => {
  const table = new TombstoneTable();
  table.apply(part(5, 1, false, [idOf(1)]));
  table.apply(part(6, 2, true, [idOf(2)]));
  expect([table.has(idOf(1)), table.has(idOf(2))]).toEqual([false, true]);
});

test('thousands of traces of an open deletion are shown, also after it was given up, and those before it stay hidden', () => {
  const random = new SimRandom(18);
  const [earlier, open, later] = [0, 1, 2].map(() => Array.from({ length: 3_000 }, () => random.bytes(16))) as [
    Uint8Array[],
    Uint8Array[],
    Uint8Array[],
  ];
  const table = new TombstoneTable();
  const hidden = (): number[] =>
    [earlier, open, later].flatMap((ids) => [
      ids.filter((id) => table.has(id)).length,
      ids.filter((id) => table.hasFingerprint(computeFingerprint(id))).length,
    ]);
  table.apply(part(1, 1, true, earlier));
  table.apply(part(2, 2, false, [...open, ...earlier]));
  expect([table.size, ...hidden()]).toEqual([3_000, 3_000, 3_000, 0, 0, 0, 0]);
  table.apply(part(3, 3, true, later));
  expect([table.size, ...hidden()]).toEqual([6_000, 3_000, 3_000, 0, 0, 3_000, 3_000]);
  expect([...table.fingerprintsAfter(asIndex(1))]).toEqual(later.map((id) => computeFingerprint(id)));
});

test('an earlier entry is asked for as it was', () => {
  const table = new TombstoneTable();
  table.apply(part(5, 1, true, [idOf(1)]));
  table.apply(part(9, 2, true, [idOf(2), idOf(1)]));
  const before = table.asOf(asIndex(8));
  expect([before.newest, before.has(idOf(1)), before.has(idOf(2))]).toEqual([5, true, false]);
  expect(before.hasFingerprint(computeFingerprint(idOf(2)))).toBe(false);
  expect(before.asOf(asIndex(9)).newest).toBe(5);
  expect([table.asOf(asIndex(4)).isEmpty, table.asOf(asIndex(9)).has(idOf(2))]).toEqual([true, true]);
});

test('among 20,000 random ids, each is found at any place of a buffer, and no other', () => {
  const random = new SimRandom(17);
  const [ids, others] = [new Uint8Array(random.bytes(16 * 20_000)), new Uint8Array(random.bytes(16 * 20_000))];
  const table = new TombstoneTable();
  table.apply(part(1, 1, true, [ids]));
  const count = (of: Uint8Array): number => {
    let found = 0;
    for (let at = 0; at < of.length; at += 16) found += table.has(of, at) ? 1 : 0;
    return found;
  };
  expect([count(ids), count(others)]).toEqual([20_000, 0]);
});

test('two traces with the same fingerprint are told apart', () => {
  const [one, other] = [idOf(1, 2, 3, 4), twinOf(1, 2, 3, 4)];
  expect(computeFingerprint(other)).toBe(computeFingerprint(one));
  const table = new TombstoneTable();
  table.apply(part(1, 1, true, [one]));
  expect([table.has(one), table.has(other)]).toEqual([true, false]);
  table.apply(part(2, 2, false, [other]));
  table.apply(part(3, 3, true, [idOf(9)]));
  expect([table.has(one), table.has(other)]).toEqual([true, false]);
  table.apply(part(4, 4, true, [other]));
  expect([table.has(one), table.has(other)]).toEqual([true, true]);
  expect([table.asOf(asIndex(1)).has(one), table.asOf(asIndex(1)).has(other)]).toEqual([true, false]);
});

/** Another id with the same fingerprint: the last word gives the low half its value, and the third is tried until the high half agrees. */
function twinOf(...words: readonly [number, number, number, number]): Uint8Array {
  const [first, second, third, last] = words;
  const wanted = computeFingerprint(idOf(...words));
  const low = lowAfter([first, second, third, last]);
  for (let word = third + 1; ; word += 1) {
    const before = lowAfter([first, second, word]);
    const mixed = low ^ (low >>> 15) ^ (low >>> 30);
    const id = idOf(
      first,
      second,
      word,
      Math.imul(before ^ Math.imul(mixed, inverse(0x1b873593)), inverse(0xcc9e2d51)),
    );
    if (computeFingerprint(id) === wanted) return id;
  }
}

/** As in `computeFingerprintAt`. */
const lowAfter = (words: readonly number[]): number =>
  words.reduce((low, word) => {
    const next = Math.imul(low ^ Math.imul(word, 0xcc9e2d51), 0x1b873593);
    return next ^ (next >>> 15);
  }, 0x2545f491);

/** Of an odd number, modulo 2^32 (Newton). */
const inverse = (odd: number): number =>
  [1, 2, 3, 4, 5].reduce((found) => Math.imul(found, 2 - Math.imul(odd, found)), odd);
