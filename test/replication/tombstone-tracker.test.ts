/** The tracker loads the tombstones of deleted traces from their journal, which outlives the trimmed log entries. */
import { expect, test } from 'vitest';
import { silentLogger } from '../../src/common/logger.ts';
import { asIndex, zeroHash } from '../../src/raft/types.ts';
import { TombstoneTracker } from '../../src/replication/tombstone-tracker.ts';
import type { TombstonePart } from '../../src/store/log/tombstone-record.ts';
import { makeTraceId } from '../store/export-fixtures.ts';

test('loads the tombstones even if the journal was already read for another caller', async () => {
  const newest = { index: asIndex(7), hash: zeroHash };
  const part: TombstonePart = {
    ...newest,
    previous: { index: asIndex(0), hash: zeroHash },
    deletion: 1,
    isLast: true,
    ticket: null,
    by: null,
    atMs: 0,
    spans: 1,
    traceIds: makeTraceId(1),
  };
  const tracker = new TombstoneTracker({
    tombstoneJournal: { hasLoaded: () => true, loadThrough: async () => [part] },
    // `erased` is the head of the tombstone journal. `early` is used only in AP mode.
    metadata: { current: { modeEpoch: 0, early: {}, erased: { newest } } },
    logger: silentLogger,
  });
  expect(tracker.isRebuilding).toBe(true);
  await tracker.load();
  expect(tracker.isRebuilding).toBe(false);
  expect(tracker.tombstones.listTenants(makeTraceId(1))).toEqual(['default']);
});
