/**
 * Which entries at the end of the log are trusted on open (rules A2 and A4 in docs/protocol.md). The durable tail is
 * the last acknowledged position, which the hard state records. A hole is a corrupt committed entry that awaits repair.
 * Invariants are defined in test/sim/invariants.ts, and bugs in test/raft/known-bugs.ts.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asIndex, asReplicaId, emptyLog, type Entry } from '../../../src/raft/types.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { CorruptEntryError } from '../../../src/store/storage-errors.ts';
import { encodeEntry, getPosition } from '../../../src/store/log/entry.ts';
import { entryKey } from '../../../src/store/log/log-keys.ts';
import { type DurableTail, VerifiedTail } from '../../../src/store/log/verified-tail.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { SimulatedMachine } from '../simulated-machine.ts';
import { makeChain, makeEntriesAfter, makeEntryAfter } from '../entry-fixtures.ts';

const bootstrapOptions = {
  clusterId: 'c1',
  configuration: createVoterConfiguration([asReplicaId('n1#a')]),
  formatLevel: 1,
};

/** A log on disk, with methods that inject faults before it is opened. */
class FaultyLog {
  readonly machine = new SimulatedMachine(1);
  readonly entries: readonly Entry[];

  private constructor(entries: readonly Entry[]) {
    this.entries = entries;
  }

  static async create(entries: readonly Entry[]): Promise<FaultyLog> {
    const faulty = new FaultyLog(entries);
    await faulty.machine.run(async ({ platform }) => {
      const log = await BlockLog.open({ kvStore: await platform.disk.openKeyValue('log') });
      await log.bootstrap(bootstrapOptions);
      log.stage({ sequence: 1, truncateFrom: null, entries });
      await log.flush();
    });
    faulty.machine.crash('process');
    return faulty;
  }

  flip(...indexes: readonly number[]): this {
    for (const index of indexes) this.machine.disk.flipBit('log', { gte: entryKey(index), lt: entryKey(index + 1) });
    return this;
  }

  lose(...indexes: readonly number[]): this {
    const writes = indexes.map((index) => ({ key: toByteKey(entryKey(index)), value: undefined }));
    this.machine.disk.keyValue('log').apply(writes, true);
    return this;
  }

  put(...entries: readonly Entry[]): this {
    const writes = entries.map((entry) => ({ key: toByteKey(entryKey(entry.index)), value: encodeEntry(entry) }));
    this.machine.disk.keyValue('log').apply(writes, true);
    return this;
  }

  /** Returns what the hard state records when the log ends at `tail` and the commit index is `commit`. */
  durableTail(tail: number, commit: number): DurableTail {
    const entry = this.entries[tail - 1];
    if (entry === undefined) throw new Error(`there is no entry ${tail}`);
    return { tail: getPosition(entry), commit: asIndex(commit) };
  }

  open(durableTail: DurableTail | null, verifyBytes = 1e9): Promise<BlockLog> {
    this.machine.crash('process');
    return this.machine.run(async ({ platform }) =>
      BlockLog.open({ kvStore: await platform.disk.openKeyValue('log'), durableTail, verifyBytes }),
    );
  }
}

const describeLog = (log: BlockLog): object => ({
  last: log.last.index,
  holes: log.recoveryResult.holes.map(({ index }) => index),
  dropped: log.recoveryResult.droppedCount,
});
const getChainBytes = (count: number): number =>
  makeChain(count).reduce((sum, entry) => sum + encodeEntry(entry).length, 0);

