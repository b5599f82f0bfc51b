/**
 * A search finds what a full scan finds: on random logs, whatever the index has in memory, on disk or not summarised, and
 * however its pages are cut (invariants Q1, Q3 and Q5).
 */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { asIndex, type LogIndex } from '../../../src/raft/types.ts';
import type { Services } from '../../../src/otlp/services.ts';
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
import type { TimeRangeNs } from '../../../src/query/time-range.ts';
import { sampleTraces } from '../../../src/query/search/trace-sample.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { readIndexedBlock } from '../../../src/store/blocks/indexed-block.ts';
import { TraceIndex } from '../../../src/store/index/trace-index.ts';
import { getEntryStats } from '../../../src/store/log/entry.ts';
import { Machine } from '../../store/machine.ts';
import { isDeep } from '../../support/depth.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { naiveSearch, naiveService, type NaiveSpan, naiveSummary } from '../naive-search.ts';
import { RandomLog } from '../random-log.ts';
import { traceConditionOf } from '../random-query.ts';
import { Visibility } from '../../../src/query/visibility.ts';

interface Searched {
  readonly above: LogIndex;
  readonly upTo: LogIndex;
  readonly workMax: number;
  readonly services: Services;
}

/** A node that has applied a part of the log. */
class Searcher {
  readonly #machine: Machine;
  readonly #log: RandomLog;
  readonly #random: SeededRandom;
  readonly #isOld: boolean;
  readonly #summariser = new Summarizer();
  #index: TraceIndex;

  private constructor(machine: Machine, log: RandomLog, random: SeededRandom, isOld: boolean, index: TraceIndex) {
    this.#machine = machine;
    this.#log = log;
    this.#random = random;
    this.#isOld = isOld;
    this.#index = index;
  }

  /** `isOld`: the node has blocks of a version that made no summaries. */
  static async start(log: RandomLog, random: SeededRandom, isOld: boolean): Promise<Searcher> {
    const machine = new Machine(random.uint32());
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
    return new Searcher(machine, log, random, isOld, index);
  }

  get applied(): LogIndex {
    return this.#index.applied;
  }

