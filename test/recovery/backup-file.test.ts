/** Any corrupt byte in a backup file is detected, and a restore omits the entries that the cluster had trimmed. */
import { describe, expect, test } from 'vitest';
import {
  type BackupFile,
  checkBackupFile,
  formatBackupFileName,
  parseBackupFileName,
} from '../../src/recovery/backup-file.ts';
import { restoreBackup, type RestoreOptions, type RestorePoint } from '../../src/recovery/restore-backup.ts';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import { asIndex, asNodeId, asReplicaId, emptyLog, type Entry, type LogBase } from '../../src/raft/types.ts';
import { BlockLog } from '../../src/store/log/block-log.ts';
import { encodeEntry, hashPayload, getPosition, sealEntry } from '../../src/store/log/entry.ts';
import { encodeLogStreamHeader } from '../../src/store/log/log-stream.ts';
import { encodeTrim } from '../../src/store/log/trim-record.ts';
import { ClockSkew } from '../sim/platform/clock.ts';
import { SimDiskState } from '../sim/platform/disk-state.ts';
import { bootSimPlatform } from '../sim/platform/platform.ts';
import { SimRandom } from '../sim/platform/random.ts';
import { SimScheduler } from '../sim/platform/scheduler.ts';
import { makeChain, makeEntryAfter } from '../store/entry-fixtures.ts';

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
  const header = encodeLogStreamHeader({ clusterId, ...createBase(entries[first - 2]) });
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

async function restore(options: Pick<RestoreOptions, 'files' | 'until' | 'acceptLoss' | 'listsThrough'>) {
  const scheduler = new SimScheduler();
  const random = new SimRandom(1);
  const disk = new SimDiskState(random.fork('disk'));
  const platform = bootSimPlatform({ scheduler, disk, skew: new ClockSkew() }, random);
  const restored = await scheduler.complete(restoreBackup({ platform, node: asNodeId('n7'), ...options }));
  return { scheduler, platform, restored };
}

const truncate = (bytes: Buffer): Buffer => bytes.subarray(0, -1);
const empty = (): Buffer => Buffer.alloc(0);
const withoutTrim = (file: BackupFile): BackupFile => ({ ...file, hasTrim: false });

test.each<[label: string, files: readonly BackupFile[], until: RestorePoint, first: number, last: number]>([
  ['a corrupt first file', [createFile(1, 2, truncate), createFile(3, 7)], null, 3, 7],
  ['a first file without a header', [withoutTrim(createFile(1, 2, empty)), createFile(3, 7)], null, 3, 7],
  [
    'two corrupt files',
    [createFile(1, 2), createFile(3, 4, truncate), createFile(5, 6, empty), createFile(7, 7)].map(withoutTrim),
    null,
    7,
    7,
  ],
  ['a missing file', [createFile(1, 2), createFile(5, 7)], null, 5, 7],
  ['a corrupt last file', [createFile(1, 2), createFile(3, 7, truncate)], null, 1, 6],
  ['an empty last file', [createFile(1, 2), createFile(3, 7, empty)], null, 1, 2],
  ['an index in a gap', [createFile(1, 2), createFile(5, 7)], { index: 4 }, 1, 2],
  ['a time in a gap', [createFile(1, 2), createFile(5, 7)], { timeMs: entries[2]?.timeMs ?? 0 }, 1, 2],
])('a restore with %s requires acceptLoss, and reports the loss', async (_, files, until, first, last) => {
  await expect(restore({ files, until })).rejects.toThrow('--accept-loss');
  const { restored } = await restore({ files, until, acceptLoss: true });
  expect(restored).toMatchObject({ first, lastRetained: { index: last } });
  expect(restored.losses).toContainEqual(expect.stringContaining('the spans stored'));
});

test('a restore skips the files after its end that the lists cover, except for the policy of the newest', async () => {
  const reads: number[] = [];
  const files = [1, 2, 3, 4, 5, 6].map((index): BackupFile => {
    const file = createFile(index, index);
    const read = (): AsyncIterable<Uint8Array> => (reads.push(index), file.read());
    return { ...file, read, bytes: 1_000, hasTrim: false, endTimeMs: entries[index - 1]?.timeMs ?? 0 };
  });
  await restore({ files, until: { timeMs: entries[2]?.timeMs ?? 0 }, listsThrough: 6 });
  expect(reads.filter((index) => index > 4)).toEqual([6]);
  expect(reads.filter((index) => index === 2)).toHaveLength(1);
});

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
  ['ignores a gap that had expired', [createFile(1, 2), createFile(5, 10)], null, 6, 10],
  ['starts at the oldest remaining file', [createFile(7, 10)], null, 7, 10],
])('a restore %s', async (_, files, until, first, last) => {
  const { scheduler, platform, restored } = await restore({ files, until });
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
