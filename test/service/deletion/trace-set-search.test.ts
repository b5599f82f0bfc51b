/**
 * A deletion starts with the ordinary ranked search. If many traces match, it switches to the set search, which scans
 * the log and returns traces in no particular order. Both must find the same traces, with the same totals.
 */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { hasGap } from '../../../src/common/gaps.ts';
import { DeletionSearchPlan } from '../../../src/service/deletion/search-plan.ts';
import { limits } from '../../../src/common/limits.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { canSearchAsSet } from '../../../src/query/search/trace-set-search.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import {
  type DeletionCriteria,
  type DeletionSearchService,
  type DeletionSearchTuning,
  findTracesToDelete,
} from '../../../src/service/deletion/traces-to-delete.ts';
import type { SearchService } from '../../../src/service/searches.ts';
import { getSpanService } from '../../query/naive-search.ts';
import { RandomLog } from '../../query/random-log.ts';
import { generateTraceCondition } from '../../query/random-query.ts';
import { makeTraceId } from '../../store/export-fixtures.ts';
import { isDeep } from '../../support/depth.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { type ClusterNode, StoreCluster, type StoreClusterOptions } from '../store-cluster.ts';

/** The tests have fewer traces than fit on a page, so the set search never starts. */
const rankedTuning: DeletionSearchTuning = { tracesPerPage: 2_000, maxTraces: 2_000, bytesPerLookup: 1 };
/** A scan appears to be free, so the set search starts after the first trace. */
const setTuning: DeletionSearchTuning = { tracesPerPage: 1, maxTraces: 2_000, bytesPerLookup: Infinity };
const everyTrace: DeletionCriteria = { query: parseQuery(''), time: allTime };

async function startCluster(
  options: Partial<StoreClusterOptions> = {},
  mode: 'cp' | 'ap' = 'cp',
): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, ...options });
  for (const node of cluster.nodes) node.mode = mode;
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  return cluster;
}

const getSearches = ({ runningStore }: ClusterNode): SearchService =>
  runningStore.getScopedReadApi({ services: null }).searches;

/** Counts the calls to a service, and ends each step of a set search as early as possible. */
function observe(searches: SearchService) {
  const calls = { pages: 0, steps: 0 };
  const service: DeletionSearchService = {
    needsArchive: (criteria) => searches.needsArchive(criteria),
    readPage: (request, consistency) => {
      calls.pages += 1;
      return searches.readPage(request, consistency);
    },
    withContinuationView: (continuation, _, read) => {
      calls.steps += 1;
      return searches.withContinuationView(continuation, 0, read);
    },
  };
  return { calls, service };
}

/** Runs a search to its end. `onProgress` is called after each page without traces. */
async function collect(
  { scheduler }: StoreCluster,
  pages: ReturnType<typeof findTracesToDelete>,
  onProgress: () => Promise<void> | void = () => undefined,
) {
  const totals = {
    traceIds: [] as string[],
    undecidedIds: [] as string[],
    spans: 0,
    matching: 0,
    searchedToNs: 0n as bigint | null,
    hasExpired: false,
  };
  for (;;) {
    const { value: page } = await scheduler.complete(pages.next());
    if (page === undefined) return { ...totals, traceIds: totals.traceIds.toSorted() };
    expect(totals.searchedToNs, 'only the last page reports that the search is complete').not.toBeNull();
    totals.traceIds.push(...page.traceIds);
    totals.undecidedIds = page.undecidedIds.toSorted();
    totals.spans += page.spans;
    totals.matching += page.matching;
    totals.searchedToNs = page.searchedToNs;
    totals.hasExpired = hasGap(page.gaps, 'expired');
    if (page.traceIds.length === 0) await onProgress();
  }
}

const find = (service: DeletionSearchService, tuning: DeletionSearchTuning, criteria = everyTrace) =>
  findTracesToDelete(service, criteria, new AbortController().signal, tuning);

async function deleteTraces({ scheduler, nodes }: StoreCluster, traceIds: Uint8Array): Promise<void> {
  await scheduler.complete(
    nodes[0].runningStore.deletions.deleteTraces({ traceIds, spans: 0, ticket: null, by: null }),
  );
}

const toIds = (...traces: readonly number[]): string[] =>
  traces.map((trace) => Buffer.from(makeTraceId(trace)).toString('hex'));

