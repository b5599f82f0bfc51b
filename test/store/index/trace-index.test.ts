/**
 * The index from trace fingerprints to log entries, compared with a scan of the log. Rules are defined in
 * docs/protocol.md, and invariants in test/sim/invariants.ts.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import type { KeyValueStore } from '../../../src/platform/key-value.ts';
import { asHash, asIndex, type EntryHash } from '../../../src/raft/types.ts';
import { CorruptionError } from '../../../src/store/storage-errors.ts';
import { DiskReadSemaphore } from '../../../src/store/log/disk-read-semaphore.ts';
import { type Fingerprint, computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import type { EntryStats } from '../../../src/store/log/entry.ts';
import { parseWindowNumber } from '../../../src/store/index/index-records.ts';
import { TraceIndex, type TraceIndexOptions, unbatchedWindows } from '../../../src/store/index/trace-index.ts';
import { isDeep } from '../../support/depth.ts';
import { makeTraceId } from '../export-fixtures.ts';
import { SimulatedMachine } from '../simulated-machine.ts';

const fingerprintTrace = (number: number): Fingerprint => computeFingerprint(makeTraceId(number));
const makeHash = (index: number): EntryHash => asHash(index.toString(16).padStart(32, '0'));
/** Entry n has n bytes and is written at n seconds. */
const makeStats = (index: number): EntryStats => ({ bytes: index, timeMs: index * 1_000 });
const smallWindows = { windowTraces: 6, flushEntries: 20, flushMs: 1_000, flushWindows: 3 };

/** A log, given as the trace numbers in each entry. */
type Blocks = readonly (readonly number[])[];

interface TestContext {
  readonly machine: SimulatedMachine;
  readonly options: TraceIndexOptions;
}

function createOptions(machine: SimulatedMachine, overrides: Partial<TraceIndexOptions> = {}): TraceIndexOptions {
  const { disk, executor, clock, codec } = machine.platform;
  const openStore = (): Promise<KeyValueStore> => disk.openKeyValue('index');
  const destroyStore = (): Promise<void> => disk.destroyKeyValue('index');
  return {
    openStore,
    destroyStore,
    executor,
    codec,
    clock,
    clusterId: 'c1',
    incarnation: 'i1',
    ...smallWindows,
    ...overrides,
  };
}

function setup(seed = 1): TestContext {
  const machine = new SimulatedMachine(seed);
  return { machine, options: createOptions(machine) };
}

const open = ({ machine, options }: TestContext): Promise<TraceIndex> => machine.wait(TraceIndex.open(options));

function applyBlocks(index: TraceIndex, blocks: Blocks, upTo = blocks.length): void {
  while (index.applied < upTo) {
    const next = asIndex(index.applied + 1);
    index.apply(
      next,
      makeHash(next),
      { fingerprints: (blocks[next - 1] ?? []).map(fingerprintTrace), summary: null },
      makeStats(next),
    );
  }
}

/** The reference result: the entries that contain the trace, found by a linear scan. */
function scanForTrace(blocks: Blocks, trace: number, upTo = blocks.length): number[] {
  return blocks.slice(0, upTo).flatMap((traces, i) => (traces.includes(trace) ? [i + 1] : []));
}

async function expectLookupsMatchScan(
  machine: SimulatedMachine,
  index: TraceIndex,
  blocks: Blocks,
  upTo = blocks.length,
): Promise<void> {
  for (let trace = 0; trace <= 25; trace += 1) {
    expect(await machine.wait(index.lookup(fingerprintTrace(trace)))).toEqual(scanForTrace(blocks, trace, upTo));
  }
}

const anyBlocks = fc.array(fc.array(fc.nat(24), { maxLength: 8 }), { maxLength: 40 });
const sampleBlocks: Blocks = Array.from({ length: 30 }, (_, i) => [i % 7, i % 11, 24]);

