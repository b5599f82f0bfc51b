/**
 * Moving the base of the log, by trimming it or by replacing the whole log (rules E1, E2 and D3 in docs/protocol.md).
 * Invariants are defined in test/sim/invariants.ts.
 */
import { describe, expect, test } from 'vitest';
import { DiskError } from '../../../src/platform/disk-error.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asHash, asIndex, asReplicaId, asTerm, type Entry, type LogBase } from '../../../src/raft/types.ts';
import { BlockLog, NotInLogError } from '../../../src/store/log/block-log.ts';
import { encodeConfiguration } from '../../../src/store/log/configuration-record.ts';
import { encodeEntry, hashPayload, getPosition, sealEntry } from '../../../src/store/log/entry.ts';
import { entryKey, parseEntryKey } from '../../../src/store/log/log-keys.ts';
import { decodeTrim, encodeTrim } from '../../../src/store/log/trim-record.ts';
import { CorruptionError } from '../../../src/store/storage-errors.ts';
import { type SimulatedMachine, withMachine } from '../simulated-machine.ts';
import { makeChain, makeEntriesAfter } from '../entry-fixtures.ts';

const configuration = createVoterConfiguration([asReplicaId('n1#a')]);
const makeBase = (position: LogBase['position']): LogBase => ({
  position,
  timeMs: 1_234,
  configuration,
  configurationIndex: asIndex(1),
  formatLevel: 1,
});

async function createLog(machine: SimulatedMachine, entries: readonly Entry[], maxCacheBytes = 0): Promise<BlockLog> {
  const log = await BlockLog.open({ kvStore: await machine.platform.disk.openKeyValue('log'), maxCacheBytes });
  await log.bootstrap({ clusterId: 'c1', configuration, formatLevel: 1 });
  log.stage({ sequence: 1, truncateFrom: null, entries });
  await log.flush();
  return log;
}

const crashAndReopen = async (machine: SimulatedMachine): Promise<BlockLog> => {
  machine.crash('power');
  return BlockLog.open({ kvStore: await machine.platform.disk.openKeyValue('log'), maxCacheBytes: 0 });
};

const listIndexesOnDisk = (machine: SimulatedMachine): number[] =>
  machine.disk.entries('log').flatMap(([key]) => parseEntryKey(key) ?? []);