function once(action: () => Promise<unknown>): () => Promise<void> {
  let hasRun = false;
  return async () => {
    if (hasRun) return;
    hasRun = true;
    await action();
  };
}

test('finds the same traces and totals as the ranked search for random logs and queries', async () => {
  const seen = { finished: 0, abandoned: 0 };
  await fc.assert(
    fc.property(fc.nat(), async (seed) => {
      const random = new SeededRandom(seed);
      const log = new RandomLog(random, { entryCount: 6 + random.below(12), includesEdgeCases: true });
      const traces = log.getTraces(0, log.entries.length);
      const spans = traces.flat();
      const cluster = await startCluster({ tuning: { indexFlushEntries: random.pick([1, 7, 1_000]) } });
      const store = cluster.nodes[0].runningStore;
      for (const request of [...log.exports, random.pick(log.exports)])
        await cluster.scheduler.complete(store.write(request));
      if (random.below(2) === 0) await deleteTraces(cluster, Buffer.from(random.pick(spans).traceId, 'hex'));
      const pickTimeNs = (): bigint => BigInt(random.pick(spans).startTimeUnixNano ?? 0);
      for (let round = 0; round < 30; round += 1) {
        const services = random.below(4) === 0 ? new Set([getSpanService(random.pick(spans))]) : null;
        const { searches } = store.getScopedReadApi({ services });
        const criteria: DeletionCriteria = {
          query: { traces: generateTraceCondition(random, random.pick(traces), 2), lastMs: null },
          time: random.pick([allTime, { ...allTime, fromNs: pickTimeNs() }, { ...allTime, toNs: pickTimeNs() }]),
        };
        const tuning: DeletionSearchTuning = {
          tracesPerPage: random.between(1, 2),
          maxTraces: random.pick([3, 2_000, 2_000, 2_000]),
          // With the finite values, lookups often appear to be cheaper than the second scan.
          bytesPerLookup: random.pick([Infinity, Infinity, 1_000, 4_000]),
        };
        const { calls, service } = observe(searches);
        expect(await collect(cluster, find(service, tuning, criteria))).toEqual(
          await collect(cluster, find(searches, rankedTuning, criteria)),
        );
        if (calls.steps > 1) seen[calls.pages === 1 ? 'finished' : 'abandoned'] += 1;
      }
    }),
    { numRuns: isDeep ? 100 : 6, endOnFailure: true },
  );
  expect(seen.finished).toBeGreaterThan(20);
  expect(seen.abandoned).toBeGreaterThan(0);
});

test('omits traces that are written or deleted during the search', async () => {
  const cluster = await startCluster();
  const [node] = cluster.nodes;
  await cluster.write(node, [1, 2, 3, 4]);
  const { calls, service } = observe(getSearches(node));
  const pages = find(service, setTuning);
  const changeTraces = once(async () => {
    await cluster.write(node, [5]);
    await deleteTraces(cluster, makeTraceId(2));
  });
  expect(await collect(cluster, pages, changeTraces)).toMatchObject({ traceIds: toIds(1, 3, 4), spans: 3 });
  expect(calls.pages).toBe(1);
});

test('omits a trace that is deleted after it was evaluated', async () => {
  const cluster = await startCluster();
  const [node] = cluster.nodes;
  await cluster.write(node, [1, 2, 3, 4]);
  const pages = find(getSearches(node), setTuning);
  // The first page is ranked. The set search then evaluates all other traces, and returns them in log order.
  for (const trace of [1, 2])
    expect((await cluster.scheduler.complete(pages.next())).value?.traceIds).toEqual(toIds(trace));
  await deleteTraces(cluster, makeTraceId(4));
  expect((await collect(cluster, pages)).traceIds).toEqual(toIds(3));
});

test('reports that entries have expired during the search', async () => {
  const cluster = await startCluster({ retention: { ageMs: 60_000, bytes: null } });
  const [node] = cluster.nodes;
  await cluster.write(node, [1, 2, 3]);
  const pages = find(observe(getSearches(node)).service, setTuning);
  const expire = once(() => cluster.runFor(180_000));
  expect(await collect(cluster, pages, expire)).toMatchObject({ traceIds: toIds(1), hasExpired: true });
});