describe('trace index', () => {
  test('lookups match a scan of the log after any sequence of applies, flushes and crashes', async () => {
    const anySteps = fc.array(
      fc.constantFrom('apply', 'apply', 'apply', 'maybeFlush', 'flush', 'events', 'lookup', 'process', 'power'),
      {
        maxLength: 40,
      },
    );
    await fc.assert(
      fc.property(fc.nat(), anyBlocks, anySteps, async (seed, blocks, steps) => {
        const machine = new SimulatedMachine(seed);
        let index = await open({ machine, options: createOptions(machine) });
        let minApplied = 0;
        for (const step of steps) {
          switch (step) {
            case 'apply':
              applyBlocks(index, blocks, Math.min(blocks.length, index.applied + 3));
              break;
            case 'maybeFlush':
              void index.maybeFlush();
              break;
            case 'flush':
              await machine.wait(index.flush());
              expect(index.flushed?.applied ?? 0).toBe(index.applied);
              break;
            case 'events':
              await machine.runEvents(3);
              break;
            case 'lookup':
              await expectLookupsMatchScan(machine, index, blocks, index.applied);
              break;
            case 'process':
            case 'power': {
              minApplied = index.flushed?.applied ?? 0;
              const applied = index.applied;
              machine.crash(step);
              index = await open({ machine, options: createOptions(machine) });
              expect(index.corruption).toBeNull();
              expect(index.applied).toBeGreaterThanOrEqual(minApplied);
              expect(index.applied).toBeLessThanOrEqual(applied);
              if (index.flushed !== null)
                expect(index.flushed).toEqual({ applied: index.applied, hash: makeHash(index.applied) });
              break;
            }
            default:
              step satisfies never;
          }
        }
        applyBlocks(index, blocks);
        await expectLookupsMatchScan(machine, index, blocks);
        await machine.wait(index.close());
        const reopened = await open({ machine, options: createOptions(machine) });
        expect(reopened.applied).toBe(blocks.length);
        await expectLookupsMatchScan(machine, reopened, blocks);
      }),
      { numRuns: isDeep ? 80 : 30 },
    );
  });

  test('lookups during a flush miss nothing', async () => {
    const { machine, options } = setup();
    const index = await open({ machine, options });
    applyBlocks(index, sampleBlocks, 20);
    const flush = index.flush();
    applyBlocks(index, sampleBlocks);
    let flushing = true;
    const flushDone = flush.then(() => (flushing = false));
    let lookups = 0;
    while (flushing) {
      expect(await machine.wait(index.lookup(fingerprintTrace(24)))).toEqual(scanForTrace(sampleBlocks, 24));
      lookups += 1;
      await machine.runEvents(1);
    }
    await flushDone;
    expect(lookups).toBeGreaterThan(2);
    await expectLookupsMatchScan(machine, index, sampleBlocks);
  });

  test('a lookup on disk waits for the read semaphore, but a lookup in memory does not', async () => {
    const { machine, options } = setup();
    const index = await open({ machine, options });
    applyBlocks(index, sampleBlocks, 20);
    await machine.wait(index.flush());
    index.apply(asIndex(21), makeHash(21), { fingerprints: [fingerprintTrace(99)], summary: null }, makeStats(21));
    const reads = new DiskReadSemaphore(machine.platform.clock, 1).createLimiter(Infinity);
    let release = (): void => undefined;
    void reads(() => new Promise<void>((resolve) => (release = resolve)));
    let result: number[] | null = null;
    void index.lookup(fingerprintTrace(24), reads).then((entries) => (result = entries));
    expect(await machine.wait(index.lookup(fingerprintTrace(99), reads))).toEqual([21]);
    await machine.runEvents(50);
    expect(result).toBeNull();
    release();
    await machine.runEvents(50);
    expect(result).toEqual(scanForTrace(sampleBlocks, 24, 20));
  });

  test('returns an entry once, even if its block lists the trace several times', async () => {
    const { machine, options } = setup();
    const index = await open({ machine, options });
    index.apply(
      asIndex(1),
      makeHash(1),
      {
        fingerprints: [fingerprintTrace(1), fingerprintTrace(2), fingerprintTrace(1), fingerprintTrace(1)],
        summary: null,
      },
      makeStats(1),
    );
    expect(await machine.wait(index.lookup(fingerprintTrace(1)))).toEqual([1]);
  });

  test('rejects an entry that is repeated or out of order', async () => {
    const { machine, options } = setup();
    const index = await open({ machine, options });
    index.apply(asIndex(1), makeHash(1), { fingerprints: [], summary: null }, makeStats(1));
    expect(() => index.apply(asIndex(1), makeHash(1), { fingerprints: [], summary: null }, makeStats(1))).toThrow(
      'does not follow',
    );
    expect(() => index.apply(asIndex(3), makeHash(3), { fingerprints: [], summary: null }, makeStats(3))).toThrow(
      'does not follow',
    );
  });

  test('flushes after enough entries, after enough full windows, or when a full window is old enough', async () => {
    const { machine, options } = setup();
    const index = await open({ machine, options });
    const maybeFlush = (): Promise<boolean> => machine.wait(index.maybeFlush());
    const makeSixTraces = (first: number): number[] => [0, 1, 2, 3, 4, 5].map((offset) => first + offset);
    const applyNext = (traces: number[]): void =>
      index.apply(
        asIndex(index.applied + 1),
        makeHash(index.applied + 1),
        { fingerprints: traces.map(fingerprintTrace), summary: null },
        makeStats(1),
      );

    for (let entry = 1; entry < 20; entry += 1) applyNext([1]);
    expect(await maybeFlush()).toBe(false);
    applyNext([1]);
    expect([await maybeFlush(), index.flushed?.applied]).toEqual([true, 20]);

    applyNext(makeSixTraces(100));
    applyNext(makeSixTraces(200));
    expect(await maybeFlush()).toBe(false);
    applyNext(makeSixTraces(300));
    expect([await maybeFlush(), index.flushed?.applied]).toEqual([true, 23]);

    applyNext(makeSixTraces(400));
    applyNext([9]);
    expect(await maybeFlush()).toBe(false);
    await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 1_001 });
    // The open window is not flushed: its entry is cheap to replay, and small windows slow down every lookup.
    expect([await maybeFlush(), index.flushed?.applied, index.applied]).toEqual([true, 24, 25]);
  });

  test('keeps entries in memory while the disk is full, and flushes them when space returns (rule A5)', async () => {
    const { machine, options } = setup();
    const index = await open({ machine, options });
    applyBlocks(index, sampleBlocks, 10);
    await machine.wait(index.flush());
    applyBlocks(index, sampleBlocks, 25);
    machine.disk.failWrites('index', 'full');
    await expect(machine.wait(index.flush())).rejects.toThrow('full');
    await expectLookupsMatchScan(machine, index, sampleBlocks, 25);
    expect(index.flushed?.applied).toBe(10);
    expect(await machine.wait(index.maybeFlush())).toBe(false);
    machine.disk.heal();
    applyBlocks(index, sampleBlocks);
    await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 1_001 });
    expect(await machine.wait(index.maybeFlush())).toBe(true);
    expect(index.flushed?.applied).toBe(30);
    await expectLookupsMatchScan(machine, index, sampleBlocks);
    machine.crash('power');
    await expectLookupsMatchScan(machine, await open({ machine, options: createOptions(machine) }), sampleBlocks);
  });

  test.each([
    ['cluster', { clusterId: 'c2' }],
    ['disk', { incarnation: 'i2' }],
  ])('an index from another %s must be rebuilt (rule F1)', async (_, overrides) => {
    const { machine, options } = setup();
    const index = await open({ machine, options });
    applyBlocks(index, sampleBlocks);
    await machine.wait(index.close());
    const other = await open({ machine, options: createOptions(machine, overrides) });
    expect(other.corruption).toContain('another cluster or data directory');
    expect(() => other.apply(asIndex(1), makeHash(1), { fingerprints: [], summary: null }, makeStats(1))).toThrow(
      CorruptionError,
    );
    await machine.wait(other.reset());
    applyBlocks(other, sampleBlocks);
    await expectLookupsMatchScan(machine, other, sampleBlocks);
  });

  test('a reset starts the index after the given position, and survives a restart', async () => {
    const { machine, options } = setup();
    const index = await open({ machine, options });
    applyBlocks(index, sampleBlocks);
    await machine.wait(index.flush());
    await machine.wait(index.reset({ applied: asIndex(12), hash: makeHash(12) }));
    applyBlocks(index, sampleBlocks);
    await machine.wait(index.close());
    const reopened = await open({ machine, options: createOptions(machine) });
    const after12 = sampleBlocks.map((traces, i) => (i < 12 ? [] : traces));
    await expectLookupsMatchScan(machine, reopened, after12);
  });
});

