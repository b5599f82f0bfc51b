/**
 * Staging, flushing, reading and repairing the entries of the Raft log. Rules are defined in docs/protocol.md,
 * invariants in test/sim/invariants.ts, and bugs in test/raft/known-bugs.ts.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { DiskError } from '../../../src/platform/disk-error.ts';
import type { KeyValueStore } from '../../../src/platform/key-value.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import type { Entry } from '../../../src/raft/types.ts';
import { asIndex, asReplicaId, emptyLog } from '../../../src/raft/types.ts';
import { BlockLog, NotInLogError } from '../../../src/store/log/block-log.ts';
import { CorruptEntryError, CorruptionError } from '../../../src/store/storage-errors.ts';
import { encodeEntry, getPosition } from '../../../src/store/log/entry.ts';
import { entryKey } from '../../../src/store/log/log-keys.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { SimulatedMachine, withMachine } from '../simulated-machine.ts';
import { makeChain, makeEntriesAfter } from '../entry-fixtures.ts';

const bootstrapOptions = {
  clusterId: 'c1',
  configuration: createVoterConfiguration([asReplicaId('n1#a'), asReplicaId('n2#b')]),
  formatLevel: 1,
};
type Options = Omit<Parameters<typeof BlockLog.open>[0], 'kvStore'>;

const openStore = (machine: SimulatedMachine): Promise<KeyValueStore> => machine.platform.disk.openKeyValue('log');

async function bootstrapLog(kvStore: KeyValueStore, options: Options = {}): Promise<BlockLog> {
  const log = await BlockLog.open({ kvStore, ...options });
  await log.bootstrap(bootstrapOptions);
  return log;
}

/** Creates a log in which these entries are durable. */
async function createLog(
  machine: SimulatedMachine,
  entries: readonly Entry[],
  options: Options = {},
): Promise<{ log: BlockLog; kvStore: KeyValueStore }> {
  const kvStore = await openStore(machine);
  const log = await bootstrapLog(kvStore, options);
  if (entries.length > 0) log.stage({ sequence: 1, truncateFrom: null, entries });
  while (log.hasStagedWrites) await log.flush();
  return { log, kvStore };
}

async function readAllEntries(log: BlockLog): Promise<Entry[]> {
  const entries: Entry[] = [];
  for (let index = 1; index <= log.last.index; index += 1) entries.push(await log.read(asIndex(index)));
  return entries;
}
const getHashes = (entries: readonly Entry[]): string[] => entries.map((entry) => entry.hash);

