/**
 * Lookup of a trace by ID, in one response or in pages (rule D4). Rules are defined in docs/protocol.md, and invariants
 * in test/sim/invariants.ts.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { hasGap } from '../../src/common/gaps.ts';
import { limits } from '../../src/common/limits.ts';
import { mergeTraceSync } from '../../src/otlp/trace-merge.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';
import type { Executor } from '../../src/platform/executor.ts';
import { realClock } from '../../src/platform/real/clock.ts';
import { realCodec } from '../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../src/platform/real/executor.ts';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import { asIndex, emptyLog, type Entry, type LogIndex } from '../../src/raft/types.ts';
import { BlockBuilder } from '../../src/store/blocks/block-builder.ts';
import { encodeBaseRecord } from '../../src/store/log/base-record.ts';
import { NotInLogError, type LogPin } from '../../src/store/log/block-log.ts';
import { CorruptEntryError, CorruptionError } from '../../src/store/storage-errors.ts';
import { baseKey, entryKey } from '../../src/store/log/log-keys.ts';
import type { Semaphore } from '../../src/platform/semaphore.ts';
import {
  createLargeLookupSemaphore,
  type LookupBudget,
  type LookupOptions,
  lookUpTrace,
  type PageCursor,
  type TraceLookupPage,
} from '../../src/service/lookup.ts';
import type { TraceReadResult } from '../../src/service/trace-store.ts';
import { toByteKey } from '../sim/platform/sorted-byte-map.ts';
import { encodeTestExport, decodeTestSpans, type TestSpan, makeTraceId } from '../store/export-fixtures.ts';
import { makeEntryAfter } from '../store/entry-fixtures.ts';
import { isDeep } from '../support/depth.ts';
import { initialHardState, IsolatedNode, voters } from './isolated-node.ts';
import { Visibility } from '../../src/query/visibility.ts';

const traceId = makeTraceId(1);

const createSpan = (number: number, text = ''): TestSpan => ({
  trace: 1,
  resource: 'r',
  scope: 's',
  text: `${number}${text}`,
  startNs: number,
  endNs: number,
});

function encodeBlock(spans: readonly TestSpan[], counter: number): Uint8Array {
  const request = encodeTestExport(spans);
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16), frameRawBytesTarget: 600 });
  builder.add(request, walkExportSync(request, limits));
  return builder.seal(counter, 0).payload;
}

interface MockStoreOptions {
  readonly blocks: readonly (readonly TestSpan[])[];
  readonly budget: LookupBudget;
  readonly executor?: Executor;
  readonly largeLookups?: Semaphore;
  /** The indexes of blocks that cannot be read. */
  readonly corruptBlocks?: ReadonlySet<number>;
  readonly logBase?: MockLogBase;
}

/** Mocks the base of a log and its pins. Entries above the lowest pinned base remain readable. */
class MockLogBase {
  base = asIndex(0);
  readonly pinnedBases: number[] = [];
  /** The total number of pins that were acquired. */
  pinCount = 0;

  pin(): LogPin {
    const { base } = this;
    this.pinCount += 1;
    this.pinnedBases.push(base);
    let released = false;
    return {
      base,
      release: () => {
        if (!released) this.pinnedBases.splice(this.pinnedBases.indexOf(base), 1);
        released = true;
      },
    };
  }

  canRead(index: LogIndex): boolean {
    return index > Math.min(this.base, ...this.pinnedBases);
  }
}

/**
 * Mocks a log with blocks at the indexes 10, 20, 30 and so on. The index lists all of them as candidates for the trace.
 */