describe('corrupt trace index', () => {
  const createFlushedIndex = async (seed: number): Promise<SimulatedMachine> => {
    const machine = new SimulatedMachine(seed);
    const index = await open({ machine, options: createOptions(machine) });
    for (const upTo of [8, 16, 22, 30]) {
      applyBlocks(index, sampleBlocks, upTo);
      await machine.wait(index.flush());
    }
    return machine;
  };
  /** Reopens the index, and checks that every lookup either returns the complete result or reports corruption. */
  const reopen = async (machine: SimulatedMachine): Promise<{ index: TraceIndex; errors: number }> => {
    machine.crash('process');
    const index = await open({ machine, options: createOptions(machine) });
    let errors = 0;
    if (index.corruption !== null) return { index, errors };
    for (let trace = 0; trace <= 25; trace += 1) {
      const result = await machine.wait(index.lookup(fingerprintTrace(trace))).catch((error: unknown) => error);
      if (result instanceof CorruptionError) errors += 1;
      else expect(result).toEqual(scanForTrace(sampleBlocks, trace, index.applied));
    }
    return { index, errors };
  };

  // A key is a window number of four bytes, a record kind (0 for a window, 2 for a flush), and an optional suffix.

  /** False only for flush records that a newer one has superseded. */
  const isRequiredKey = (key: Uint8Array, newest: Uint8Array | undefined): boolean =>
    key.length !== 5 || key[4] !== 2 || Buffer.compare(key, newest ?? key) === 0;

  /** Only searches read summaries. The span times are loaded at startup. */
  const isSummaryKey = (key: Uint8Array): boolean => key.length > 5 && key[4] === 0;
  const isSpanTimesKey = (key: Uint8Array): boolean => key.length === 6 && key[4] === 0 && key[5] === 8;

  test('a flipped bit fails the open or the lookup, and never yields an incomplete result', async () => {
    for (let seed = 0; seed < 60; seed += 1) {
      const machine = await createFlushedIndex(seed);
      const key = machine.disk.flipBit('index')?.keys[0] ?? new Uint8Array(0);
      const newest = machine.disk.entries('index').at(-1)?.[0];
      const { index, errors } = await reopen(machine);
      expect(index.corruption !== null || errors > 0).toBe(
        isRequiredKey(key, newest) && (!isSummaryKey(key) || isSpanTimesKey(key)),
      );
    }
  });

  test('losing the last flushes leaves an older index, but losing an earlier flush is corruption (rule F1)', async () => {
    for (const age of [0, 1, 2, 3]) {
      const machine = await createFlushedIndex(age);
      machine.disk.dropBatch('index', age);
      const { index } = await reopen(machine);
      if (age === 0) expect([index.corruption, index.applied]).toEqual([null, 22]);
      else expect(index.corruption).not.toBeNull();
    }
    const machine = await createFlushedIndex(9);
    machine.disk.truncateWal('index', 2);
    const { index } = await reopen(machine);
    expect([index.corruption, index.flushed]).toEqual([null, { applied: 16, hash: makeHash(16) }]);
  });

  test('a missing key causes an error, never an incomplete result (invariant X3)', async () => {
    const keys = (await createFlushedIndex(3)).disk.entries('index').map(([key]) => key);
    expect(keys.length).toBeGreaterThan(20);
    for (const key of keys) {
      const machine = await createFlushedIndex(3);
      const store = await machine.wait(openRawStore(machine));
      await machine.wait(store.batch([{ type: 'del', key }], { sync: true }));
      const { index, errors } = await reopen(machine);
      expect(index.corruption !== null || errors > 0).toBe(
        isRequiredKey(key, keys.at(-1)) && (!isSummaryKey(key) || isSpanTimesKey(key)),
      );
    }
  });

  test('a reset and replay repair any corruption', async () => {
    for (let seed = 0; seed < 10; seed += 1) {
      const machine = await createFlushedIndex(seed);
      for (let flips = 0; flips < 5; flips += 1) machine.disk.flipBit('index');
      machine.disk.dropBatch('index');
      const { index } = await reopen(machine);
      await machine.wait(index.reset());
      applyBlocks(index, sampleBlocks);
      await expectLookupsMatchScan(machine, index, sampleBlocks);
      await machine.wait(index.close());
    }
  });

  function openRawStore(machine: SimulatedMachine): Promise<KeyValueStore> {
    machine.crash('process');
    return machine.platform.disk.openKeyValue('index');
  }
});