describe('block log', () => {
  test(
    'a store that was never bootstrapped has no base and reports no problem',
    withMachine(async (machine) => {
      const log = await BlockLog.open({ kvStore: await openStore(machine) });
      expect([log.base, log.clusterId, log.last, log.recoveryResult.reason]).toEqual([null, null, emptyLog, null]);
    }),
  );

  test(
    'stagedBytes decreases to zero as batches are flushed, even if they split a write',
    withMachine(async (machine) => {
      const { log } = await createLog(machine, [], { maxBatchBytes: 400 });
      log.stage({ sequence: 1, truncateFrom: null, entries: makeChain(5) });
      log.stage({
        sequence: 2,
        truncateFrom: asIndex(4),
        entries: makeEntriesAfter(getPosition(makeChain(3)[2] as Entry), [2]),
      });
      const stagedSizes = [log.stagedBytes];
      while (log.hasStagedWrites) {
        await log.flush();
        stagedSizes.push(log.stagedBytes);
      }
      expect(stagedSizes.length).toBeGreaterThan(2);
      expect(stagedSizes).toEqual(stagedSizes.toSorted((a, b) => b - a));
      expect(stagedSizes.at(-1)).toBe(0);
    }),
  );

  test(
    'a bootstrapped log persists its cluster ID and voters',
    withMachine(async (machine) => {
      const kvStore = await openStore(machine);
      await bootstrapLog(kvStore);
      const log = await BlockLog.open({ kvStore });
      expect(log.base).toEqual({
        ...bootstrapOptions,
        configurationIndex: emptyLog.index,
        position: emptyLog,
        timeMs: 0,
      });
    }),
  );

  test(
    'a staged entry is readable immediately, and durable after the flush',
    withMachine(async (machine) => {
      const kvStore = await openStore(machine);
      const log = await bootstrapLog(kvStore);
      const [first, second] = makeChain(2) as [Entry, Entry];
      log.stage({ sequence: 1, truncateFrom: null, entries: [first, second] });
      expect(await log.read(second.index)).toBe(second);
      expect([log.last, log.lastTimeMs, log.durable]).toEqual([getPosition(second), second.timeMs, emptyLog]);
      expect(await log.flush()).toEqual({ position: getPosition(second), sequence: 1 });
      expect((await BlockLog.open({ kvStore })).last).toEqual(getPosition(second));
    }),
  );

  test(
    'writes staged during a flush go into the next flush as one batch',
    withMachine(async (machine) => {
      const kvStore = await openStore(machine);
      const log = await bootstrapLog(kvStore);
      const entries = makeChain(5);
      log.stage({ sequence: 1, truncateFrom: null, entries: entries.slice(0, 1) });
      const first = log.flush();
      for (let i = 1; i < 5; i += 1)
        log.stage({ sequence: i + 1, truncateFrom: null, entries: entries.slice(i, i + 1) });
      expect((await first).position.index).toBe(1);
      const { length: batches } = machine.disk.keyValue('log').history;
      expect(await log.flush()).toMatchObject({ position: { index: 5 }, sequence: 5 });
      expect(machine.disk.keyValue('log').history).toHaveLength(batches + 1);
    }),
  );

  test(
    'splits a write between entries to respect the batch size limit',
    withMachine(async (machine) => {
      const kvStore = await openStore(machine);
      const log = await bootstrapLog(kvStore, { maxBatchBytes: 300 });
      log.stage({ sequence: 1, truncateFrom: null, entries: makeChain(5) });
      const ends: number[] = [];
      while (log.hasStagedWrites) ends.push((await log.flush()).position.index);
      expect(ends).toEqual([3, 5]);
    }),
  );

  test(
    'after repeated truncations during a flush, the disk matches the last staged state (bug e9)',
    withMachine(async (machine) => {
      const common = makeChain(2);
      const { log, kvStore } = await createLog(machine, common, { maxCacheBytes: 0 });
      const lastCommon = common.at(-1) as Entry;
      const inFlight = makeEntriesAfter(lastCommon, [2, 2]);
      const superseded = makeEntriesAfter(lastCommon, [3]);
      const latest = makeEntriesAfter(lastCommon, [4, 4], 'again ');
      log.stage({ sequence: 2, truncateFrom: null, entries: inFlight });
      const first = log.flush();
      log.stage({ sequence: 3, truncateFrom: asIndex(3), entries: superseded });
      log.stage({ sequence: 4, truncateFrom: asIndex(3), entries: latest });
      expect(await first).toEqual({ position: getPosition(inFlight.at(-1) as Entry), sequence: 2 });
      expect(getHashes(await readAllEntries(log))).toEqual(getHashes([...common, ...latest]));
      expect(await log.flush()).toEqual({ position: getPosition(latest.at(-1) as Entry), sequence: 4 });
      expect(getHashes(await readAllEntries(await BlockLog.open({ kvStore })))).toEqual(
        getHashes([...common, ...latest]),
      );
    }),
  );

  test(
    'a read never returns an entry that was truncated while it was in progress',
    withMachine(async (machine) => {
      const entries = makeChain(5);
      const { log } = await createLog(machine, entries, { maxCacheBytes: 0 });
      const replacement = makeEntriesAfter(entries[1] as Entry, [2, 2]);
      const reads = [log.read(asIndex(3)), log.read(asIndex(5)), log.readRange(asIndex(1), asIndex(5), 1e6)] as const;
      await machine.runEvents(1);
      log.stage({ sequence: 2, truncateFrom: asIndex(3), entries: replacement });
      expect((await reads[0]).hash).toBe(replacement[0]?.hash);
      await expect(reads[1]).rejects.toThrow(NotInLogError);
      expect(getHashes(await reads[2])).toEqual(getHashes([...entries.slice(0, 2), ...replacement]));
    }),
  );

  test(
    'a truncation that shortens the log leaves no stale entries',
    withMachine(async (machine) => {
      const entries = makeChain(9);
      const { log, kvStore } = await createLog(machine, entries);
      log.stage({ sequence: 2, truncateFrom: asIndex(4), entries: makeEntriesAfter(entries[2] as Entry, [2]) });
      await log.flush();
      const reopened = await BlockLog.open({ kvStore });
      expect([reopened.last.index, reopened.recoveryResult.droppedCount, reopened.recoveryResult.reason]).toEqual([
        4,
        0,
        null,
      ]);
    }),
  );

  test(
    'rejects an entry that does not chain to the log on disk, before writing anything',
    withMachine(async (machine) => {
      const entries = makeChain(6);
      const { kvStore } = await createLog(machine, entries);
      const log = await BlockLog.open({ kvStore });
      const foreign = makeEntriesAfter({ ...(entries[3] as Entry), hash: entries[0]?.hash ?? emptyLog.hash }, [2]);
      log.stage({ sequence: 1, truncateFrom: asIndex(5), entries: foreign });
      await expect(log.flush()).rejects.toThrow('logs have diverged');
      expect((await BlockLog.open({ kvStore })).last.index).toBe(6);
      expect(() =>
        log.stage({ sequence: 2, truncateFrom: null, entries: makeEntriesAfter(foreign[0] as Entry, [2]) }),
      ).toThrow();
    }),
  );

  test(
    'staging asserts consecutive indexes, the hash chain and monotonic terms',
    withMachine(async (machine) => {
      const entries = makeChain(3);
      const { log } = await createLog(machine, entries);
      const last = entries[2] as Entry;
      const stage = (entry: Entry) => () => log.stage({ sequence: 9, truncateFrom: null, entries: [entry] });
      expect(stage(makeEntriesAfter({ ...last, index: asIndex(4) }, [1])[0] as Entry)).toThrow('does not follow');
      expect(stage(makeEntriesAfter({ ...last, hash: emptyLog.hash }, [1])[0] as Entry)).toThrow('does not chain');
      expect(stage(makeEntriesAfter(last, [0])[0] as Entry)).toThrow('term');
    }),
  );

  test(
    'rejects every call after a failed write (rule A5, invariant Z7)',
    withMachine(async (machine) => {
      const { log } = await createLog(machine, makeChain(2));
      machine.disk.failWrites('log', 'io');
      log.stage({ sequence: 2, truncateFrom: null, entries: makeEntriesAfter(makeChain(2)[1] as Entry, [1]) });
      await expect(log.flush()).rejects.toThrow('failed to write the log');
      await expect(log.flush()).rejects.toThrow('failed to write the log');
      await expect(log.read(asIndex(1))).rejects.toThrow('failed to write the log');
    }),
  );

  test(
    'readRange returns consecutive entries up to the byte limit, and at least one',
    withMachine(async (machine) => {
      const entries = makeChain(10);
      const { kvStore } = await createLog(machine, entries);
      const log = await BlockLog.open({ kvStore });
      const read = async (first: number, last: number, bytes: number) =>
        (await log.readRange(asIndex(first), asIndex(last), bytes)).map(({ index }) => index);
      expect(await read(2, 5, 1e6)).toEqual([2, 3, 4, 5]);
      expect(await read(8, 99, 1e6)).toEqual([8, 9, 10]);
      expect(await read(3, 9, 0)).toEqual([3]);
      expect(await read(3, 9, (entries[2] as Entry).payload.length * 2)).toEqual([3, 4]);
      await expect(read(11, 12, 1)).rejects.toThrow(NotInLogError);
      await expect(read(0, 12, 1)).rejects.toThrow(NotInLogError);
    }),
  );

  test(
    'positionAt covers the base and all entries, and returns null past the end',
    withMachine(async (machine) => {
      const entries = makeChain(2);
      const { log } = await createLog(machine, entries);
      const positions = await Promise.all([0, 1, 2, 3].map((index) => log.positionAt(asIndex(index))));
      expect(positions).toEqual([emptyLog, ...entries.map(getPosition), null]);
    }),
  );

  test(
    'the cache evicts only durable entries, oldest first',
    withMachine(async (machine) => {
      const entries = makeEntriesAfter(emptyLog, Array<number>(20).fill(1), 'x'.repeat(1_000));
      const kvStore = await openStore(machine);
      const log = await bootstrapLog(kvStore, { maxCacheBytes: 5_000 });
      log.stage({ sequence: 1, truncateFrom: null, entries });
      expect(log.getCachedEntries(asIndex(1), asIndex(20))?.length).toBe(20);
      await log.flush();
      expect(log.getCachedEntries(asIndex(16), asIndex(16))).toBeNull();
      expect(log.getCachedEntries(asIndex(17), asIndex(20))?.length).toBe(4);
      expect(getHashes(await readAllEntries(log))).toEqual(getHashes(entries));
    }),
  );

  test(
    'the cache limits the number of small entries once they are durable',
    withMachine(async (machine) => {
      const last = asIndex(limits.entryCacheEntriesMax + 10);
      const entries = makeEntriesAfter(emptyLog, Array<number>(last).fill(1));
      const log = await bootstrapLog(await openStore(machine));
      log.stage({ sequence: 1, truncateFrom: null, entries });
      expect(log.getCachedEntries(asIndex(1), last)).toHaveLength(last);
      await log.flush();
      expect(log.getCachedEntries(asIndex(10), asIndex(10))).toBeNull();
      expect(log.getCachedEntries(asIndex(11), last)).toHaveLength(limits.entryCacheEntriesMax);
      expect(getHashes(await readAllEntries(log))).toEqual(getHashes(entries));
    }),
  );

  test('finds the first index of every term in a reopened log', async () => {
    await fc.assert(
      fc.property(fc.array(fc.nat(3), { maxLength: 60 }), async (steps) => {
        let term = 1;
        const terms = steps.map((step) => (term += step === 3 ? 1 : 0));
        const runs = await new SimulatedMachine(1).run(async (machine) => {
          const { kvStore } = await createLog(machine, makeEntriesAfter(emptyLog, terms));
          return (await BlockLog.open({ kvStore })).readTermRuns();
        });
        const expected = terms.flatMap((entryTerm, i) =>
          i === 0 || terms[i - 1] !== entryTerm ? [{ term: entryTerm, first: i + 1 }] : [],
        );
        expect(runs).toEqual(expected);
      }),
      { numRuns: 40 },
    );
  });

  test('finds term runs despite a corrupt entry inside a term, but reports one at a term boundary', async () => {
    const entries = makeEntriesAfter(emptyLog, [1, 1, 1, 1, 1, 1, 1, 1, 2, 2]);
    const readRunsWithCorruptEntry = (index: number): Promise<unknown> =>
      new SimulatedMachine(1).run(async (machine) => {
        const { kvStore } = await createLog(machine, entries);
        const log = await BlockLog.open({ kvStore });
        machine.disk.flipBit('log', { gte: entryKey(index), lt: entryKey(index + 1) });
        return log.readTermRuns().catch((error: unknown) => error);
      });
    for (const index of [2, 3, 4, 5, 6, 7]) {
      expect(await readRunsWithCorruptEntry(index)).toEqual([
        { term: 1, first: 1 },
        { term: 2, first: 9 },
      ]);
    }
    expect(await readRunsWithCorruptEntry(9)).toBeInstanceOf(CorruptionError);
  });
});