function mockStore({
  blocks,
  budget,
  executor = openRealExecutor(),
  largeLookups,
  corruptBlocks,
  ...rest
}: MockStoreOptions): {
  options: LookupOptions;
  read: LogIndex[];
} {
  const entries = new Map<LogIndex, Entry>();
  const read: LogIndex[] = [];
  const { logBase = new MockLogBase() } = rest;
  for (const [number, spans] of blocks.entries()) {
    const index = asIndex(10 * (number + 1));
    entries.set(index, { ...makeEntryAfter(emptyLog, { payload: encodeBlock(spans, number) }), index });
  }
  const options: LookupOptions = {
    index: { lookup: async () => [...entries.keys()] },
    log: {
      pin: () => logBase.pin(),
      read: async (index) => {
        read.push(index);
        if (!logBase.canRead(index)) throw new NotInLogError(`entry ${index} is not in the log`);
        const entry = entries.get(index);
        if (entry === undefined || corruptBlocks?.has(index) === true)
          throw new CorruptionError(`entry ${index}`, 'it is missing');
        return entry;
      },
    },
    getLocalSource: () => null,
    clock: realClock,
    codec: realCodec,
    executor,
    largeLookupSemaphore: largeLookups ?? createLargeLookupSemaphore(realClock, 2),
    budget,
  };
  return { options, read };
}

const toCursor = (after: number | PageCursor | null): PageCursor | null =>
  typeof after === 'number' ? { origin: null, index: asIndex(after) } : after;

/** `after` is the index of a block, or the cursor of the previous page. */
const fetchPage = (options: LookupOptions, after: number | PageCursor | null = null): Promise<TraceLookupPage> =>
  lookUpTrace(
    { traceId, after: toCursor(after), visibility: Visibility.all, deadlineMs: realClock.monotonicMs() + 5_000 },
    options,
  );

async function fetchAllPages(options: LookupOptions): Promise<TraceLookupPage[]> {
  const pages: TraceLookupPage[] = [];
  let after: PageCursor | null = null;
  do {
    const page = await fetchPage(options, after);
    page.release();
    pages.push(page);
    after = page.next;
  } while (after !== null);
  return pages;
}

const listSpanNames = ({ trace }: TraceLookupPage): string[] =>
  decodeTestSpans(trace ?? new Uint8Array(0)).map(({ text }) => text);
const unlimitedBytes = Number.POSITIVE_INFINITY;

describe('pagination', () => {
  // There are few distinct spans, so the same span occurs in several blocks. Trace 2 simulates a fingerprint collision.
  const anySpan = fc.record({ number: fc.nat(12), trace: fc.constantFrom(1, 1, 1, 2), long: fc.boolean() });
  const anyBlocks = fc.array(fc.array(anySpan, { minLength: 1, maxLength: 12 }), { maxLength: 40 });

  test('returns pages that merge into the whole trace, for any budget (invariant R4)', async () => {
    await fc.assert(
      fc.property(anyBlocks, fc.integer({ min: 0, max: 9 }), fc.nat(4_000), async (drawn, maxBlocks, maxBytes) => {
        const blocks = drawn.map((block) =>
          block.map(({ number, trace, long }) => ({ ...createSpan(number, long ? 'y'.repeat(300) : ''), trace })),
        );
        const { options } = mockStore({ blocks, budget: { maxBlocks, maxBytes } });
        const pages = await fetchAllPages(options);
        const merged = mergeTraceSync(
          pages.map(({ trace }) => trace ?? new Uint8Array(0)),
          traceId,
        );
        expect(merged).toEqual(mergeTraceSync(blocks.map(encodeTestExport), traceId));
        const isKnown = blocks.flat().some(({ trace }) => trace === 1);
        expect(pages[0]?.trace === null).toBe(!isKnown && pages.length === 1);
        for (const { trace } of pages.slice(1)) expect(trace).not.toBeNull();
        expect(pages.length).toBeLessThanOrEqual(Math.max(1, blocks.length));
      }),
      { numRuns: isDeep ? 150 : 40 },
    );
  });

  test('ends a page at the block limit, and reads no later block', async () => {
    const { options, read } = mockStore({
      blocks: [1, 2, 3, 4, 5].map((number) => [createSpan(number)]),
      budget: { maxBlocks: 2, maxBytes: unlimitedBytes },
    });
    const first = await fetchPage(options);
    expect([listSpanNames(first), first.next, read]).toEqual([['1', '2'], toCursor(20), [10, 20]]);
    const second = await fetchPage(options, 20);
    expect([listSpanNames(second), second.next]).toEqual([['3', '4'], toCursor(40)]);
    const last = await fetchPage(options, 40);
    expect([listSpanNames(last), last.next]).toEqual([['5'], null]);
  });

  test('ends a page after the block that reaches the byte limit', async () => {
    const long = 'z'.repeat(500);
    const { options } = mockStore({
      blocks: [
        [1, 2, 3],
        [4, 5, 6],
        [7, 8, 9],
      ].map((numbers) => numbers.map((number) => createSpan(number, long))),
      budget: { maxBlocks: 100, maxBytes: 2_000 },
    });
    const pages = await fetchAllPages(options);
    expect(pages.map((page) => listSpanNames(page).map((text) => text[0]))).toEqual([
      ['1', '2', '3', '4', '5', '6'],
      ['7', '8', '9'],
    ]);
  });

  test('returns no cursor if the number of blocks equals the limit', async () => {
    const { options } = mockStore({
      blocks: [[createSpan(1)], [createSpan(2)]],
      budget: { maxBlocks: 2, maxBytes: unlimitedBytes },
    });
    expect(await fetchPage(options)).toMatchObject({ next: null });
  });

  test('deduplicates a resent span within a page, but not across pages', async () => {
    const blocks = [[createSpan(1)], [createSpan(1)], [createSpan(1)]];
    const { options } = mockStore({ blocks, budget: { maxBlocks: 2, maxBytes: unlimitedBytes } });
    expect((await fetchAllPages(options)).map(listSpanNames)).toEqual([['1'], ['1']]);
  });
});