describe('index scanner', () => {
  /** Indexes the blocks in windows of `windowTraces` traces, and reopens the index after `reopenedAt` entries. */
  async function buildIndex(
    blocks: Blocks,
    windowTraces: number,
    reopenedAt = 0,
  ): Promise<{ index: TraceIndex; machine: SimulatedMachine }> {
    const machine = new SimulatedMachine(1);
    const context = { machine, options: createOptions(machine, { windowTraces }) };
    let index = await open(context);
    applyBlocks(index, blocks, reopenedAt);
    await machine.wait(index.close());
    index = await open(context);
    applyBlocks(index, blocks);
    return { index, machine };
  }

  test('the digest does not depend on window boundaries, but changes if a posting is missing', async () => {
    const computeDigest = async (blocks: Blocks, windowTraces: number, reopenedAt = 0): Promise<string> => {
      const { index, machine } = await buildIndex(blocks, windowTraces, reopenedAt);
      const digest = await machine.wait(index.scanner.computeDigest(asIndex(2), asIndex(25)));
      return `${digest.toString()} ${digest.pairCount}`;
    };
    const expectedDigest = await computeDigest(sampleBlocks, 6);
    expect(await computeDigest(sampleBlocks, 1_000)).toBe(expectedDigest);
    expect(await computeDigest(sampleBlocks, 9, 17)).toBe(expectedDigest);
    const dropReference = (block: number): Blocks =>
      sampleBlocks.map((traces, i) => (i + 1 === block ? traces.slice(0, -1) : traces));
    for (const block of [3, 10, 25]) expect(await computeDigest(dropReference(block), 6, 17)).not.toBe(expectedDigest);
    // These entries are outside the requested range.
    for (const block of [2, 26]) expect(await computeDigest(dropReference(block), 6, 17)).toBe(expectedDigest);
  });

  test('findUnindexed returns only traces that do not map to the block, on disk and in memory', async () => {
    const { index, machine } = await buildIndex(sampleBlocks, 6, 17);
    for (const [i, traces] of sampleBlocks.entries()) {
      const findUnindexed = (extraTraces: readonly number[]): Promise<Fingerprint | null> =>
        machine.wait(index.scanner.findUnindexed(asIndex(i + 1), [...traces, ...extraTraces].map(fingerprintTrace)));
      expect(await findUnindexed([])).toBeNull();
      expect(await findUnindexed([77])).toBe(fingerprintTrace(77));
    }
  });
});