describe('repair', () => {
  /** Opens a log with these entries and no cache, so that every read goes to disk. */
  async function openUncachedLog(machine: SimulatedMachine, entries: readonly Entry[]): Promise<BlockLog> {
    const { kvStore } = await createLog(machine, entries);
    return BlockLog.open({ kvStore, maxCacheBytes: 0 });
  }
  const corruptEntry = (machine: SimulatedMachine, index: number): void => {
    machine.disk.flipBit('log', { gte: entryKey(index), lt: entryKey(index + 1) });
  };
  const entries = makeChain(6);
  const [, second, third, , , sixth] = entries as [Entry, Entry, Entry, Entry, Entry, Entry];

  test(
    'durably restores a corrupt entry from a copy that matches the hash in its successor',
    withMachine(async (machine) => {
      const log = await openUncachedLog(machine, entries);
      corruptEntry(machine, 3);
      const readError: unknown = await log.read(asIndex(3)).catch((error: unknown) => error);
      expect(readError).toBeInstanceOf(CorruptEntryError);
      expect(readError).toMatchObject({ index: 3, reason: 'checksum mismatch' });
      await log.repair(third);
      expect((await log.read(asIndex(3))).hash).toBe(third.hash);
      machine.crash('power');
      const restarted = await BlockLog.open({ kvStore: await openStore(machine) });
      expect([restarted.recoveryResult.reason, getHashes(await readAllEntries(restarted))]).toEqual([
        null,
        getHashes(entries),
      ]);
    }),
  );

  test(
    "checks the last entry against the hash of the log's end",
    withMachine(async (machine) => {
      const log = await openUncachedLog(machine, entries);
      corruptEntry(machine, 6);
      expect(await log.getExpectedHash(asIndex(6))).toEqual({ hash: sixth.hash, sourceTerm: sixth.term });
      await log.repair(sixth);
      expect((await log.read(asIndex(6))).hash).toBe(sixth.hash);
    }),
  );

  test(
    'rejects an entry with the wrong hash, index or payload, and writes nothing',
    withMachine(async (machine) => {
      const log = await openUncachedLog(machine, entries);
      corruptEntry(machine, 3);
      const before = machine.disk.entries('log');
      const [foreign] = makeEntriesAfter(second, [1], 'another ') as [Entry];
      await expect(log.repair(foreign)).rejects.toThrow('does not have the expected hash');
      await expect(log.repair({ ...third, index: asIndex(4) })).rejects.toThrow('header hash mismatch');
      await expect(log.repair({ ...third, payload: foreign.payload })).rejects.toThrow('payload does not match');
      expect(await log.repair({ ...third, index: asIndex(0) })).toBe(false);
      for (const index of [7, 8]) {
        await expect(log.repair({ ...third, index: asIndex(index) })).rejects.toThrow('not in the durable log');
      }
      expect(machine.disk.entries('log')).toEqual(before);
    }),
  );

  test(
    'requires a corrupt successor to be repaired first',
    withMachine(async (machine) => {
      const log = await openUncachedLog(machine, entries);
      corruptEntry(machine, 2);
      corruptEntry(machine, 3);
      await expect(log.repair(second)).rejects.toMatchObject({ index: 3 });
      await log.repair(third);
      await log.repair(second);
      expect(getHashes(await readAllEntries(log))).toEqual(getHashes(entries));
    }),
  );

  test(
    'runs concurrently with a flush, but rejects truncation of its entry and a second repair',
    withMachine(async (machine) => {
      const log = await openUncachedLog(machine, entries);
      corruptEntry(machine, 2);
      log.stage({ sequence: 1, truncateFrom: asIndex(5), entries: makeEntriesAfter(entries[3] as Entry, [2, 2]) });
      const pending = [log.flush(), log.repair(second)] as const;
      expect(() =>
        log.stage({ sequence: 2, truncateFrom: asIndex(2), entries: makeEntriesAfter(entries[0] as Entry, [3]) }),
      ).toThrow('under repair');
      await expect(log.repair(third)).rejects.toThrow('only one entry may be repaired at a time');
      await Promise.all(pending);
      const contents = await readAllEntries(log);
      expect(contents.map(({ term }) => term)).toEqual([1, 1, 1, 1, 2, 2]);
      expect(contents[1]?.hash).toBe(second.hash);
    }),
  );

  test(
    'a failed repair write makes the log reject every later call (rule A5)',
    withMachine(async (machine) => {
      const log = await openUncachedLog(machine, entries);
      corruptEntry(machine, 3);
      machine.disk.failWrites('log', 'io');
      await expect(log.repair(third)).rejects.toThrow('failed to write the log');
      await expect(log.read(asIndex(1))).rejects.toThrow('failed to write the log');
    }),
  );

  test.each([
    ['the successor holds the hash', [4]],
    ['the successor is also corrupt', [4, 5]],
  ])('a corrupt entry does not prevent a truncation right after it: %s', (_, corruptIndexes) =>
    new SimulatedMachine(1).run(async (machine) => {
      const log = await openUncachedLog(machine, entries);
      for (const index of corruptIndexes) corruptEntry(machine, index);
      const replacement = makeEntriesAfter(entries[3] as Entry, [2]);
      log.stage({ sequence: 1, truncateFrom: asIndex(5), entries: replacement });
      await log.flush();
      expect((await log.getExpectedHash(asIndex(4))).hash).toBe(entries[3]?.hash);
    }),
  );

  test(
    'rejects a diverging suffix after a corrupt entry, using the hash in its successor',
    withMachine(async (machine) => {
      const log = await openUncachedLog(machine, entries);
      corruptEntry(machine, 4);
      const foreign = makeEntriesAfter({ ...(entries[3] as Entry), hash: entries[0]?.hash ?? emptyLog.hash }, [2]);
      log.stage({ sequence: 1, truncateFrom: asIndex(5), entries: foreign });
      await expect(log.flush()).rejects.toThrow('logs have diverged');
    }),
  );

  test(
    'a range read stops before a corrupt entry instead of waiting for its repair',
    withMachine(async (machine) => {
      const log = await openUncachedLog(machine, entries);
      corruptEntry(machine, 4);
      expect(getHashes(await log.readRange(asIndex(2), asIndex(6), 1e6))).toEqual(getHashes(entries.slice(1, 3)));
      await expect(log.readRange(asIndex(4), asIndex(6), 1e6)).rejects.toMatchObject({ index: 4 });
    }),
  );

  test(
    'treats a store checksum error as a corrupt entry, but not an I/O error',
    withMachine(async (machine) => {
      const { kvStore } = await createLog(machine, entries);
      const errorsByKey = new Map([
        [toByteKey(entryKey(3)), new DiskError('damaged', 'a block of the store has another checksum')],
        [toByteKey(entryKey(4)), new DiskError('io', 'the disk failed')],
      ]);
      const store: KeyValueStore = {
        get: async (key) => {
          const error = errorsByKey.get(toByteKey(key));
          if (error !== undefined) throw error;
          return kvStore.get(key);
        },
        getMany: (keys) => kvStore.getMany(keys),
        range: (range) => kvStore.range(range),
        keys: (range) => kvStore.keys(range),
        batch: (operations, options) => kvStore.batch(operations, options),
        compact: (range) => kvStore.compact(range),
        close: () => kvStore.close(),
      };
      const log = await BlockLog.open({ kvStore: store, maxCacheBytes: 0 });
      await expect(log.read(asIndex(3))).rejects.toMatchObject({ index: 3, name: 'CorruptionError' });
      await expect(log.read(asIndex(4))).rejects.toMatchObject({ code: 'io' });
    }),
  );

  test(
    'treats an entry as corrupt if its successor holds a different hash',
    withMachine(async (machine) => {
      const log = await openUncachedLog(machine, entries);
      const [foreign] = makeEntriesAfter(second, [1], 'another ') as [Entry];
      const kvStore = machine.disk.keyValue('log');
      kvStore.apply([{ key: toByteKey(entryKey(3)), value: encodeEntry(foreign) }], true);
      await expect(log.readRange(asIndex(3), asIndex(6), 1e6)).rejects.toMatchObject({
        index: 3,
        reason: 'hash chain is broken at entry 4',
      });
    }),
  );
});