describe('no matching spans', () => {
  const otherTraceSpan = { ...createSpan(1), trace: 2 };

  test('reports the trace as not found if there is no candidate block', async () => {
    const { options } = mockStore({ blocks: [], budget: { maxBlocks: 2, maxBytes: unlimitedBytes } });
    expect(await fetchPage(options)).toMatchObject({ trace: null, next: null });
  });

  test('skips blocks of another trace with the same fingerprint, up to the block limit', async () => {
    const createOptions = (blocks: TestSpan[][], maxBlocks: number): LookupOptions =>
      mockStore({ blocks, budget: { maxBlocks, maxBytes: 1 } }).options;
    expect(await fetchPage(createOptions([[otherTraceSpan], [otherTraceSpan], [otherTraceSpan]], 9))).toMatchObject({
      trace: null,
      next: null,
    });
    const exhausted = await fetchPage(
      createOptions([[otherTraceSpan], [otherTraceSpan], [otherTraceSpan], [createSpan(4)]], 2),
    );
    expect([exhausted.trace, exhausted.next]).toEqual([new Uint8Array(0), toCursor(20)]);
  });

  test('returns an empty page after the first page, instead of reporting the trace as not found', async () => {
    const { options } = mockStore({
      blocks: [[createSpan(1)], [otherTraceSpan]],
      budget: { maxBlocks: 1, maxBytes: unlimitedBytes },
    });
    expect((await fetchAllPages(options)).map(({ trace }) => trace?.length === 0)).toEqual([false, true]);
    expect(await fetchPage(options, 999)).toMatchObject({ trace: new Uint8Array(0), next: null });
  });
});

