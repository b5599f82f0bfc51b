/** The invariant checkers learn of entries only from the disk view, so it must report every durable write. */
import { expect, test } from 'vitest';
import { asIndex, asTerm, zeroHash } from '../../src/raft/types.ts';
import { encodeEntry, hashPayload, sealEntry } from '../../src/store/log/entry.ts';
import { entryKey } from '../../src/store/log/log-keys.ts';
import { DiskView } from './disk-view.ts';
import { SimDiskState } from './platform/disk-state.ts';
import type { BatchWrite, KeyValueState } from './platform/key-value-state.ts';
import { toByteKey } from './platform/sorted-byte-map.ts';
import { SimRandom } from './platform/random.ts';

function createEntryWrite(index: number): BatchWrite {
  const payload = new Uint8Array(0);
  const entry = sealEntry({
    index: asIndex(index),
    term: asTerm(1),
    kind: 'noop',
    timeMs: 0,
    previousHash: zeroHash,
    payloadHash: hashPayload(payload),
    payload,
  });
  return { key: toByteKey(entryKey(index)), value: encodeEntry(entry) };
}

test.for<[string, (log: KeyValueState) => void]>([
  ['another durable batch', (log) => log.apply([], true)],
  ['an unsynced batch', (log) => log.apply([], false)],
  ['damage', (log) => log.dropNewestWrites(new Map([[createEntryWrite(1).key, 1]]))],
])('reports an entry that is written directly after %s', ([, change]) => {
  const disk = new SimDiskState(new SimRandom(1));
  const written: number[] = [];
  const view = new DiskView(disk, { onWritten: ({ index }) => written.push(index), onPacksChanged: () => undefined });
  expect(view.entry(asIndex(1))).toBeNull();
  const log = disk.keyValue('log');
  log.apply([createEntryWrite(1)], true);
  change(log);
  log.apply([createEntryWrite(2)], true);
  expect(written).toEqual([1, 2]);
});