describe('trim', () => {
  test(
    'hides entries immediately, deletes them from disk later, and survives a crash',
    withMachine(async (machine) => {
      const entries = makeChain(6);
      const log = await createLog(machine, entries);
      const base = makeBase(getPosition(entries[3] as Entry));
      log.stage({ sequence: 2, base, replacesLog: false });
      await expect(log.read(asIndex(4))).rejects.toThrow(NotInLogError);
      expect((await log.read(asIndex(5))).hash).toBe(entries[4]?.hash);
      // Nothing is deleted until the new base is durable.
      expect([await log.compactor.deleteTrimmedEntries(), log.durableBase]).toEqual([0, 0]);
      await log.flush();
      expect(log.compactor.hasTrimmedEntries).toBe(true);
      expect([
        await log.compactor.deleteTrimmedEntries(),
        await log.compactor.deleteTrimmedEntries(),
        log.durableBase,
      ]).toEqual([4, 0, 4]);
      expect(log.compactor.hasTrimmedEntries).toBe(false);
      expect(listIndexesOnDisk(machine)).toEqual([5, 6]);
      const restarted = await crashAndReopen(machine);
      expect(restarted.base).toEqual({ clusterId: 'c1', ...base });
      expect([restarted.last, restarted.recoveryResult.reason]).toEqual([getPosition(entries[5] as Entry), null]);
      expect(await restarted.readTermRuns()).toEqual([{ term: 1, first: 5 }]);
    }),
  );

  test(
    'evicts the trimmed entries from the cache once the new base is durable',
    withMachine(async (machine) => {
      const entries = makeChain(6);
      const log = await createLog(machine, entries, 1_000_000);
      const listCachedIndexes = (): number[] =>
        entries.map(({ index }) => index).filter((index) => log.getCachedEntries(index, index) !== null);
      log.stage({ sequence: 2, base: makeBase(getPosition(entries[3] as Entry)), replacesLog: false });
      expect(listCachedIndexes()).toEqual([1, 2, 3, 4, 5, 6]);
      await log.flush();
      expect(listCachedIndexes()).toEqual([5, 6]);
    }),
  );

  test(
    'a log trimmed to its end is empty and accepts further entries',
    withMachine(async (machine) => {
      const entries = makeChain(3);
      const log = await createLog(machine, entries);
      log.stage({ sequence: 2, base: makeBase(getPosition(entries[2] as Entry)), replacesLog: false });
      await log.flush();
      const restarted = await crashAndReopen(machine);
      expect([restarted.last.index, restarted.recoveryResult.droppedCount]).toEqual([3, 0]);
      restarted.stage({
        sequence: 1,
        truncateFrom: null,
        entries: makeEntriesAfter(getPosition(entries[2] as Entry), [1]),
      });
      await restarted.flush();
      expect((await crashAndReopen(machine)).last.index).toBe(4);
    }),
  );

  test(
    'pinned entries stay readable and on disk until the pin is released, and releasing is idempotent',
    withMachine(async (machine) => {
      const entries = makeChain(6);
      const log = await createLog(machine, entries);
      const pin = log.pin();
      log.stage({ sequence: 2, base: makeBase(getPosition(entries[3] as Entry)), replacesLog: false });
      await log.flush();
      const later = log.pin();
      expect([pin.base, later.base]).toEqual([0, 4]);
      expect(await log.compactor.deleteTrimmedEntries()).toBe(0);
      expect((await log.readRange(asIndex(1), asIndex(6), 10_000)).map(({ index }) => index)).toEqual([
        1, 2, 3, 4, 5, 6,
      ]);
      pin.release();
      pin.release();
      await expect(log.read(asIndex(4))).rejects.toThrow(NotInLogError);
      expect(await log.compactor.deleteTrimmedEntries()).toBe(4);
      later.release();
      expect(await log.compactor.deleteTrimmedEntries()).toBe(0);
    }),
  );

  test(
    'keeps unreadable entries, whose compaction would break the store permanently, and stays writable',
    withMachine(async (machine) => {
      const entries = makeChain(6);
      const keyValue = await machine.platform.disk.openKeyValue('log');
      const isSecond = (key: Uint8Array): boolean => parseEntryKey(key) === 2;
      const log = await BlockLog.open({
        kvStore: {
          get: (key) => keyValue.get(key),
          getMany: async (keys) => {
            if (keys.some(isSecond)) throw new DiskError('damaged', 'a block cannot be read');
            return keyValue.getMany(keys);
          },
          batch: (operations, options) => keyValue.batch(operations, options),
          range: (range) => keyValue.range(range),
          keys: (range) => keyValue.keys(range),
          compact: () => Promise.reject(new DiskError('damaged', 'the compaction found an unreadable block')),
          close: () => keyValue.close(),
        },
      });
      await log.bootstrap({ clusterId: 'c1', configuration, formatLevel: 1 });
      log.stage({ sequence: 1, truncateFrom: null, entries });
      log.stage({ sequence: 2, base: makeBase(getPosition(entries[3] as Entry)), replacesLog: false });
      await log.flush();
      await expect(log.compactor.deleteTrimmedEntries()).rejects.toThrow(DiskError);
      expect([listIndexesOnDisk(machine).length, log.compactor.hasTrimmedEntries]).toEqual([6, true]);
      log.stage({ sequence: 3, truncateFrom: null, entries: makeEntriesAfter(getPosition(entries[5] as Entry), [1]) });
      expect((await log.flush()).position.index).toBe(7);
    }),
  );

  test(
    'fails without trimming if the local entry at the base conflicts with the trim (invariant K7)',
    withMachine(async (machine) => {
      const entries = makeChain(4);
      const log = await createLog(machine, entries);
      const conflicting = { index: asIndex(2), term: asTerm(1), hash: asHash('e'.repeat(32)) };
      log.stage({ sequence: 2, base: makeBase(conflicting), replacesLog: false });
      await expect(log.flush()).rejects.toThrow('logs have diverged');
      expect((await crashAndReopen(machine)).base?.position.index).toBe(0);
    }),
  );

  test(
    'identifies a corrupt entry at the base by the hash in its successor',
    withMachine(async (machine) => {
      const entries = makeChain(4);
      const log = await createLog(machine, entries);
      machine.disk.flipBit('log', { gte: entryKey(2), lt: entryKey(3) });
      log.stage({ sequence: 2, base: makeBase(getPosition(entries[1] as Entry)), replacesLog: false });
      await log.flush();
      expect(log.durableBase).toBe(2);
    }),
  );

  test(
    'does not repair an entry at or below the base, even if the trim arrives during the repair (rule E1)',
    withMachine(async (machine) => {
      const entries = makeChain(4);
      const log = await createLog(machine, entries);
      const second = entries[1] as Entry;
      const repairing = log.repair(second);
      log.stage({ sequence: 2, base: makeBase(getPosition(second)), replacesLog: false });
      expect(await repairing).toBe(false);
      expect(await log.repair(second)).toBe(false);
    }),
  );
});