describe('a trimmed log', () => {
  const blocks = [1, 2, 3, 4].map((number) => [createSpan(number)]);
  const budget = { maxBlocks: 2, maxBytes: unlimitedBytes };

  test('returns the remaining spans, marks the page that follows expired blocks, and reads no expired block', async () => {
    const logBase = new MockLogBase();
    logBase.base = asIndex(20);
    const { options, read } = mockStore({ blocks, budget: { ...budget, maxBlocks: 1 }, logBase });
    const pages = await fetchAllPages(options);
    expect(
      pages.map((page) => [...listSpanNames(page), page.next?.index ?? null, hasGap(page.gaps, 'expired')]),
    ).toEqual([
      ['3', 30, true],
      ['4', null, false],
    ]);
    expect(read).toEqual([30, 40]);
    // Another block expires between two pages.
    logBase.base = asIndex(30);
    expect(await fetchPage(options, 10)).toMatchObject({ next: null, gaps: [{ kind: 'expired' }] });
    expect(await fetchPage(options, 30)).toMatchObject({ next: null, gaps: [] });
    expect(logBase.pinnedBases).toEqual([]);
  });

  test('reports a fully expired trace as not found, or as an empty page after a cursor', async () => {
    const logBase = new MockLogBase();
    logBase.base = asIndex(40);
    const { options } = mockStore({ blocks, budget, logBase });
    expect(await fetchPage(options)).toMatchObject({ trace: null, next: null, gaps: [{ kind: 'expired' }] });
    expect(await fetchPage(options, 20)).toMatchObject({
      trace: new Uint8Array(0),
      next: null,
      gaps: [{ kind: 'expired' }],
    });
    const emptyStore = mockStore({ blocks: [], budget, logBase });
    expect(await fetchPage(emptyStore.options)).toMatchObject({ trace: null, gaps: [] });
  });

  test('pins the base, so blocks that expire during the lookup are still read', async () => {
    const logBase = new MockLogBase();
    const { options } = mockStore({ blocks, budget, logBase });
    const { log } = options;
    const trimming: LookupOptions['log'] = {
      ...log,
      read: (index) => {
        logBase.base = asIndex(30);
        return log.read(index);
      },
    };
    const page = await fetchPage({ ...options, log: trimming });
    expect([listSpanNames(page), page.next, hasGap(page.gaps, 'expired')]).toEqual([['1', '2'], toCursor(20), false]);
    expect([logBase.pinnedBases, logBase.pinCount]).toEqual([[], 1]);
  });

  test('releases the pin if the lookup fails, even before the first read', async () => {
    const logBase = new MockLogBase();
    const { options } = mockStore({ blocks, budget, corruptBlocks: new Set([20]), logBase });
    await expect(fetchPage(options)).rejects.toBeInstanceOf(CorruptionError);
    const lookup = async (): Promise<never> => Promise.reject(new Error('no index'));
    await expect(fetchPage({ ...options, index: { lookup } })).rejects.toThrow('no index');
    expect(logBase.pinnedBases).toEqual([]);
  });

  /**
   * Simulates bases that are installed from another node, which remove even pinned entries. Reading such an entry
   * throws the result of `fail`. `bases` has the new base for each attempt of the lookup.
   */
  function mockMovingBase(
    fail: (index: LogIndex) => Error,
    bases: readonly number[],
  ): { options: LookupOptions; logBase: MockLogBase } {
    const logBase = new MockLogBase();
    const { options } = mockStore({ blocks, budget, logBase });
    const { log } = options;
    const read = async (index: LogIndex): Promise<Entry> => {
      // Each attempt starts by acquiring a pin.
      const next = bases[logBase.pinCount - 1] ?? 0;
      if (index <= next) logBase.base = asIndex(next);
      if (index <= logBase.base) throw fail(index);
      return log.read(index);
    };
    return { options: { ...options, log: { ...log, read } }, logBase };
  }
  const missingEntry = (index: LogIndex): Error => new NotInLogError(`entry ${index} is not in the log`);
  const corruptEntry = (index: LogIndex): Error => new CorruptEntryError(index, 'it is missing');

  test.each([
    ['not in the log', missingEntry],
    ['corrupt', corruptEntry],
  ])('retries if the base moves during the lookup and an entry is %s', async (_, fail) => {
    const { options, logBase } = mockMovingBase(fail, [10, 30]);
    const page = await fetchPage(options);
    expect([listSpanNames(page), page.next, hasGap(page.gaps, 'expired')]).toEqual([['4'], null, true]);
    expect([logBase.pinnedBases, logBase.pinCount]).toEqual([[], 3]);
  });

  test('fails if a block above the base is missing or corrupt, even if the base has moved', async () => {
    const logBase = new MockLogBase();
    const { options } = mockStore({ blocks, budget, logBase });
    for (const [fail, base] of [
      [corruptEntry, 10],
      [missingEntry, 0],
    ] as const) {
      const read = async (index: LogIndex): Promise<Entry> => {
        logBase.base = asIndex(Math.max(logBase.base, base));
        throw fail(asIndex(Math.max(index, 20)));
      };
      logBase.base = asIndex(0);
      await expect(fetchPage({ ...options, log: { ...options.log, read } })).rejects.toThrow(fail(asIndex(20)).message);
    }
    expect(logBase.pinnedBases).toEqual([]);
  });

  test('fails with unavailable at the deadline if the base keeps moving', async () => {
    const { options, logBase } = mockMovingBase(missingEntry, [10, 20, 30, 40]);
    let nowMs = 0;
    const clock = { monotonicMs: () => (nowMs += 10) };
    const pending = lookUpTrace(
      { traceId, after: null, visibility: Visibility.all, deadlineMs: 25 },
      { ...options, clock },
    );
    await expect(pending).rejects.toMatchObject({ code: 'unavailable' });
    expect([nowMs, logBase.base, logBase.pinnedBases]).toEqual([30, 30, []]);
  });
});

