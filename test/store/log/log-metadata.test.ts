/**
 * Local blocks are acknowledged in `ap` mode, and enter the Raft log later. For each disk (`origin`), the log metadata
 * records the newest one in the Raft log, under the key `early`. A node must know which of them it has applied, even if
 * it has merged metadata that already includes later ones.
 */
import { expect, test } from 'vitest';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex, emptyLog } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { setLocalBlockId } from '../../../src/store/blocks/block-format.ts';
import { LogMetadataTracker } from '../../../src/store/log/log-metadata.ts';
import { encodeSpanFields, encodeSpansAsExport, walkTestExport } from '../../otlp/bytes.ts';
import { makeEntryAfter } from '../entry-fixtures.ts';

const origin = 'ab'.repeat(8);
const makeLocalId = (number: number) => ({ origin, start: 1, number });
const makeMetadata = (number: number, index: number) => ({
  modeEpoch: 1,
  early: { [origin]: { start: 1, number, index: asIndex(index) } },
});

test('hasApplied stays accurate when merged metadata includes a local block that is not yet applied', () => {
  const tracker = new LogMetadataTracker();
  tracker.merge(makeMetadata(9, 90));
  tracker.merge(makeMetadata(3, 30));
  tracker.resumeAfter(asIndex(40));
  expect([2, 3, 4, 9].map((number) => tracker.hasApplied(makeLocalId(number)))).toEqual([true, true, false, false]);
  tracker.resumeAfter(asIndex(90));
  expect(tracker.hasApplied(makeLocalId(9))).toBe(true);
  expect(tracker.hasApplied(makeLocalId(10))).toBe(false);
});

test('hasApplied covers a block that is applied while the metadata already includes a later one', () => {
  const request = encodeSpansAsExport(encodeSpanFields());
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
  builder.add(request, walkTestExport(request));
  const { payload } = builder.seal(1, 0);
  setLocalBlockId(payload, makeLocalId(4));
  const tracker = new LogMetadataTracker();
  tracker.merge(makeMetadata(9, 90));
  tracker.apply(makeEntryAfter({ ...emptyLog, index: asIndex(39) }, { payload }));
  expect([3, 4, 5].map((number) => tracker.hasApplied(makeLocalId(number)))).toEqual([true, true, false]);
  expect(tracker.snapshotAt(asIndex(40))).toEqual(makeMetadata(4, 40));
  expect(tracker.current).toEqual(makeMetadata(9, 90));
});

test('a snapshot includes only the local blocks up to its index', () => {
  const tracker = new LogMetadataTracker();
  for (const number of [1, 2, 3]) tracker.merge(makeMetadata(number, number * 10));
  expect(tracker.snapshotAt(asIndex(5)).early).toEqual({});
  expect(tracker.snapshotAt(asIndex(25))).toEqual(makeMetadata(2, 20));
  expect(tracker.snapshotAt(asIndex(30))).toEqual(makeMetadata(3, 30));
  expect(tracker.current).toEqual(makeMetadata(3, 30));
});