describe('a fault at or below the commit index', () => {
  test('a corrupt or missing entry becomes a hole, and the log keeps its end', async () => {
    const faulty = (await FaultyLog.create(makeChain(10))).flip(4).lose(7);
    const before = faulty.machine.disk.entries('log');
    const log = await faulty.open(faulty.durableTail(10, 8));
    expect(describeLog(log)).toEqual({ last: 10, holes: [7, 4], dropped: 0 });
    expect([log.recoveryResult.reason, log.recoveryResult.holes.map(({ reason }) => reason)]).toEqual([
      null,
      ['record is missing', 'checksum mismatch'],
    ]);
    expect(faulty.machine.disk.entries('log')).toEqual(before);
    await expect(faulty.machine.wait(log.read(asIndex(7)))).rejects.toMatchObject({ index: 7 });
    expect((await faulty.machine.wait(log.read(asIndex(6)))).hash).toBe(faulty.entries[5]?.hash);
    expect(await faulty.machine.wait(log.readTermRuns())).toEqual([{ term: 1, first: 1 }]);
  });

  test('consecutive faults all become holes', async () => {
    const faulty = (await FaultyLog.create(makeChain(20))).lose(5, 6, 7, 9).flip(8);
    expect(describeLog(await faulty.open(faulty.durableTail(20, 9)))).toEqual({
      last: 20,
      holes: [9, 8, 7, 6, 5],
      dropped: 0,
    });
  });

  test('becomes a hole even if the log is truncated above the durable tail', async () => {
    const faulty = (await FaultyLog.create(makeChain(12))).flip(5, 11);
    const log = await faulty.open(faulty.durableTail(9, 9));
    expect(describeLog(log)).toEqual({ last: 10, holes: [5], dropped: 2 });
    expect(log.recoveryResult.reason).toContain('log entry 11 is corrupt');
  });

  test('a resurrected entry truncates the log at a term boundary, but within a term it is deleted and becomes a hole', async () => {
    const common = makeEntriesAfter(emptyLog, [1, 1, 2, 2]);
    const current = makeEntriesAfter(common[3] as Entry, [2, 4, 4]);
    const faulty = await FaultyLog.create([...common, ...current]);
    faulty.put(...makeEntriesAfter(common[3] as Entry, [3]));
    // Entry 5 of term 3 was on this disk until its leader's term ended. Entry 5 of term 2 was committed instead.
    const log = await faulty.open(faulty.durableTail(7, 6));
    expect(describeLog(log)).toMatchObject({ last: 4 });
    const sameTerm = await FaultyLog.create(makeEntriesAfter(emptyLog, [2, 2, 2, 2, 2]));
    sameTerm.put(...makeEntriesAfter(sameTerm.entries[1] as Entry, [3]));
    const logWithHole = await sameTerm.open(sameTerm.durableTail(5, 4));
    expect(describeLog(logWithHole)).toEqual({ last: 5, holes: [3], dropped: 0 });
    expect(logWithHole.recoveryResult.holes[0]?.reason).toBe('hash chain is broken at entry 4');
    expect(sameTerm.machine.disk.peek('log', entryKey(3))).toBeUndefined();
  });

  test('extends verification by verifyBytes below each hole', async () => {
    const faulty = (await FaultyLog.create(makeChain(40))).flip(10, 15, 35);
    const log = await faulty.open(faulty.durableTail(40, 40), getChainBytes(22));
    expect(describeLog(log)).toEqual({ last: 40, holes: [35, 15, 10], dropped: 0 });
    expect(describeLog(await faulty.open(faulty.durableTail(40, 40), getChainBytes(10)))).toMatchObject({
      holes: [35],
    });
  });
});