test('reads blocks concurrently, four at a time', async () => {
  const measureConcurrency = async (count: number, text: string): Promise<number[]> => {
    const { options } = mockStore({
      blocks: Array.from({ length: count }, (_, number) => [createSpan(number, text)]),
      budget: { maxBlocks: 100, maxBytes: unlimitedBytes },
    });
    const batches: number[] = [];
    let inFlight = 0;
    const read = async (index: LogIndex): Promise<Entry> => {
      inFlight += 1;
      if (inFlight === 1) batches.push(0);
      batches[batches.length - 1] = inFlight;
      const entry = await options.log.read(index);
      await new Promise((resolve) => setImmediate(resolve));
      inFlight -= 1;
      return entry;
    };
    await fetchPage({ ...options, log: { ...options.log, read } });
    return batches;
  };
  expect(await measureConcurrency(10, '')).toEqual([4, 4, 2]);
});

test('fails only the page that contains an unreadable block', async () => {
  const { options } = mockStore({
    blocks: [1, 2, 3, 4].map((number) => [createSpan(number)]),
    budget: { maxBlocks: 2, maxBytes: unlimitedBytes },
    corruptBlocks: new Set([40]),
  });
  expect(listSpanNames(await fetchPage(options))).toEqual(['1', '2']);
  await expect(fetchPage(options, 20)).rejects.toBeInstanceOf(CorruptionError);
});

test('decodes a large trace one frame at a time, and merges it in short steps', async () => {
  const real = openRealExecutor();
  let steps = 0;
  const counting: Executor = {
    nextTurn: () => real.nextTurn(),
    run: (job) =>
      real.run({
        next: () => {
          steps += 1;
          return job.next();
        },
      }),
  };
  const blocks = Array.from({ length: 50 }, (_, block) =>
    Array.from({ length: 40 }, (_span, number) => createSpan(block * 40 + number, 'y'.repeat(100))),
  );
  const { options } = mockStore({ blocks, executor: counting, budget: { maxBlocks: 100, maxBytes: unlimitedBytes } });
  expect(listSpanNames(await fetchPage(options))).toHaveLength(2_000);
  // A frame of 600 bytes holds three of these spans.
  expect(steps).toBeGreaterThan(50 * 12);
});