test('leaves a partly expired trace undecided if its expired spans could exclude it', async () => {
  const cluster = await startCluster({ retention: { ageMs: 60_000, bytes: null } });
  const [node] = cluster.nodes;
  for (let round = 0; round < 8; round += 1) {
    await cluster.runFor(20_000);
    await cluster.write(node, [1, 2, 3]);
  }
  const criteria = { query: parseQuery('!{service:ledger}'), time: allTime };
  for (const tuning of [rankedTuning, setTuning])
    expect(await collect(cluster, find(getSearches(node), tuning, criteria))).toMatchObject({
      traceIds: [],
      undecidedIds: toIds(1, 2, 3),
      hasExpired: true,
    });
});

test('resumes the ranked search with the archive if entries move there during the search', async () => {
  const cluster = await startCluster();
  const [node] = cluster.nodes;
  await cluster.write(node, [1, 2, 3]);
  const { service } = observe(getSearches(node));
  let files = 0;
  const usesArchive: boolean[] = [];
  const archivedService: DeletionSearchService = {
    ...service,
    needsArchive: async () => files > 0,
    readPage: ({ archive, ...request }, consistency) => {
      usesArchive.push(archive !== undefined);
      return service.readPage(request, consistency);
    },
  };
  const { traceIds } = await collect(cluster, find(archivedService, setTuning), () => void (files = 1));
  expect(traceIds).toEqual(toIds(1, 2, 3));
  expect(usesArchive.slice(0, 4)).toEqual([false, false, true, true]);
});

test('keeps the ranked search while the local log has unreplicated spans', async () => {
  const cluster = await startCluster({}, 'ap');
  const [node, ...peers] = cluster.nodes;
  await cluster.write(node, [1, 2]);
  await cluster.runUntil(() => node.runningStore.cluster.unreplicated.blocks === 0);
  for (const peer of peers) peer.crash();
  await cluster.runFor(3_000);
  await cluster.write(node, [2, 3, 4]);
  const { calls, service } = observe(getSearches(node));
  expect(await collect(cluster, find(service, setTuning))).toMatchObject({ traceIds: toIds(1, 2, 3, 4), spans: 4 });
  expect(calls.pages).toBeGreaterThan(1);
});

test('finds unreplicated traces that are replicated after the first page', async () => {
  const cluster = await startCluster({}, 'ap');
  const [node, ...peers] = cluster.nodes;
  for (const peer of peers) peer.crash();
  await cluster.runFor(3_000);
  for (const trace of [1, 2, 3, 4]) await cluster.write(node, [trace]);
  const pages = find(getSearches(node), setTuning);
  const { value: firstPage } = await cluster.scheduler.complete(pages.next());
  expect(firstPage?.traceIds).toHaveLength(1);
  await cluster.start(...peers);
  await cluster.runUntil(() => node.runningStore.cluster.unreplicated.blocks === 0);
  const { traceIds } = await collect(cluster, pages);
  expect([...(firstPage?.traceIds ?? []), ...traceIds].toSorted()).toEqual(toIds(1, 2, 3, 4));
});

test('holds no permit between steps, and stops when it is aborted', async () => {
  const cluster = await startCluster();
  const [node] = cluster.nodes;
  await cluster.write(node, [1, 2, 3]);
  const { service } = observe(getSearches(node));
  const controller = new AbortController();
  const searches = Array.from({ length: limits.searchesAtOnce + 1 }, () =>
    findTracesToDelete(service, everyTrace, controller.signal, setTuning),
  );
  for (const pages of searches)
    for (const traceIds of [toIds(1), []])
      expect((await cluster.scheduler.complete(pages.next())).value).toMatchObject({ traceIds });
  controller.abort(new Error('the client disconnected'));
  for (const pages of searches) await expect(cluster.scheduler.complete(pages.next())).rejects.toThrow('disconnected');
});

test.for([
  ['dump=/tok_[0-9a-f]{24}/', true],
  ['{dump=/tok_[0-9a-f]+/} {error}', true],
  ['{dump=/tok_[0-9a-f]{24}/} {error}', false],
  ['!{dump!=/tok_[0-9a-f]{24}/}', false],
] as const)(
  'uses the set search for %s only if it would report the same pattern-limit gap as the ranked search',
  ([where, expected]) => {
    expect(canSearchAsSet(new DeletionSearchPlan(parseQuery(where), null).query.traces)).toBe(expected);
  },
);