describe('the log is truncated below a fault', () => {
  const truncated = { holes: [], dropped: expect.any(Number) };

  test('without a hard state', async () => {
    const faulty = (await FaultyLog.create(makeChain(10))).flip(4);
    expect(describeLog(await faulty.open(null))).toEqual({ ...truncated, last: 3 });
  });

  test.each([
    ['flipped', (faulty: FaultyLog) => faulty.flip(6)],
    ['lost', (faulty: FaultyLog) => faulty.lose(6)],
    ['lost with its predecessors', (faulty: FaultyLog) => faulty.lose(4, 5, 6)],
  ])('in an entry above the commit index: %s', async (_, injectFault) => {
    const faulty = injectFault(await FaultyLog.create(makeChain(10)));
    const log = await faulty.open(faulty.durableTail(10, 5));
    expect(log.recoveryResult.holes).toEqual([]);
    expect(log.last.index).toBeLessThan(6);
  });

  test('keeping all committed entries if only uncommitted ones are corrupt', async () => {
    const faulty = (await FaultyLog.create(makeChain(10))).flip(8);
    expect(describeLog(await faulty.open(faulty.durableTail(10, 7)))).toEqual({ ...truncated, last: 7 });
  });

  test.each([
    ['is missing', (faulty: FaultyLog) => faulty.lose(9, 10)],
    ['is corrupt', (faulty: FaultyLog) => faulty.flip(10)],
    [
      'is a different entry',
      (faulty: FaultyLog) => faulty.put(...makeEntriesAfter(makeChain(9)[8] as Entry, [1], 'another ')),
    ],
    ['and its predecessor are corrupt', (faulty: FaultyLog) => faulty.flip(9, 10)],
  ])('when the durable tail %s, because the commit index may then refer to a different log', async (_, injectFault) => {
    const faulty = injectFault((await FaultyLog.create(makeChain(10))).flip(4));
    expect(describeLog(await faulty.open(faulty.durableTail(10, 10)))).toEqual({ ...truncated, last: 3 });
  });

  test('when the durable tail has the same hash but a different term', async () => {
    const faulty = (await FaultyLog.create(makeEntriesAfter(emptyLog, [1, 1, 1, 1, 2]))).flip(2);
    const { tail, commit } = faulty.durableTail(5, 5);
    expect(
      describeLog(await faulty.open({ tail: { ...tail, term: faulty.entries[0]?.term ?? tail.term }, commit })),
    ).toEqual({
      ...truncated,
      last: 1,
    });
  });

  test.each([3, 4, 5])('at a term boundary: entry %i', async (index) => {
    // The neighbors of the corrupt entry have different terms, so its own term cannot be inferred.
    const faulty = (await FaultyLog.create(makeEntriesAfter(emptyLog, [1, 1, 1, 2, 3, 3, 3]))).flip(index);
    expect(describeLog(await faulty.open(faulty.durableTail(7, 7)))).toEqual({ ...truncated, last: index - 1 });
  });

  test('when the first entry is missing or corrupt', async () => {
    const faulty = (await FaultyLog.create(makeChain(5))).lose(1);
    expect(describeLog(await faulty.open(faulty.durableTail(5, 5)))).toEqual({ ...truncated, last: 0 });
    const flipped = (await FaultyLog.create(makeChain(5))).flip(1);
    const log = await flipped.open(flipped.durableTail(5, 5));
    expect(describeLog(log)).toEqual({ ...truncated, last: 0 });
    expect(log.recoveryResult.reason).toContain('log entry 1 is corrupt at a possible term boundary');
  });
});

/** A disk fault in one entry. `replaced` resurrects a stale entry of a different term. */
type Fault = 'flip' | 'lose' | 'replaced' | 'none';

test('if the log still has its durable tail, every entry is either correct or a committed hole (invariant X5, bug d5)', async () => {
  const anyFault = fc.oneof(
    { weight: 9, arbitrary: fc.constant<Fault>('none') },
    { weight: 2, arbitrary: fc.constantFrom<Fault[]>('flip', 'lose', 'replaced') },
  );
  let holes = 0;
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(fc.constantFrom(true, false, false, false), anyFault), { minLength: 8, maxLength: 20 }),
      fc.nat(2),
      fc.nat(3),
      async (specs, entriesAfterTail, uncommitted) => {
        let term = 2;
        const terms = specs.map(([startsTerm]) => (term += startsTerm && term < 6 ? 2 : 0));
        const entries = makeEntriesAfter(emptyLog, terms);
        const tail = entries.length - entriesAfterTail;
        const commit = tail - uncommitted;
        const faulty = await FaultyLog.create(entries);
        for (const [i, [, fault]] of specs.entries()) {
          const before = entries[i - 1] ?? emptyLog;
          const entryTerm = terms[i] ?? 0;
          if (fault === 'flip') faulty.flip(i + 1);
          if (fault === 'lose') faulty.lose(i + 1);
          // The stale entry comes from the previous term's leader, or from a leader of an odd term that committed
          // nothing.
          const staleTerm = before.term < entryTerm && before.term > 0 ? before.term : entryTerm + 1;
          if (fault === 'replaced') faulty.put(...makeEntriesAfter(before, [staleTerm], 'replaced '));
        }
        const log = await faulty.open(faulty.durableTail(tail, commit));
        const holeIndexes = new Set(log.recoveryResult.holes.map(({ index }) => index));
        holes += holeIndexes.size;
        if (holeIndexes.size > 0) expect(log.last.index).toBeGreaterThanOrEqual(tail);
        const tailPosition = await faulty.machine.wait(log.positionAt(asIndex(tail)).catch(() => null));
        if (tailPosition?.hash !== entries[tail - 1]?.hash) return;
        // Entries above the durable tail were never acknowledged, so nothing is guaranteed for them.
        for (let index = 1; index <= tail; index += 1) {
          const result: unknown = await faulty.machine.wait(log.read(asIndex(index)).catch((error: unknown) => error));
          if (holeIndexes.has(asIndex(index))) {
            expect(result).toBeInstanceOf(CorruptEntryError);
            expect(index).toBeLessThanOrEqual(commit);
          } else expect(result).toMatchObject({ hash: entries[index - 1]?.hash });
        }
        const runs = await faulty.machine.wait(log.readTermRuns());
        expect(runs.filter(({ first }) => first <= tail)).toEqual(
          terms
            .slice(0, tail)
            .flatMap((runTerm, i) => (i === 0 || terms[i - 1] !== runTerm ? [{ term: runTerm, first: i + 1 }] : [])),
        );
      },
    ),
    { numRuns: 400 },
  );
  expect(holes).toBeGreaterThan(100);
});