describe('large lookups', () => {
  const createSemaphore = (permits: number): Semaphore => createLargeLookupSemaphore(realClock, permits);
  const budget = { maxBlocks: 100, maxBytes: unlimitedBytes };
  const manySpans = [0, 1, 2].map((block) =>
    Array.from({ length: 700 }, (_, number) => createSpan(block * 700 + number, 'y'.repeat(900))),
  );

  test('makes large lookups wait until an earlier page is released, but not small ones', async () => {
    const semaphore = createSemaphore(1);
    const { options } = mockStore({ blocks: manySpans, budget, largeLookups: semaphore });
    const small = mockStore({ blocks: [[createSpan(1)]], budget, largeLookups: semaphore });
    const first = await fetchPage(options);
    let second: TraceLookupPage | null = null;
    const waiting = fetchPage(options).then((page) => (second = page));
    for (let n = 0; n < 20; n += 1) expect(listSpanNames(await fetchPage(small.options))).toEqual(['1']);
    expect(second).toBeNull();
    first.release();
    const { trace } = await waiting;
    expect(Buffer.compare(trace ?? new Uint8Array(0), first.trace ?? new Uint8Array(0))).toBe(0);
    expect(trace?.length).toBeGreaterThan(limits.largeLookupBytes);
  });

  test('releases the permit on failure, and fails with unavailable if no permit is free by the deadline', async () => {
    const semaphore = createSemaphore(1);
    const { options } = mockStore({ blocks: manySpans, budget, largeLookups: semaphore, corruptBlocks: new Set([30]) });
    await expect(fetchPage(options)).rejects.toBeInstanceOf(CorruptionError);
    const { options: intactOptions } = mockStore({ blocks: manySpans, budget, largeLookups: semaphore });
    const held = await fetchPage(intactOptions);
    const request = {
      traceId,
      after: null,
      visibility: Visibility.all,
      deadlineMs: realClock.monotonicMs() + 50,
    };
    await expect(lookUpTrace(request, intactOptions)).rejects.toMatchObject({ code: 'unavailable' });
    held.release();
    expect((await fetchPage(intactOptions)).next).toBeNull();
  });
});

describe('lookups through a trace store', () => {
  async function openStore(
    blocks: number,
  ): Promise<{ node: IsolatedNode; store: Awaited<ReturnType<IsolatedNode['open']>> }> {
    const node = new IsolatedNode();
    const entries: Entry[] = [];
    for (let number = 1; number <= blocks; number += 1) {
      const request = encodeTestExport([createSpan(number)]);
      const builder = new BlockBuilder({ codec: node.machine.platform.codec, bootId: 'ab'.repeat(16) });
      builder.add(request, walkExportSync(request, limits));
      const last = entries.at(-1) ?? emptyLog;
      entries.push(makeEntryAfter(last, { payload: builder.seal(number, 0).payload }));
    }
    const [self] = voters;
    await node.prepareDisk(initialHardState, { voters: self === undefined ? [] : [self], entries });
    const store = await node.open(['n1'], { lookupBlocksMax: 2, lookupBytesMax: unlimitedBytes });
    await node.runFor(2_000);
    return { node, store };
  }

  test.each(['linearizable', 'stale'] as const)(
    'paginates a %s read, and reports the applied index with each page',
    async (consistency) => {
      const { node, store } = await openStore(5);
      const texts: string[][] = [];
      for (let after: PageCursor | null = null, hasMore = true; hasMore;) {
        const page: TraceReadResult = await node.machine.wait(store.read(traceId, consistency, { after }));
        expect(page.applied).toBeGreaterThanOrEqual(5);
        texts.push(listSpanNames(page));
        after = page.next;
        hasMore = after !== null;
        page.release();
      }
      expect(texts).toEqual([['1', '2'], ['3', '4'], ['5']]);
    },
  );

  test('returns the remaining spans from a trimmed log, and marks the trace as expired', async () => {
    const node = new IsolatedNode();
    const payload = (number: number): Uint8Array => {
      const request = encodeTestExport([createSpan(number)]);
      const builder = new BlockBuilder({ codec: node.machine.platform.codec, bootId: 'ab'.repeat(16) });
      builder.add(request, walkExportSync(request, limits));
      return builder.seal(number, 0).payload;
    };
    const entries: Entry[] = [];
    for (const number of [1, 2, 3])
      entries.push(makeEntryAfter(entries.at(-1) ?? emptyLog, { payload: payload(number) }));
    const soleVoter = voters.slice(0, 1);
    await node.prepareDisk(initialHardState, { voters: soleVoter, entries });
    const before = await node.open(['n1']);
    await node.runFor(2_000);
    // Closing the store flushes the index.
    await node.machine.wait(before.close());
    node.machine.crash('process');
    const trimmed = entries[1];
    if (trimmed === undefined) throw new Error('expected three entries');
    const { index, term, hash, timeMs } = trimmed;
    const base = {
      clusterId: 'c1',
      position: { index, term, hash },
      timeMs,
      configuration: createVoterConfiguration(soleVoter),
      configurationIndex: emptyLog.index,
    };
    const record = encodeBaseRecord({ ...base, formatLevel: 1 });
    node.machine.disk.keyValue('log').apply([{ key: toByteKey(baseKey), value: record }], true);
    const store = await node.open(['n1']);
    await node.runFor(2_000);
    expect(node.failure).toBeNull();
    const page = await node.machine.wait(store.read(traceId, 'linearizable'));
    expect([listSpanNames(page), page.next, hasGap(page.gaps, 'expired')]).toEqual([['3'], null, true]);
    expect(store.cluster.status.retention).toEqual({ ageMs: null, bytes: null, trimmedTo: 2, trimmedToMs: timeMs });
  });

  test('fails with unavailable, instead of an empty page, if a block on the second page cannot be repaired', async () => {
    const { node, store } = await openStore(5);
    node.machine.disk.flipBit('log', { gte: entryKey(4), lt: entryKey(5) });
    const first = await node.machine.wait(store.read(traceId, 'stale'));
    expect(listSpanNames(first)).toEqual(['1', '2']);
    await expect(node.machine.wait(store.read(traceId, 'stale', { after: first.next }))).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining('is corrupt on this node'),
    });
  });
});