test(
  'the write of a new base waits for an in-flight repair, which would otherwise leak an entry below the base',
  withMachine(async (machine) => {
    const entries = makeChain(4);
    const log = await createLog(machine, entries);
    const second = entries[1] as Entry;
    const completions: string[] = [];
    const repairing = log.repair(second).then((written) => completions.push(`repair ${written}`));
    // Wait until the repair has issued its write.
    for (let turn = 0; turn < 20; turn += 1) await Promise.resolve();
    await log.read(asIndex(3));
    await log.read(asIndex(3));
    log.stage({ sequence: 2, base: makeBase(getPosition(second)), replacesLog: false });
    const flushing = log.flush().then(() => completions.push('base'));
    await Promise.all([repairing, flushing]);
    expect(completions[0]).toMatch(/^repair/);
  }),
);

describe('installing a base', () => {
  const installed = makeBase({ index: asIndex(9), term: asTerm(5), hash: asHash('a'.repeat(32)) });

  test(
    'replaces the whole log in one write',
    withMachine(async (machine) => {
      const log = await createLog(machine, makeChain(4));
      log.stage({ sequence: 2, base: installed, replacesLog: true });
      const next = makeEntriesAfter(installed.position, [5, 5]);
      log.stage({ sequence: 3, truncateFrom: null, entries: next });
      expect([log.last.index, log.durable.index]).toEqual([11, 4]);
      expect(await log.flush()).toEqual({ position: getPosition(next[1] as Entry), sequence: 3 });
      const restarted = await crashAndReopen(machine);
      expect([restarted.base?.position, restarted.last, restarted.recoveryResult.droppedCount]).toEqual([
        installed.position,
        getPosition(next[1] as Entry),
        0,
      ]);
      expect(await restarted.compactor.deleteTrimmedEntries()).toBe(4);
    }),
  );

  test(
    'deletes the entries above it in a longer log',
    withMachine(async (machine) => {
      const log = await createLog(machine, makeChain(14));
      log.stage({ sequence: 2, base: installed, replacesLog: true });
      await log.flush();
      expect(listIndexesOnDisk(machine)).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9]);
      const restarted = await crashAndReopen(machine);
      expect([restarted.last.index, restarted.recoveryResult.droppedCount]).toEqual([9, 0]);
    }),
  );

  test(
    'serves the following entries from memory while the disk still holds the old log',
    withMachine(async (machine) => {
      const entries = makeChain(14);
      const log = await createLog(machine, entries);
      log.stage({ sequence: 2, truncateFrom: null, entries: makeEntriesAfter(getPosition(entries[13] as Entry), [1]) });
      const flushing = log.flush();
      log.stage({ sequence: 3, base: installed, replacesLog: true });
      const next = makeEntriesAfter(installed.position, [5, 5]);
      log.stage({ sequence: 4, truncateFrom: null, entries: next });
      await flushing;
      expect((await log.read(asIndex(10))).hash).toBe(next[0]?.hash);
      await log.flush();
      expect((await log.read(asIndex(10))).hash).toBe(next[0]?.hash);
      expect((await crashAndReopen(machine)).last).toEqual(getPosition(next[1] as Entry));
    }),
  );

  test(
    'ignores a stale entry that reappears below the base after a crash',
    withMachine(async (machine) => {
      const log = await createLog(machine, makeChain(4));
      log.stage({ sequence: 2, base: installed, replacesLog: true });
      await log.flush();
      const [third] = makeChain(4).slice(2);
      machine.crash('process');
      const kvStore = await machine.platform.disk.openKeyValue('log');
      await kvStore.batch([{ type: 'put', key: entryKey(3), value: encodeEntry(third as Entry) }], { sync: true });
      const restarted = await BlockLog.open({ kvStore });
      expect([restarted.last.index, restarted.recoveryResult.droppedCount]).toEqual([9, 0]);
    }),
  );
});

