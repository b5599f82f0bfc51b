/**
 * Compares search with a full scan on random logs. The results must be equal whether index windows are in memory, on
 * disk or without summaries, and wherever pages end (invariants Q1, Q3 and Q5 in test/sim/invariants.ts).
 */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { type Compute, createInlineCompute } from '../../../src/platform/compute.ts';
import { asIndex, type LogIndex } from '../../../src/raft/types.ts';
import type { ServiceSet } from '../../../src/otlp/services.ts';
import type { TraceCondition } from '../../../src/query/language/query.ts';
import {
  type RankedSummary,
  search,
  type SearchEnd,
  type SearchOptions,
  type SearchPosition,
  type SearchRequest,
} from '../../../src/query/search/search.ts';
import { createReadView, type PinnedLog } from '../../../src/query/read-view.ts';
import type { TimeRangeNs } from '../../../src/query/time/time-range.ts';
import { sampleTraces } from '../../../src/query/search/trace-sample.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { readIndexedBlock } from '../../../src/store/blocks/indexed-block.ts';
import { TraceIndex } from '../../../src/store/index/trace-index.ts';
import { getEntryStats } from '../../../src/store/log/entry.ts';
import { SegmentCache } from '../../../src/store/segments/segment-cache.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';
import { isDeep } from '../../support/depth.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { naiveSearch, getSpanService, type NaiveSpan, computeNaiveSummary } from '../naive-search.ts';
import { RandomLog } from '../random-log.ts';
import { generateTraceCondition } from '../random-query.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import { readNoDuplicates } from '../no-duplicates.ts';

interface PageScope {
  /** The page covers the log entries in (above, upTo]. */
  readonly above: LogIndex;
  readonly upTo: LogIndex;
  /** The deadline of the page, as a number of clock reads. */
  readonly maxWork: number;
  readonly services: ServiceSet;
}

/** A node that has applied a prefix of the log. */
class Searcher {
  readonly #segments = new SegmentCache(2 ** 25);
  #compute: Compute | undefined;
  readonly #machine: SimulatedMachine;
  readonly #log: RandomLog;
  readonly #random: SeededRandom;
  readonly #summarizer = new Summarizer();
  #index: TraceIndex;

  private constructor(machine: SimulatedMachine, log: RandomLog, random: SeededRandom, index: TraceIndex) {
    this.#machine = machine;
    this.#log = log;
    this.#random = random;
    this.#index = index;
  }

  static async start(log: RandomLog, random: SeededRandom): Promise<Searcher> {
    const machine = new SimulatedMachine(random.uint32());
    const { disk, executor, clock, codec } = machine.platform;
    const index = await machine.wait(
      TraceIndex.open({
        openStore: () => disk.openKeyValue('index'),
        destroyStore: () => disk.destroyKeyValue('index'),
        executor,
        clock,
        codec,
        clusterId: 'c1',
        incarnation: 'i1',
        windowTraces: 1 + random.below(30),
      }),
    );
    return new Searcher(machine, log, random, index);
  }

  get applied(): LogIndex {
    return this.#index.applied;
  }