describe('a node in mode ap', () => {
  test('reads the local log before the Raft log, so that a block that is replicated meanwhile is not missed (rule H8)', async () => {
    const raft = mockStore({
      blocks: [[createSpan(1)], [createSpan(2)]],
      budget: { maxBlocks: 9, maxBytes: unlimitedBytes },
    });
    const local = mockStore({
      blocks: [[createSpan(3)], [createSpan(4)]],
      budget: { maxBlocks: 9, maxBytes: unlimitedBytes },
    });
    const lookupOrder: string[] = [];
    const spyOnIndex = (name: string, { index }: LookupOptions): LookupOptions['index'] => ({
      lookup: (fingerprint) => {
        lookupOrder.push(name);
        return index.lookup(fingerprint);
      },
    });
    const options: LookupOptions = {
      ...raft.options,
      index: spyOnIndex('raft', raft.options),
      // Block 10 of the local log has already been replicated.
      getLocalSource: () => ({
        ...local.options,
        index: spyOnIndex('local', local.options),
        origin: 'a',
        replicatedIndex: asIndex(10),
      }),
    };
    expect(listSpanNames(await fetchPage(options))).toEqual(['1', '2', '4']);
    expect(lookupOrder).toEqual(['local', 'raft']);
  });

  test('continues pagination in the Raft log if the local blocks have been replicated meanwhile', async () => {
    const budget = { maxBlocks: 1, maxBytes: unlimitedBytes };
    const raft = mockStore({ blocks: [[createSpan(1)]], budget });
    const local = mockStore({ blocks: [[createSpan(3)], [createSpan(4)]], budget });
    const localSource = { ...local.options, origin: 'a', replicatedIndex: asIndex(0) };
    const first = await fetchPage({ ...raft.options, getLocalSource: () => localSource });
    expect([listSpanNames(first), first.next]).toEqual([['3'], { origin: 'a', index: 10 }]);
    const second = await fetchPage(
      { ...raft.options, getLocalSource: () => ({ ...localSource, replicatedIndex: asIndex(20) }) },
      first.next,
    );
    expect([listSpanNames(second), second.next]).toEqual([['1'], null]);
  });
});