describe('directly above the base of a trimmed log', () => {
  const entries = makeEntriesAfter(emptyLog, [1, 1, 1, 2, 2, 2, 2, 2]);
  const entryAt = (index: number): Entry => entries[index - 1] as Entry;

  /**
   * Verifies the entries after `base` with the given faults. The durable tail and the commit index cover the whole log.
   */
  function verifyAbove(
    base: number,
    { flipped = [], lost = [] }: { flipped?: number[]; lost?: number[] },
  ): VerifiedTail {
    const tail = new VerifiedTail(getPosition(entryAt(base)), { tail: getPosition(entryAt(8)), commit: asIndex(8) });
    for (let index = 8; index > base; index -= 1) {
      if (lost.includes(index)) continue;
      tail.add(asIndex(index), flipped.includes(index) ? { fault: 'a bit is flipped' } : entryAt(index));
    }
    tail.finishAtBase();
    return tail;
  }
  const getHoleIndexes = (tail: VerifiedTail): number[] => tail.holes.map(({ index }) => index);

  test('a corrupt or missing entry becomes a hole if the base has the same term', () => {
    for (const faults of [{ flipped: [5, 6] }, { lost: [5, 6] }, { lost: [5], flipped: [6] }]) {
      const tail = verifyAbove(4, faults);
      expect([tail.end?.index, getHoleIndexes(tail), tail.reason]).toEqual([8, [6, 5], null]);
    }
  });

  test('a fault at a possible term boundary truncates the log', () => {
    expect(verifyAbove(3, { flipped: [4] }).end).toBeNull();
    expect(verifyAbove(3, { lost: [4] }).reason).toBe(
      'log entry 4 is corrupt at a possible term boundary: record is missing',
    );
  });

  test('rejects an entry that does not chain to the base', () => {
    const tail = new VerifiedTail({ ...getPosition(entryAt(4)), hash: getPosition(entryAt(3)).hash }, null);
    for (let index = 8; index > 4; index -= 1) tail.add(asIndex(index), entryAt(index));
    tail.finishAtBase();
    expect([tail.end, tail.reason]).toEqual([null, 'hash chain is broken between log entries 4 and 5']);
  });
});

test('discards a format-level entry together with the truncated suffix', () => {
  const entries = makeEntriesAfter(emptyLog, [1, 1, 1]);
  const tail = new VerifiedTail(emptyLog, null);
  tail.add(asIndex(3), { ...(entries[2] as Entry), kind: 'format-level' });
  // Entry 2 is missing.
  tail.add(asIndex(1), entries[0] as Entry);
  tail.finishAtBase();
  expect([tail.end?.index, tail.formatLevelEntries]).toEqual([1, []]);
});

test.each(['an entry', 'the base'])('a very long gap above %s becomes holes', (below) => {
  const holeCount = 600_000;
  const first = makeEntryAfter(emptyLog);
  const last = makeEntryAfter({ ...getPosition(first), index: asIndex(first.index + holeCount) });
  const base = below === 'the base' ? getPosition(first) : emptyLog;
  const tail = new VerifiedTail(base, { tail: getPosition(last), commit: last.index });
  tail.add(last.index, last);
  if (below === 'an entry') tail.add(first.index, first);
  tail.finishAtBase();
  expect([tail.end?.index, tail.holes.length]).toEqual([last.index, holeCount]);
});
