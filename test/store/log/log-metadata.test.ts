/** Which own blocks a node has applied, also if it knows of later ones. */
import { expect, test } from 'vitest';
import { asIndex } from '../../../src/raft/types.ts';
import { LogMetadataTracker } from '../../../src/store/log/log-metadata.ts';

const origin = 'ab'.repeat(8);
const own = (number: number) => ({ origin, start: 1, number });
const factsAt = (number: number, index: number) => ({
  modeEpoch: 1,
  early: { [origin]: { start: 1, number, index: asIndex(index) } },
});

test('a record may name a later own block than this node has applied: the earlier ones are known all the same', () => {
  const facts = new LogMetadataTracker();
  facts.merge(factsAt(9, 90));
  facts.merge(factsAt(3, 30));
  facts.resumeAfter(asIndex(40));
  expect([2, 3, 4, 9].map((number) => facts.hasApplied(own(number)))).toEqual([true, true, false, false]);
  facts.resumeAfter(asIndex(90));
  expect(facts.hasApplied(own(9))).toBe(true);
  expect(facts.hasApplied(own(10))).toBe(false);
});

test('a record names the own blocks up to its last entry, and none behind it', () => {
  const facts = new LogMetadataTracker();
  for (const number of [1, 2, 3]) facts.merge(factsAt(number, number * 10));
  expect(facts.snapshotAt(asIndex(5)).early).toEqual({});
  expect(facts.snapshotAt(asIndex(25))).toEqual(factsAt(2, 20));
  expect(facts.snapshotAt(asIndex(30))).toEqual(factsAt(3, 30));
  expect(facts.current).toEqual(factsAt(3, 30));
});
