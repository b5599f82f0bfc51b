/** Any corrupt byte in a backup file is detected, and a restore omits the entries that the cluster had trimmed. */
import { describe, expect, test } from 'vitest';
import {
  type BackupFile,
  checkBackupFile,
  sortBackupFiles,
  formatBackupFileName,
  parseBackupFileName,
} from '../../../src/cli/offline/backup-file.ts';
import { restoreBackup, type RestorePoint } from '../../../src/cli/offline/restore-backup.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asIndex, asNodeId, asReplicaId, emptyLog, type Entry, type LogBase } from '../../../src/raft/types.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { encodeEntry, hashPayload, getPosition, sealEntry } from '../../../src/store/log/entry.ts';
import { encodeSegmentHeader } from '../../../src/store/log/log-segment.ts';
import { encodeTrim } from '../../../src/store/log/trim-record.ts';
import { ClockSkew } from '../../sim/platform/clock.ts';
import { SimDiskState } from '../../sim/platform/disk-state.ts';
import { bootSimPlatform } from '../../sim/platform/platform.ts';
import { SimRandom } from '../../sim/platform/random.ts';
import { SimScheduler } from '../../sim/platform/scheduler.ts';
import { makeChain, makeEntryAfter } from '../../store/entry-fixtures.ts';

const clusterId = 'abc';
const createBase = (previous: Entry | undefined): LogBase => ({
  position: previous === undefined ? emptyLog : getPosition(previous),
  timeMs: previous?.timeMs ?? 0,
  configuration: createVoterConfiguration([asReplicaId('n1#aa')]),
  configurationIndex: asIndex(0),
  formatLevel: 1,
});

/** Ten entries. The eighth trims the first five. */
const entries = makeChain(7);
const payload = encodeTrim(createBase(entries[4]));
const trim = makeEntryAfter(entries[6] ?? emptyLog);
entries.push(sealEntry({ ...trim, kind: 'trim', payload, payloadHash: hashPayload(payload) }));
entries.push(makeEntryAfter(entries[7] ?? emptyLog));
entries.push(makeEntryAfter(entries[8] ?? emptyLog));

/** Creates the file with the entries [first, last]. `corrupt` may modify its bytes. */
function createFile(first: number, last: number, corrupt = (bytes: Buffer): Buffer => bytes): BackupFile {
  const fileEntries = entries.slice(first - 1, last);
  const range = { first: asIndex(first), last: asIndex(last), hash: entries[last - 1]?.hash ?? emptyLog.hash };
  const header = encodeSegmentHeader({ clusterId, ...createBase(entries[first - 2]) });
  const bytes = corrupt(Buffer.concat([header, ...fileEntries.map(encodeEntry)]));
  return {
    ...range,
    name: formatBackupFileName(range),
    // Chunk boundaries do not align with records.
    read: async function* () {
      for (let offset = 0; offset < bytes.length; offset += 100) yield bytes.subarray(offset, offset + 100);
    },
  };
}

test('a file name encodes the entry range and the hash', () => {
  const { name, first, last, hash } = createFile(2, 4);
  expect(parseBackupFileName(name)).toEqual({ first, last, hash });
  expect(parseBackupFileName('partial')).toBeNull();
});

test('sorting the files of a backup detects a missing one', () => {
  expect(sortBackupFiles([createFile(5, 9), createFile(1, 4)]).map(({ first }) => first)).toEqual([1, 5]);
  expect(() => sortBackupFiles([createFile(5, 9), createFile(1, 3)])).toThrow(
    /^the backup is incomplete: 000000000005-.* does not follow/,
  );
});

describe('a backup file', () => {
  const previous = createFile(1, 2);
  test('is accepted if it is intact', async () => {
    expect(await checkBackupFile(createFile(3, 5), previous)).toMatchObject({
      entries: 3,
      endTimeMs: entries[4]?.timeMs,
    });
  });

  test('is rejected with its name if any bit is flipped', async () => {
    const { length } = await readAll(createFile(3, 5));
    for (let offset = 0; offset < length; offset += 1) {
      const flip = (bytes: Buffer): Buffer => {
        bytes.writeUInt8(bytes.readUInt8(offset) ^ (1 << (offset % 8)), offset);
        return bytes;
      };
      await expect(checkBackupFile(createFile(3, 5, flip), previous), `byte ${offset}`).rejects.toThrow(
        /^(the beginning|entry [345]) of 0{11}3-0{11}5\.\w+\.log is corrupt/,
      );
    }
  });

  test('is rejected if it is truncated', async () => {
    const { length } = await readAll(createFile(3, 5));
    for (let end = 0; end < length; end += 1)
      await expect(
        checkBackupFile(
          createFile(3, 5, (bytes) => bytes.subarray(0, end)),
          previous,
        ),
      ).rejects.toThrow('is corrupt');
  });

  test('is rejected if it belongs to another log', async () => {
    const foreignFile = { ...previous, hash: hashPayload(new Uint8Array(1)) };
    await expect(checkBackupFile(createFile(3, 5), foreignFile)).rejects.toThrow(
      'it does not follow the previous file',
    );
  });
});

async function readAll(file: BackupFile): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of file.read()) chunks.push(chunk);
  return Buffer.concat(chunks);
}

test.each<[label: string, files: readonly BackupFile[], until: RestorePoint, first: number, last: number]>([
  ['omits trimmed entries', [createFile(1, 4), createFile(5, 9), createFile(10, 10)], null, 6, 10],
  ['to an entry before the trim keeps all entries', [createFile(1, 4), createFile(5, 10)], { index: 7 }, 1, 7],
  ['to the trim entry applies the trim', [createFile(1, 4), createFile(5, 10)], { index: 8 }, 6, 8],
  ['to a time stops at that time', [createFile(1, 4), createFile(5, 10)], { timeMs: entries[2]?.timeMs ?? 0 }, 1, 3],
  [
    'to a time between two files stops after the first',
    [createFile(1, 4), createFile(5, 10)],
    { timeMs: entries[3]?.timeMs ?? 0 },
    1,
    4,
  ],
  ['to the last intact entry succeeds', [createFile(1, 7, (bytes) => bytes.subarray(0, -1))], { index: 6 }, 1, 6],
  ['starts at the oldest remaining file', [createFile(7, 10)], null, 7, 10],
])('a restore %s', async (_, files, until, first, last) => {
  const scheduler = new SimScheduler();
  const random = new SimRandom(1);
  const disk = new SimDiskState(random.fork('disk'));
  const platform = bootSimPlatform({ scheduler, disk, skew: new ClockSkew() }, random);
  const restored = await scheduler.complete(restoreBackup({ platform, files, node: asNodeId('n7'), until }));
  expect(restored).toMatchObject({ first, lastRetained: { index: last, hash: entries[last - 1]?.hash } });
  // The new ID consists of the old ID, the recovery epoch and a random suffix.
  expect(restored.clusterId).toMatch(/^abc\.1\.[0-9a-f]{16}$/);
  const log = await scheduler.complete(
    (async () => BlockLog.open({ kvStore: await platform.disk.openKeyValue('log') }))(),
  );
  expect(log.clusterId).toBe(restored.clusterId);
  expect(log.base?.position.index).toBe(first - 1);
  expect(log.last.index).toBe(last + 1);
  const fileEntries = await scheduler.complete(log.readRange(asIndex(first), asIndex(last), 1e6));
  expect(fileEntries.map(({ hash }) => hash)).toEqual(entries.slice(first - 1, last).map(({ hash }) => hash));
});