  applyTo(upTo: number): void {
    const { codec } = this.#machine.platform;
    while (this.applied < upTo) {
      const entry = this.#log.entries[this.applied];
      if (entry === undefined) return;
      const block = readIndexedBlock(entry, { codec, summarizer: this.#summarizer });
      this.#index.apply(entry.index, entry.hash, block, getEntryStats(entry));
    }
  }

  /** Randomly applies more entries and flushes windows to disk. */
  async advanceRandomly(): Promise<void> {
    if (this.#random.below(4) === 0) this.applyTo(this.applied + this.#random.below(4));
    if (this.#random.below(8) === 0) await this.#machine.wait(this.#index.flush());
  }

  #createView({ above: afterIndex, upTo: lastIndex, maxWork, services }: PageScope): SearchOptions {
    const { codec, executor } = this.#machine.platform;
    this.#compute ??= createInlineCompute(codec, executor);
    const log: PinnedLog = {
      name: '',
      segments: this.#segments,
      windows: this.#index.searchableWindows,
      afterIndex,
      lastIndex,
      read: async (index) => this.#log.entries[index - 1] ?? null,
      lookup: (fingerprint) => this.#index.lookup(fingerprint),
      readDuplicates: readNoDuplicates,
    };
    let work = 0;
    // Each clock read advances the time, so that a page can end at any point.
    const clock = { monotonicMs: () => (work += 1) };
    return createReadView({
      logs: [log],
      compute: this.#compute,
      clock,
      codec,
      executor,
      deadlineMs: maxWork,
      visibility: Visibility.forServices(services),
    });
  }

  /** Samples about `maxTraces` traces. Returns their IDs, and whether the sample has all matches. */
  async sample(
    testQuery: TestQuery,
    maxTraces: number,
  ): Promise<{ readonly ids: string[]; readonly isComplete: boolean }> {
    this.applyTo(testQuery.upTo);
    const ids: string[] = [];
    const visit = (_: unknown, traceId: string): [] => {
      ids.push(traceId);
      return [];
    };
    const options = this.#createView({ ...testQuery, maxWork: Infinity });
    const { traces, isComplete } = await this.#machine.wait(sampleTraces({ ...testQuery, maxTraces, visit }, options));
    expect(traces).toBe(ids.length);
    return { ids: ids.toSorted(), isComplete };
  }

  async readPage(
    request: SearchRequest,
    scope: PageScope,
  ): Promise<{ readonly traces: readonly RankedSummary[]; readonly end: SearchEnd }> {
    const results = search(request, this.#createView(scope));
    const traces: RankedSummary[] = [];
    for (;;) {
      const step = await this.#machine.wait(results.next());
      if (step.done === true) return { traces, end: step.value };
      traces.push(step.value);
      await this.advanceRandomly();
    }
  }
}

function isAfter(next: SearchPosition, previous: SearchPosition): boolean {
  return next.rankNs < previous.rankNs || (next.rankNs === previous.rankNs && next.traceId > previous.traceId);
}

const nsPerMinute = 60_000_000_000n;

const stringify = (value: object): string =>
  JSON.stringify(value, (_, item: unknown) =>
    typeof item === 'bigint' ? `${item}` : item instanceof Set ? [...item] : item,
  );

interface TestQuery {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  /** The query covers the log entries in (above, upTo]. */
  readonly above: LogIndex;
  readonly upTo: LogIndex;
  /** The services that the client may read, or null for all. */
  readonly services: ServiceSet;
}

/**
 * Fetches all pages, each from a random node. Checks the metadata of each page against `expected`, the full ordered
 * result.
 */
async function searchAll(
  searchers: readonly Searcher[],
  { traces, time, above, upTo, services }: TestQuery,
  expected: readonly { readonly rank: bigint }[],
  random: SeededRandom,
): Promise<RankedSummary[]> {
  const summaries: RankedSummary[] = [];
  let after: SearchPosition | null = null;
  // With a bound of 1, each page times out as early as possible, and with 40, at a random point. 0 means no deadline.
  const deadlineBound = random.pick([1, 40, 0, 0]);
  const maxPages = 2 * expected.length + 500;
  for (let pages = 0; pages < maxPages; pages += 1) {
    const searcher = random.pick(searchers);
    searcher.applyTo(upTo);
    const limit = 1 + random.below(random.pick([3, 30]));
    const maxWork = deadlineBound === 0 ? Infinity : random.below(deadlineBound);
    const page = await searcher.readPage({ traces, time, limit, after }, { above, upTo, maxWork, services });
    summaries.push(...page.traces);
    const { next, searchedToNs, isTruncated } = page.end;
    expect(page.traces.length).toBeLessThanOrEqual(limit);
    if (next === null) {
      expect({ searchedToNs, isTruncated }).toEqual({ searchedToNs: null, isTruncated: false });
      return summaries;
    }
    // A page that is not full must be marked as truncated, and must report how far it searched.
    expect(isTruncated).toBe(page.traces.length < limit);
    expect(expected.filter(({ rank }) => rank > (searchedToNs ?? 0n)).length).toBeLessThanOrEqual(summaries.length);
    // For a restricted client, the end of a page must not reveal the times of other services' spans.
    if (services !== null && page.traces.length > 0) expect(searchedToNs).toBe(expected[summaries.length - 1]?.rank);
    if (services !== null && page.traces.length === 0) expect((searchedToNs ?? 0n) % nsPerMinute).toBe(0n);
    // Every page must make progress, however early it ends.
    if (after !== null) expect(isAfter(next, after), `${stringify(next)} is after ${stringify(after)}`).toBe(true);
    after = next;
    await searcher.advanceRandomly();
  }
  throw new Error(`the search did not end within ${maxPages} pages`);
}

/** Returns a closed range. Each end is usually unbounded, and otherwise near the start of a random span. */
function generateTimeRange(random: SeededRandom, spans: readonly NaiveSpan[]): TimeRangeNs {
  const pickTimeNs = (): bigint => BigInt(random.pick(spans).startTimeUnixNano ?? 0) + BigInt(random.below(2));
  const ends = [random.below(3) === 0 ? pickTimeNs() : 0n, random.below(3) === 0 ? pickTimeNs() : (1n << 64n) - 1n];
  const [fromNs = 0n, toNs = 0n] = ends.toSorted((a, b) => (a < b ? -1 : 1));
  return { fromNs, toNs };
}

const pickServices = (random: SeededRandom, spans: readonly NaiveSpan[]): ReadonlySet<string> =>
  new Set(Array.from({ length: random.below(3) }, () => getSpanService(random.pick(spans))));

const queriesPerLog = 20;

test('returns the same traces in the same order as a full scan, with pages from any node', async () => {
  const seen = { matched: 0, empty: 0 };
  await fc.assert(
    fc.property(fc.nat(), async (seed) => {
      const random = new SeededRandom(seed);
      const log = new RandomLog(random, { entryCount: 2 + random.below(20), includesEdgeCases: random.below(3) !== 0 });
      const searchers = [await Searcher.start(log, random), await Searcher.start(log, random)];
      for (let round = 0; round < 4; round += 1) {
        for (const searcher of searchers) searcher.applyTo(random.below(log.entries.length + 1));
        const upTo = asIndex(Math.max(...searchers.map(({ applied }) => applied)));
        const above = asIndex(random.below(3) === 0 ? random.below(upTo + 1) : 0);
        const stored = log.getTraces(above, upTo);
        for (let query = 0; query < queriesPerLog / 4 && stored.length > 0; query += 1) {
          const services = random.below(3) === 0 ? pickServices(random, stored.flat()) : null;
          const testQuery = {
            traces: generateTraceCondition(random, random.pick(stored), 2),
            time: generateTimeRange(random, stored.flat()),
            above,
            upTo,
            services,
          };
          const visible = stored
            .map((trace) =>
              trace.filter((span) => Visibility.forServices(services).allowsService(getSpanService(span), undefined)),
            )
            .filter((trace) => trace.length > 0);
          const count = await expectSearchResults(searchers, testQuery, visible, random);
          seen[count > 0 ? 'matched' : 'empty'] += 1;
        }
      }
    }),
    { numRuns: isDeep ? 1_000 : 12 },
  );
  expect(Math.min(seen.matched, seen.empty) * 10, JSON.stringify(seen)).toBeGreaterThan(seen.matched + seen.empty);
});

/** Checks a query against the reference search, and returns the number of matching traces. */
async function expectSearchResults(
  searchers: readonly Searcher[],
  testQuery: TestQuery,
  stored: readonly (readonly NaiveSpan[])[],
  random: SeededRandom,
): Promise<number> {
  const context = stringify(testQuery);
  const expected = naiveSearch(stored.flat(), testQuery, testQuery.time);
  const actual = await searchAll(searchers, testQuery, expected, random).catch((error: unknown) => {
    throw new Error(context, { cause: error });
  });
  expect(
    actual.map(({ traceId, rankNs }) => ({ traceId, rank: rankNs })),
    context,
  ).toEqual(expected);
  if (random.below(4) === 0) await expectSample(random.pick(searchers), testQuery, expected);
  for (const summary of actual)
    expectSummary(summary, stored.find(([span]) => span?.traceId === summary.traceId) ?? []);
  return actual.length;
}

/** A large enough sample must contain every trace once, and a smaller one must be marked as incomplete. */
async function expectSample(
  searcher: Searcher,
  testQuery: TestQuery,
  expected: readonly { readonly traceId: string }[],
): Promise<void> {
  const ids = expected.map(({ traceId }) => traceId).toSorted();
  expect(await searcher.sample(testQuery, ids.length + 1), stringify(testQuery)).toEqual({ ids, isComplete: true });
  const smallSample = await searcher.sample(testQuery, 3);
  expect(ids, stringify(testQuery)).toEqual(expect.arrayContaining(smallSample.ids));
  expect(smallSample.isComplete && smallSample.ids.length < ids.length, stringify(testQuery)).toBe(false);
}

function expectSummary({ root, services, ...actual }: RankedSummary, trace: readonly NaiveSpan[]): void {
  const { roots, services: expected, ...rest } = computeNaiveSummary(trace);
  expect(actual).toMatchObject(rest);
  expect(roots).toContainEqual(root);
  // Services with the same start time may be in any order.
  expect(services.map(({ startNs }) => startNs)).toEqual(expected.map(({ startNs }) => startNs));
  expect(new Set(services)).toEqual(new Set(expected));
}
