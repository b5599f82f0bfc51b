/** Tracking which local blocks a node has applied, even if its metadata already includes later ones. */
import { expect, test } from 'vitest';
import { asIndex } from '../../../src/raft/types.ts';
import { LogMetadataTracker } from '../../../src/store/log/log-metadata.ts';

const origin = 'ab'.repeat(8);
const makeLocalId = (number: number) => ({ origin, start: 1, number });
const makeMetadata = (number: number, index: number) => ({
  modeEpoch: 1,
  early: { [origin]: { start: 1, number, index: asIndex(index) } },
});

test('hasApplied stays accurate when a record includes a local block that is not yet applied', () => {
  const tracker = new LogMetadataTracker();
  tracker.merge(makeMetadata(9, 90));
  tracker.merge(makeMetadata(3, 30));
  tracker.resumeAfter(asIndex(40));
  expect([2, 3, 4, 9].map((number) => tracker.hasApplied(makeLocalId(number)))).toEqual([true, true, false, false]);
  tracker.resumeAfter(asIndex(90));
  expect(tracker.hasApplied(makeLocalId(9))).toBe(true);
  expect(tracker.hasApplied(makeLocalId(10))).toBe(false);
});

test('a snapshot includes only the local blocks up to its index', () => {
  const tracker = new LogMetadataTracker();
  for (const number of [1, 2, 3]) tracker.merge(makeMetadata(number, number * 10));
  expect(tracker.snapshotAt(asIndex(5)).early).toEqual({});
  expect(tracker.snapshotAt(asIndex(25))).toEqual(makeMetadata(2, 20));
  expect(tracker.snapshotAt(asIndex(30))).toEqual(makeMetadata(3, 30));
  expect(tracker.current).toEqual(makeMetadata(3, 30));
});
