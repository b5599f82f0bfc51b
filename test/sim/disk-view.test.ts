/** The invariant checkers learn of entries only from the disk view, so it must report every durable write. */
import { expect, test } from 'vitest';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import { asIndex, asReplicaId, asTerm, emptyLog, type Entry, zeroHash } from '../../src/raft/types.ts';
import { encodeBaseRecord } from '../../src/store/log/base-record.ts';
import { encodeEntry, hashPayload, sealEntry } from '../../src/store/log/entry.ts';
import { baseKey, entryKey } from '../../src/store/log/log-keys.ts';
import { createPackInfo, packKey } from '../../src/store/packs/pack-catalog.ts';
import { encodeJsonRecord } from '../../src/store/record.ts';
import { DiskView } from './disk-view.ts';
import { SimDiskState } from './platform/disk-state.ts';
import type { BatchWrite, KeyValueState } from './platform/key-value-state.ts';
import { toByteKey } from './platform/sorted-byte-map.ts';
import { SimRandom } from './platform/random.ts';

function createEntry(index: number): Entry {
  const payload = new Uint8Array(0);
  return sealEntry({
    index: asIndex(index),
    term: asTerm(1),
    kind: 'noop',
    timeMs: 0,
    previousHash: zeroHash,
    payloadHash: hashPayload(payload),
    payload,
  });
}

function createEntryWrite(index: number): BatchWrite {
  return { key: toByteKey(entryKey(index)), value: encodeEntry(createEntry(index)) };
}

function createBaseWrite(index: number): BatchWrite {
  const value = encodeBaseRecord({
    clusterId: 'cluster',
    position: { index: asIndex(index), term: asTerm(1), hash: zeroHash },
    timeMs: 0,
    configuration: createVoterConfiguration([asReplicaId('n1')]),
    configurationIndex: emptyLog.index,
    formatLevel: 1,
  });
  return { key: toByteKey(baseKey), value };
}

/** Returns the catalog write that drops the pack of entries 1 to 4. */
function createDropWrite(): BatchWrite {
  const info = createPackInfo([1, 2, 3, 4].map(createEntry), { bytes: 1, entryBytes: 1 });
  return { key: toByteKey(packKey(info)), value: encodeJsonRecord({ ...info, state: 'dropped' }) };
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

// Entries 1 to 4 were in a pack that is unreadable on disk, but that the node may have cached.
test.for([
  { name: 'allows unpacking several entries', bases: [9], written: [3, 4], dropsPack: true, violation: null },
  {
    name: 'allows unpacking the entry after an earlier base',
    bases: [3, 9],
    written: [4],
    dropsPack: true,
    violation: null,
  },
  { name: 'reports a repair of the last entry', bases: [2, 9], written: [4], dropsPack: true, violation: 4 },
  { name: 'reports a repair of an earlier entry', bases: [2, 9], written: [3], dropsPack: true, violation: 3 },
  { name: 'reports a write that drops no pack', bases: [3, 9], written: [4], dropsPack: false, violation: 4 },
])('below the base, $name', ({ bases, written, dropsPack, violation }) => {
  const disk = new SimDiskState(new SimRandom(1));
  const view = new DiskView(disk, { onWritten: () => undefined, onPacksChanged: () => undefined });
  expect(view.entry(asIndex(1))).toBeNull();
  const log = disk.keyValue('log');
  for (const base of bases) log.apply([createBaseWrite(base)], true);
  log.apply([...(dropsPack ? [createDropWrite()] : []), ...written.map(createEntryWrite)], true);
  expect(view.indexWrittenBelowBase).toBe(violation);
});
