/** Files of a backup: every wrong byte is noticed, and a restore leaves out what the cluster had trimmed. */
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
const base = (before: Entry | undefined): LogBase => ({
  position: before === undefined ? emptyLog : getPosition(before),
  timeMs: before?.timeMs ?? 0,
  configuration: createVoterConfiguration([asReplicaId('n1#aa')]),
  configurationIndex: asIndex(0),
  formatLevel: 1,
});

/** Ten entries. The eighth trims the first five. */
const entries = makeChain(7);
const payload = encodeTrim(base(entries[4]));
const trim = makeEntryAfter(entries[6] ?? emptyLog);
entries.push(sealEntry({ ...trim, kind: 'trim', payload, payloadHash: hashPayload(payload) }));
entries.push(makeEntryAfter(entries[7] ?? emptyLog));
entries.push(makeEntryAfter(entries[8] ?? emptyLog));

/** The file with the entries [first, last]; `spoil` may change its bytes. */
function fileOf(first: number, last: number, spoil = (bytes: Buffer): Buffer => bytes): BackupFile {
  const held = entries.slice(first - 1, last);
  const range = { first: asIndex(first), last: asIndex(last), hash: entries[last - 1]?.hash ?? emptyLog.hash };
  const start = encodeSegmentHeader({ clusterId, ...base(entries[first - 2]) });
  const bytes = spoil(Buffer.concat([start, ...held.map(encodeEntry)]));
  return {
    ...range,
    name: formatBackupFileName(range),
    // In pieces that end anywhere.
    read: async function* () {
      for (let at = 0; at < bytes.length; at += 100) yield bytes.subarray(at, at + 100);
    },
  };
}

test('the name of a file says what it holds', () => {
  const { name, first, last, hash } = fileOf(2, 4);
  expect(parseBackupFileName(name)).toEqual({ first, last, hash });
  expect(parseBackupFileName('partial')).toBeNull();
});

test('a missing file is noticed', () => {
  expect(sortBackupFiles([fileOf(5, 9), fileOf(1, 4)]).map(({ first }) => first)).toEqual([1, 5]);
  expect(() => sortBackupFiles([fileOf(5, 9), fileOf(1, 3)])).toThrow(
    /^the backup is not whole: 000000000005-.* does not follow/,
  );
});

describe('a file', () => {
  const before = fileOf(1, 2);
  test('that is whole is taken', async () => {
    expect(await checkBackupFile(fileOf(3, 5), before)).toMatchObject({ entries: 3, endTimeMs: entries[4]?.timeMs });
  });

  test('with any flipped bit is refused by its name', async () => {
    const { length } = await readAll(fileOf(3, 5));
    for (let at = 0; at < length; at += 1) {
      const flip = (bytes: Buffer): Buffer => {
        bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << (at % 8)), at);
        return bytes;
      };
      await expect(checkBackupFile(fileOf(3, 5, flip), before), `byte ${at}`).rejects.toThrow(
        /^(the beginning|entry [345]) of 0{11}3-0{11}5\.\w+\.log is damaged/,
      );
    }
  });

  test('that ends early is refused', async () => {
    const { length } = await readAll(fileOf(3, 5));
    for (let end = 0; end < length; end += 1)
      await expect(
        checkBackupFile(
          fileOf(3, 5, (bytes) => bytes.subarray(0, end)),
          before,
        ),
      ).rejects.toThrow('is damaged');
  });

  test('of another log is refused', async () => {
    const stranger = { ...before, hash: hashPayload(new Uint8Array(1)) };
    await expect(checkBackupFile(fileOf(3, 5), stranger)).rejects.toThrow('it does not follow the file before it');
  });
});

async function readAll(file: BackupFile): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of file.read()) chunks.push(chunk);
  return Buffer.concat(chunks);
}

test.each<[what: string, files: readonly BackupFile[], until: RestorePoint, first: number, last: number]>([
  ['leaves out what had been trimmed', [fileOf(1, 4), fileOf(5, 9), fileOf(10, 10)], null, 6, 10],
  ['to an entry before the trim has all', [fileOf(1, 4), fileOf(5, 10)], { index: 7 }, 1, 7],
  ['to the trim itself', [fileOf(1, 4), fileOf(5, 10)], { index: 8 }, 6, 8],
  ['to a time', [fileOf(1, 4), fileOf(5, 10)], { timeMs: entries[2]?.timeMs ?? 0 }, 1, 3],
  ['to a time between two files', [fileOf(1, 4), fileOf(5, 10)], { timeMs: entries[3]?.timeMs ?? 0 }, 1, 4],
  ['without files that were deleted', [fileOf(7, 10)], null, 7, 10],
])('a restore %s', async (_, files, until, first, last) => {
  const scheduler = new SimScheduler();
  const random = new SimRandom(1);
  const disk = new SimDiskState(random.fork('disk'));
  const platform = bootSimPlatform({ scheduler, disk, skew: new ClockSkew() }, random);
  const restored = await scheduler.complete(restoreBackup({ platform, files, node: asNodeId('n7'), until }));
  expect(restored).toMatchObject({ first, lastRetained: { index: last, hash: entries[last - 1]?.hash } });
  expect(restored.clusterId).toMatch(/^abc\.1\.[0-9a-f]{16}$/);
  const log = await scheduler.complete(
    (async () => BlockLog.open({ keyValue: await platform.disk.openKeyValue('log') }))(),
  );
  expect(log.clusterId).toBe(restored.clusterId);
  expect(log.base?.position.index).toBe(first - 1);
  expect(log.last.index).toBe(last + 1);
  const held = await scheduler.complete(log.readRange(asIndex(first), asIndex(last), 1e6));
  expect(held.map(({ hash }) => hash)).toEqual(entries.slice(first - 1, last).map(({ hash }) => hash));
});