  applyTo(upTo: number): void {
    const { codec } = this.#machine.platform;
    while (this.applied < upTo) {
      const entry = this.#log.entries[this.applied];
      if (entry === undefined) return;
      const block = readIndexedBlock(entry, { codec, summarizer: this.#summariser });
      const isUnknown = this.#isOld && entry.kind === 'block' && this.#random.below(6) === 0;
      this.#index.apply(
        entry.index,
        entry.hash,
        isUnknown ? { ...block, summary: 'unknown' } : block,
        getEntryStats(entry),
      );
    }
  }

  /** Now and then, entries are applied and windows go to the disk. */
  async goOn(): Promise<void> {
    if (this.#random.below(4) === 0) this.applyTo(this.applied + this.#random.below(4));
    if (this.#random.below(8) === 0) await this.#machine.wait(this.#index.flush());
  }

  #optionsFor({ above, upTo, workMax, services }: Searched): SearchOptions {
    const { codec, executor } = this.#machine.platform;
    const log: PinnedLog = {
      name: '',
      windows: this.#index.searchable,
      above,
      upTo,
      read: async (index) => this.#log.entries[index - 1] ?? null,
      lookup: (fingerprint) => this.#index.lookup(fingerprint),
    };
    let work = 0;
    // Each look at the clock counts, so that a page can end anywhere.
    const clock = { monotonicMs: () => (work += 1) };
    return createReadView({
      logs: [log],
      clock,
      codec,
      executor,
      deadlineMs: workMax,
      visibility: Visibility.forServices(services),
    });
  }

  /** The ids of about so many traces, and whether these are all. */
  async sample(asked: Asked, maxTraces: number): Promise<{ readonly ids: string[]; readonly isAll: boolean }> {
    this.applyTo(asked.upTo);
    const ids: string[] = [];
    const visit = (_: unknown, traceId: string): [] => {
      ids.push(traceId);
      return [];
    };
    const options = this.#optionsFor({ ...asked, workMax: Infinity });
    const { traces, isComplete } = await this.#machine.wait(sampleTraces({ ...asked, maxTraces, visit }, options));
    expect(traces).toBe(ids.length);
    return { ids: ids.toSorted(), isAll: isComplete };
  }

  async page(
    request: SearchRequest,
    searched: Searched,
  ): Promise<{ readonly traces: readonly RankedSummary[]; readonly end: SearchEnd }> {
    const found = search(request, this.#optionsFor(searched));
    const traces: RankedSummary[] = [];
    for (;;) {
      const step = await this.#machine.wait(found.next());
      if (step.done === true) return { traces, end: step.value };
      traces.push(step.value);
      await this.goOn();
    }
  }
}

function isBehind(next: SearchPosition, before: SearchPosition): boolean {
  return next.rankNs < before.rankNs || (next.rankNs === before.rankNs && next.traceId > before.traceId);
}

const nsPerMinute = 60_000_000_000n;

const show = (value: object): string =>
  JSON.stringify(value, (_, each: unknown) =>
    typeof each === 'bigint' ? `${each}` : each instanceof Set ? [...each] : each,
  );

interface Asked {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  readonly above: LogIndex;
  readonly upTo: LogIndex;
  /** The search is for somebody who may read only their spans; null: those of all. */
  readonly services: Services;
}

/** All pages, each from another node. What a page says of itself is checked against `expected`, the whole answer in order. */
async function searchAll(
  searchers: readonly Searcher[],
  { traces, time, above, upTo, services }: Asked,
  expected: readonly { readonly rank: bigint }[],
  random: SeededRandom,
): Promise<RankedSummary[]> {
  const all: RankedSummary[] = [];
  let after: SearchPosition | null = null;
  /** How late a page ends, at most: each as early as it can, all somewhere, or none before it is full. */
  const hurry = random.pick([1, 40, 0, 0]);
  const pagesMax = 2 * expected.length + 500;
  for (let pages = 0; pages < pagesMax; pages += 1) {
    const searcher = random.pick(searchers);
    searcher.applyTo(upTo);
    const limit = 1 + random.below(random.pick([3, 30]));
    const workMax = hurry === 0 ? Infinity : random.below(hurry);
    const page = await searcher.page({ traces, time, limit, after }, { above, upTo, workMax, services });
    all.push(...page.traces);
    const { next, searchedToNs, isTruncated } = page.end;
    expect(page.traces.length).toBeLessThanOrEqual(limit);
    if (next === null) {
      expect({ searchedToNs, isTruncated }).toEqual({ searchedToNs: null, isTruncated: false });
      return all;
    }
    // A page that is not full says so, and how far it got.
    expect(isTruncated).toBe(page.traces.length < limit);
    expect(expected.filter(({ rank }) => rank > (searchedToNs ?? 0n)).length).toBeLessThanOrEqual(all.length);
    // To somebody who may not read all spans, the end says nothing of the times of others.
    if (services !== null && page.traces.length > 0) expect(searchedToNs).toBe(expected[all.length - 1]?.rank);
    if (services !== null && page.traces.length === 0) expect((searchedToNs ?? 0n) % nsPerMinute).toBe(0n);
    // However early pages end, the search comes to an end.
    if (after !== null) expect(isBehind(next, after), `${show(next)} is behind ${show(after)}`).toBe(true);
    after = next;
    await searcher.goOn();
  }
  throw new Error(`the search did not end within ${pagesMax} pages`);
}

/** Both ends included; mostly everything, otherwise from one span to another. */
function timeOf(random: SeededRandom, spans: readonly NaiveSpan[]): TimeRangeNs {
  const some = (): bigint => BigInt(random.pick(spans).startTimeUnixNano ?? 0) + BigInt(random.below(2));
  const ends = [random.below(3) === 0 ? some() : 0n, random.below(3) === 0 ? some() : (1n << 64n) - 1n];
  const [fromNs = 0n, toNs = 0n] = ends.toSorted((a, b) => (a < b ? -1 : 1));
  return { fromNs, toNs };
}

const servicesOf = (random: SeededRandom, spans: readonly NaiveSpan[]): ReadonlySet<string> =>
  new Set(Array.from({ length: random.below(3) }, () => naiveService(random.pick(spans))));

const queriesPerLog = 20;

test('a search finds what a full scan finds, in order, in pages from any node', async () => {
  const seen = { found: 0, nothing: 0 };
  await fc.assert(
    fc.asyncProperty(fc.nat(), async (seed) => {
      const random = new SeededRandom(seed);
      const isOld = random.below(3) === 0;
      const log = new RandomLog(random, { entries: 2 + random.below(20), isWild: !isOld });
      const searchers = [await Searcher.start(log, random, isOld), await Searcher.start(log, random, isOld)];
      for (let part = 0; part < 4; part += 1) {
        for (const searcher of searchers) searcher.applyTo(random.below(log.entries.length + 1));
        const upTo = asIndex(Math.max(...searchers.map(({ applied }) => applied)));
        const above = asIndex(random.below(3) === 0 ? random.below(upTo + 1) : 0);
        const stored = log.traces(above, upTo);
        for (let query = 0; query < queriesPerLog / 4 && stored.length > 0; query += 1) {
          const services = random.below(3) === 0 ? servicesOf(random, stored.flat()) : null;
          const asked = {
            traces: traceConditionOf(random, random.pick(stored), 2),
            time: timeOf(random, stored.flat()),
            above,
            upTo,
            services,
          };
          const readable = stored
            .map((trace) => trace.filter((span) => Visibility.forServices(services).allowsService(naiveService(span))))
            .filter((trace) => trace.length > 0);
          const count = await expectAll(searchers, asked, readable, random);
          seen[count > 0 ? 'found' : 'nothing'] += 1;
        }
      }
    }),
    { numRuns: isDeep ? 1_000 : 12 },
  );
  expect(Math.min(seen.found, seen.nothing) * 10, JSON.stringify(seen)).toBeGreaterThan(seen.found + seen.nothing);
});

/** Resolves with the number of traces. */
async function expectAll(
  searchers: readonly Searcher[],
  asked: Asked,
  stored: readonly (readonly NaiveSpan[])[],
  random: SeededRandom,
): Promise<number> {
  const context = show(asked);
  const expected = naiveSearch(stored.flat(), asked, asked.time);
  const found = await searchAll(searchers, asked, expected, random).catch((error: unknown) => {
    throw new Error(context, { cause: error });
  });
  expect(
    found.map(({ traceId, rankNs }) => ({ traceId, rank: rankNs })),
    context,
  ).toEqual(expected);
  if (random.below(4) === 0) await expectSample(random.pick(searchers), asked, expected);
  for (const summary of found) expectSummary(summary, stored.find(([span]) => span?.traceId === summary.traceId) ?? []);
  return found.length;
}

/** A sample that is large enough has every trace once, and a smaller one says that there are more. */
async function expectSample(
  searcher: Searcher,
  asked: Asked,
  expected: readonly { readonly traceId: string }[],
): Promise<void> {
  const ids = expected.map(({ traceId }) => traceId).toSorted();
  expect(await searcher.sample(asked, ids.length + 1), show(asked)).toEqual({ ids, isAll: true });
  const some = await searcher.sample(asked, 3);
  expect(ids, show(asked)).toEqual(expect.arrayContaining(some.ids));
  expect(some.isAll && some.ids.length < ids.length, show(asked)).toBe(false);
}

function expectSummary({ root, services, ...found }: RankedSummary, trace: readonly NaiveSpan[]): void {
  const { roots, services: expected, ...rest } = naiveSummary(trace);
  expect(found).toMatchObject(rest);
  expect(roots).toContainEqual(root);
  // Services that began at the same time can come in any order.
  expect(services.map(({ startNs }) => startNs)).toEqual(expected.map(({ startNs }) => startNs));
  expect(new Set(services)).toEqual(new Set(expected));
}