describe('trimmed trace index', () => {
  const retainedWindows = 2;
  const createTrimOptions = (machine: SimulatedMachine): TraceIndexOptions =>
    createOptions(machine, { expiredWindows: retainedWindows, windowTraces: 4 });
  /** Drops the entries at or below the base, as a reader does. */
  const filterAbove = (base: number, indices: readonly number[]): number[] => indices.filter((index) => index > base);

  async function expectLookupsAboveBase(
    machine: SimulatedMachine,
    index: TraceIndex,
    blocks: Blocks,
    base: number,
  ): Promise<void> {
    for (let trace = 0; trace <= 25; trace += 1) {
      const result = await machine.wait(index.lookup(fingerprintTrace(trace)));
      const expected = scanForTrace(blocks, trace, index.applied);
      expect(filterAbove(base, result)).toEqual(filterAbove(base, expected));
      expect(expected).toEqual(expect.arrayContaining(result));
    }
  }

  /** Lists the windows that have keys in the store, regardless of the flush record. */
  const listWindowsOnDisk = (machine: SimulatedMachine): number[] => [
    ...new Set(machine.disk.entries('index').map(([key]) => parseWindowNumber(key))),
  ];

  function expectContiguousWindows(index: TraceIndex, base: number): void {
    const { windows } = index;
    expect(index.first).toBeLessThanOrEqual(base + 1);
    for (const [i, { first, last }] of windows.entries()) {
      expect(first).toBe(i === 0 ? index.first : (windows[i - 1]?.last ?? 0) + 1);
      expect(last).toBeGreaterThanOrEqual(first);
    }
    expect(windows.at(-1)?.last ?? index.applied).toBe(index.applied);
  }

  const anySteps = fc.array(
    fc.oneof(
      { weight: 6, arbitrary: fc.record({ do: fc.constantFrom('apply', 'maybeFlush', 'flush', 'events', 'lookup') }) },
      { weight: 1, arbitrary: fc.record({ do: fc.constantFrom('process', 'power', 'power') }) },
      { weight: 1, arbitrary: fc.record({ do: fc.constantFrom('full', 'heal', 'heal', 'reset') }) },
      {
        weight: 4,
        arbitrary: fc.record({ do: fc.constantFrom('trim', 'race'), share: fc.integer({ min: 30, max: 100 }) }),
      },
    ),
    { minLength: 20, maxLength: 60, size: 'max' },
  );
  const manyBlocks = fc.array(fc.array(fc.nat(24), { minLength: 1, maxLength: 8 }), { minLength: 60, maxLength: 100 });

  test('lookups are complete above the base and never wrong, across trims, flushes, crashes, full disks and resets', async () => {
    await fc.assert(
      fc.property(fc.nat(), manyBlocks, anySteps, async (seed, blocks, steps) => {
        const machine = new SimulatedMachine(seed);
        let index = await open({ machine, options: createTrimOptions(machine) });
        let base = 0;
        const trim = (share: number): void => {
          base = Math.max(base, Math.floor((index.applied * share) / 100));
          index.trimTo(asIndex(base));
        };
        for (const step of steps) {
          switch (step.do) {
            case 'apply':
              applyBlocks(index, blocks, Math.min(blocks.length, index.applied + 5));
              break;
            case 'flush':
              await machine.wait(index.flush().catch(() => undefined));
              break;
            case 'maybeFlush':
              void index.maybeFlush().catch(() => undefined);
              break;
            case 'events':
              await machine.runEvents(5);
              break;
            case 'trim':
              if ('share' in step) trim(step.share);
              break;
            case 'race': {
              const before = base;
              const lookups = [3, 24].map((trace) => index.lookup(fingerprintTrace(trace)));
              if ('share' in step) trim(step.share);
              void index.maybeFlush().catch(() => undefined);
              const results = await machine.wait(Promise.all(lookups));
              for (const [i, trace] of [3, 24].entries())
                expect(filterAbove(before, results[i] ?? [])).toEqual(
                  filterAbove(before, scanForTrace(blocks, trace, index.applied)),
                );
              break;
            }
            case 'lookup':
              await expectLookupsAboveBase(machine, index, blocks, base);
              break;
            case 'full':
              machine.disk.failWrites('index', 'full');
              break;
            case 'heal':
              machine.disk.heal();
              break;
            case 'reset':
              machine.disk.heal();
              await machine.wait(index.waitForFlush());
              await machine.wait(index.reset({ applied: asIndex(base), hash: makeHash(base) }));
              break;
            default: {
              machine.disk.heal();
              const { applied } = index;
              machine.crash(step.do === 'power' ? 'power' : 'process');
              index = await open({ machine, options: createTrimOptions(machine) });
              expect(index.corruption).toBeNull();
              expect(index.applied).toBeLessThanOrEqual(applied);
              index.trimTo(asIndex(base));
              if (index.applied < base)
                await machine.wait(index.reset({ applied: asIndex(base), hash: makeHash(base) }));
            }
          }
          expectContiguousWindows(index, base);
        }
        machine.disk.heal();
        applyBlocks(index, blocks);
        await expectLookupsAboveBase(machine, index, blocks, base);
        await machine.wait(index.waitForFlush());
        await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 1_001 });
        // After a full disk, the store handle may fail one more write. The next call reopens it.
        await machine.wait(index.flush().catch(() => undefined));
        await machine.wait(index.flush());
        await machine.wait(index.maybeFlush());
        await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 1_001 });
        // Memory, the flush record and the disk now agree, and only the newest expired windows remain.
        const { windows } = index;
        const droppableCount = windows.filter(({ last }) => last <= base).length - retainedWindows;
        // A large index waits for a whole batch.
        const batchSize = (windows.length - droppableCount - unbatchedWindows) * limits.indexDropFraction;
        expect(droppableCount).toBeLessThan(Math.max(1, batchSize));
        expect(listWindowsOnDisk(machine).length).toBe(windows.length);
        await expectLookupsAboveBase(machine, index, blocks, base);
      }),
      { numRuns: isDeep ? 60 : 20 },
    );
  });

  /** Indexes 30 entries in windows of three, and flushes them. */
  async function createTenWindows(): Promise<{
    machine: SimulatedMachine;
    index: TraceIndex;
    options: TraceIndexOptions;
  }> {
    const machine = new SimulatedMachine(1);
    const options = { ...createTrimOptions(machine), windowTraces: 1_000, windowMs: 2_000 };
    const index = await open({ machine, options });
    applyBlocks(index, sampleBlocks);
    await machine.wait(index.flush());
    return { machine, index, options };
  }

  test('drops all but the newest expired windows from memory, then from the flush record, then from disk', async () => {
    const { machine, index, options } = await createTenWindows();
    expect(listWindowsOnDisk(machine)).toHaveLength(10);
    index.trimTo(asIndex(20));
    expect(index.first).toBe(1);
    const flushed = index.maybeFlush();
    // The index first reads postings to compute its expiry markers.
    for (let events = 0; index.first === 1 && events < 100; events += 1) await machine.runEvents(1);
    expect([index.first, listWindowsOnDisk(machine).length]).toEqual([13, 10]);
    expect(await machine.wait(flushed)).toBe(true);
    await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 100 });
    expect(listWindowsOnDisk(machine)).toEqual([4, 5, 6, 7, 8, 9]);
    // The two retained windows reveal that part of the trace has expired.
    expect(await machine.wait(index.lookup(fingerprintTrace(24)))).toEqual(scanForTrace(sampleBlocks, 24).slice(12));
    expect(await machine.wait(index.maybeFlush())).toBe(false);
    machine.crash('power');
    const reopened = await open({
      machine,
      options: { ...options, ...createOptions(machine), expiredWindows: retainedWindows },
    });
    expect([reopened.corruption, reopened.first, reopened.applied]).toEqual([null, 13, 30]);
  });

  test('deletes a window only after the flush record that drops it is durable (invariant X10)', async () => {
    for (let events = 0; events < 60; events += 1) {
      const { machine, index } = await createTenWindows();
      index.trimTo(asIndex(30));
      void index.maybeFlush().catch(() => undefined);
      await machine.runEvents(events);
      machine.crash('power');
      const reopened = await open({ machine, options: createTrimOptions(machine) });
      expect([reopened.corruption, reopened.applied]).toEqual([null, 30]);
      // Leftover keys of dropped windows are deleted after the index opens.
      await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 100 });
      expect(listWindowsOnDisk(machine)).toHaveLength(reopened.windows.length);
    }
  });

  test('lets a running digest finish before deleting its keys', async () => {
    const { machine, index } = await createTenWindows();
    const expectedDigest = await machine.wait(index.scanner.computeDigest(asIndex(0), asIndex(30)));
    const digest = index.scanner.computeDigest(asIndex(0), asIndex(30));
    index.trimTo(asIndex(30));
    expect(await machine.wait(index.maybeFlush())).toBe(true);
    expect((await machine.wait(digest)).toString()).toBe(expectedDigest.toString());
    await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 100 });
    expect(listWindowsOnDisk(machine)).toHaveLength(retainedWindows);
    await expect(index.scanner.computeDigest(asIndex(0), asIndex(30))).rejects.toThrow('starts at entry');
  });

  test('resumes garbage collection after a reset interrupts it', async () => {
    for (let events = 0; events < 30; events += 1) {
      const { machine, index } = await createTenWindows();
      index.trimTo(asIndex(30));
      expect(await machine.wait(index.maybeFlush())).toBe(true);
      await machine.runEvents(events);
      await machine.wait(index.reset());
      applyBlocks(index, sampleBlocks);
      await machine.wait(index.flush());
      expect(await machine.wait(index.maybeFlush())).toBe(true);
      await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 100 });
      expect(listWindowsOnDisk(machine)).toHaveLength(retainedWindows);
    }
  });

  test('tolerates a full disk, and drops the windows when space returns', async () => {
    const { machine, index } = await createTenWindows();
    machine.disk.failWrites('index', 'full');
    index.trimTo(asIndex(20));
    await expect(machine.wait(index.maybeFlush())).rejects.toThrow('full');
    await expectLookupsAboveBase(machine, index, sampleBlocks, 20);
    expect(await machine.wait(index.maybeFlush())).toBe(false);
    machine.disk.heal();
    await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 1_001 });
    expect(await machine.wait(index.maybeFlush())).toBe(true);
    await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 100 });
    expect(listWindowsOnDisk(machine)).toEqual([4, 5, 6, 7, 8, 9]);
    await expectLookupsAboveBase(machine, index, sampleBlocks, 20);
  });

  test('closes a window when it reaches its time or size limit', async () => {
    const machine = new SimulatedMachine(1);
    const buildWindows = async (overrides: Partial<TraceIndexOptions>): Promise<number[][]> => {
      const index = await open({ machine, options: createOptions(machine, { windowTraces: 1_000, ...overrides }) });
      applyBlocks(index, sampleBlocks, 9);
      const { windows } = index;
      machine.crash('process');
      return windows.map(({ first, last, bytes, timeMs }) => [first, last, bytes, timeMs]);
    };
    expect(await buildWindows({})).toEqual([[1, 9, 45, 9_000]]);
    expect(await buildWindows({ windowMs: 3_000 })).toEqual([
      [1, 4, 10, 4_000],
      [5, 8, 26, 8_000],
      [9, 9, 9, 9_000],
    ]);
    expect(await buildWindows({ windowBytes: 10 })).toEqual([
      [1, 4, 10, 4_000],
      [5, 6, 11, 6_000],
      [7, 8, 15, 8_000],
      [9, 9, 9, 9_000],
    ]);
  });

  test('window sizes and times survive a restart', async () => {
    const { machine, index, options } = await createTenWindows();
    const expected = index.windows;
    expect(expected[1]).toEqual({ first: 4, last: 6, bytes: 15, timeMs: 6_000 });
    machine.crash('process');
    const reopened = await open({ machine, options: { ...options, ...createOptions(machine) } });
    expect(reopened.windows).toEqual(expected);
  });
});
