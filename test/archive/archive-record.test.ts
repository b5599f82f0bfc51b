/** Tests the encoding of the payload of an `archive` entry. */
import { expect, test } from 'vitest';
import { asIndex, asTerm, type Entry, zeroHash } from '../../src/raft/types.ts';
import { CorruptionError } from '../../src/store/storage-errors.ts';
import { type ArchiveRecord, decodeArchiveRecord, encodeArchiveRecord } from '../../src/store/log/archive-record.ts';
import { hashPayload, sealEntry } from '../../src/store/log/entry.ts';
import { MemoryWorker } from './memory-worker.ts';

function createBlockEntry(index: number): Entry {
  const payload = Uint8Array.of(index);
  const header = { index: asIndex(index), term: asTerm(1), timeMs: 1_000 * index, previousHash: zeroHash };
  return sealEntry({ ...header, kind: 'block', payload, payloadHash: hashPayload(payload) });
}

test('an archive record lists the files of a range, and survives an encoding round trip', async () => {
  const readBlocks = async function* (from: number): AsyncGenerator<Entry[]> {
    yield [createBlockEntry(2), createBlockEntry(3)].filter(({ index }) => index >= from);
  };
  const files = await new MemoryWorker().write({
    ...{
      cluster: 'c',
      isNewArchive: true,
      epoch: '687f40c2',
      first: asIndex(2),
      last: asIndex(4),
      keep: [],
      cleanTo: asIndex(0),
      readBlocks,
    },
    readAdjacentBlocks: () => readBlocks(4),
  });
  expect(files).toMatchObject([
    { name: 'keep=always/date=1970-01-01/687f40c2-000000000002-000000000004', firstMs: 2_000 },
  ]);
  const record: ArchiveRecord = {
    ...{ what: 'files', epoch: '687f40c2', previous: { index: asIndex(1), hash: zeroHash } },
    ...{ first: asIndex(2), to: asIndex(4), settings: { everyMs: 3_600_000, keep: [] }, files },
  };
  expect(decodeArchiveRecord(encodeArchiveRecord(record))).toEqual(record);
  expect(() => decodeArchiveRecord(Buffer.from('{"what":"files"}'))).toThrow(CorruptionError);
});