describe('adopting a base at startup', () => {
  const makeConfigurationEntry = (previous: LogBase['position']): Entry => {
    const payload = encodeConfiguration(configuration, asIndex(0));
    const draft = { ...makeEntriesAfter(previous, [1])[0], kind: 'configuration' as const, payload };
    return sealEntry({ ...(draft as Entry), payloadHash: hashPayload(payload) });
  };

  test(
    'keeps the entries after the base, and discards everything if the base is past the end',
    withMachine(async (machine) => {
      const entries = makeChain(4);
      const uncommitted = makeConfigurationEntry(getPosition(entries[3] as Entry));
      await createLog(machine, [...entries, uncommitted]);
      const reopenedLog = await crashAndReopen(machine);
      await reopenedLog.adoptBase(makeBase(getPosition(entries[1] as Entry)));
      expect([
        reopenedLog.base?.position.index,
        reopenedLog.last.index,
        reopenedLog.recoveryResult.configurations.length,
      ]).toEqual([2, 5, 1]);
      const later = { index: asIndex(9), term: asTerm(5), hash: asHash('a'.repeat(32)) };
      await reopenedLog.adoptBase(makeBase(later));
      expect([reopenedLog.last, reopenedLog.recoveryResult.configurations]).toEqual([later, []]);
      expect((await crashAndReopen(machine)).last).toEqual(later);
    }),
  );

  test(
    'ignores an older base',
    withMachine(async (machine) => {
      const entries = makeChain(4);
      const log = await createLog(machine, entries);
      log.stage({ sequence: 2, base: makeBase(getPosition(entries[2] as Entry)), replacesLog: false });
      await log.flush();
      await log.adoptBase(makeBase(getPosition(entries[0] as Entry)));
      expect(log.base?.position.index).toBe(3);
    }),
  );
});

describe('trim entry payload', () => {
  const base = makeBase({ index: asIndex(9), term: asTerm(5), hash: asHash('a'.repeat(32)) });

  test('holds the whole base except the cluster ID, which recovery changes', () => {
    expect(decodeTrim(encodeTrim(base))).toEqual(base);
    expect(JSON.parse(Buffer.from(encodeTrim({ ...base, ...{ clusterId: 'c1' } })).toString())).not.toHaveProperty(
      'clusterId',
    );
  });

  test.each([
    ['invalid JSON', '{'],
    ['a missing position', JSON.stringify({ ...base, position: null })],
    ['an invalid time', JSON.stringify({ ...base, timeMs: 'now' })],
    ['missing voters', JSON.stringify({ ...base, configuration: {} })],
  ])('reports %s as corruption', (_, text) => {
    expect(() => decodeTrim(Buffer.from(text))).toThrow(CorruptionError);
  });
});
