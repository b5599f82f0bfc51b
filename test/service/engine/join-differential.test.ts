/**
 * Compares joins with a naive evaluation, for every plan that the thresholds, the memory and the deadline can produce.
 * `SEED=n` selects other seeds, and `ENGINE_SEEDS=n` sets their number.
 */
import { expect, onTestFinished, test, vi } from 'vitest';
import { KiB, MiB, minuteMs, nsPerMinute, nsPerMs } from '../../../src/common/units.ts';
import { AggregatorSink } from '../../../src/query/aggregators/aggregator-sink.ts';
import { LocalJoinSource } from '../../../src/query/join/local-source.ts';
import { scanMatchingSpans } from '../../../src/query/join/scan-matching-spans.ts';
import { MemoryBudget } from '../../../src/query/budget/memory-budget.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { getPrimarySpanCondition } from '../../../src/query/language/query-rewrites.ts';
import { negateIf, type TraceCondition } from '../../../src/query/language/query.ts';
import { toStepGrid } from '../../../src/query/time/step-grid.ts';
import { createStepsWithin } from '../../../src/query/time/time-steps.ts';
import { histogramAggregation } from '../../../src/query/statistics/span-histogram.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import type { TraceReadApi } from '../../../src/service/trace-store.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import { generateRelativeCondition, generateSpanCondition, generateTraceCondition } from '../../query/random-query.ts';
import { isDeep } from '../../support/depth.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { EngineCluster, openNode, packingNode } from './engine-cluster.ts';
import { getStartNs, type JoinedSpan, listCounted, matchesStoredSpan, searchStoredSpans } from './naive-store.ts';
import { attributeKeys, nowNs, RandomWorkload, serviceNames, tenantNames, workloadMinutes } from './random-workload.ts';
import { hasAttribute } from '../../../src/query/language/record-condition.ts';
import { findLongestRemoteTraces, findLongestTraces } from '../../../src/query/search/longest-traces.ts';
import { findOldestTraces } from '../../../src/query/search/oldest-traces.ts';
import type { OrderedTraces, OrderRequest, ScoredSummary } from '../../../src/query/search/scored-traces.ts';
import type { SearchOptions } from '../../../src/query/search/search.ts';
import { mergeDurations } from '../../../src/common/duration-histogram.ts';
import { SearchJoin } from '../../../src/query/search/search-join.ts';

const seedCount = Number(process.env['ENGINE_SEEDS'] ?? (isDeep ? 20 : 5));
const seeds = Array.from({ length: seedCount }, (_, run) => 1_000 * testSeed + run);
const longControl = { timeoutMs: 10 * minuteMs };
const roundsPerState = 30;

interface Trial {
  readonly random: SeededRandom;
  readonly api: TraceReadApi;
  readonly spans: readonly JoinedSpan[];
  readonly traces: TraceCondition;
  readonly time: typeof allTime;
  readonly label: string;
  readonly covered: Set<string>;
}

function pickQuery(random: SeededRandom, examples: readonly NaiveSpan[], depth = 1): TraceCondition {
  const { traceId } = random.pick(examples);
  const trace = examples.filter((span) => span.traceId === traceId);
  const pickOperand = (kind: 'some' | 'none'): TraceCondition => {
    // Log records have these attributes too.
    const attribute = hasAttribute(random.pick(attributeKeys));
    const relative = generateRelativeCondition(random, random.pick(trace));
    return random.pick<TraceCondition>([
      {
        kind,
        spans: { kind: random.pick(['and', 'or']), operands: [negateIf(random.below(3) === 0, relative), attribute] },
      },
      { kind, spans: relative },
      { kind, spans: generateSpanCondition(random, random.pick(trace), 0) },
      { kind, spans: attribute },
      { kind, spans: { kind: 'not', operands: attribute } },
      { kind: 'duration', operator: random.pick(['<', '>']), ns: BigInt(random.below(workloadMinutes)) * nsPerMinute },
      generateTraceCondition(random, trace, 1),
      ...(depth > 0 ? [pickQuery(random, examples, 0)] : []),
    ]);
  };
  const operands = [pickOperand('some'), pickOperand(random.pick(['some', 'none']))];
  return { kind: random.pickSkewed(['and', 'and', 'or']), operands };
}

async function checkAggregation({ random, api, spans, traces, time, label, covered }: Trial): Promise<void> {
  const [steps, mode] = [createStepsWithin(time, minuteMs), random.pick(['short', 'timeout', 'long', 'long'])];
  const matchingIds = new Set(searchStoredSpans(spans, traces, allTime).map(({ traceId }) => traceId));
  const starts = listCounted(spans)
    .filter(
      (stored) => matchingIds.has(stored.span.traceId) && matchesStoredSpan(stored, getPrimarySpanCondition(traces)),
    )
    .map(({ span }) => getStartNs(span));
  const tuning = {
    fewTraces: random.pick([0, 0, 5]),
    trialTraces: random.pick([8, 20, 1_000]),
    bytesPerLookup: random.pick([0, KiB, MiB]),
  };
  const budget = new MemoryBudget(random.pick([4 * KiB, MiB]));
  let nowMs = 0;
  const timeout = mode === 'timeout' && { clock: { monotonicMs: () => (nowMs += 1) }, deadlineMs: random.below(500) };
  const aggregator = histogramAggregation.create(steps);
  const sink = new AggregatorSink(aggregator, toStepGrid(steps));
  const read = ({ searches }: TraceReadApi) =>
    searches.withSearchView(Infinity, 'stale', (view) =>
      scanMatchingSpans({ traces, time, tuning }, { ...view, ...timeout, memory: budget.open() }, sink),
    );
  const { searchedToNs, maxCopies } = await (mode === 'long' ? api.runLong(longControl, read) : read(api));
  const details = `${label}, ${mode}, ${JSON.stringify(tuning)}`;
  expect([budget.usedBytes, maxCopies], details).toEqual([0, 0]);
  if (mode === 'long') expect(searchedToNs, details).toBeNull();
  for (const [step, count] of aggregator.result().counts.entries()) {
    const fromNs = BigInt(steps.fromMs + step * minuteMs) * nsPerMs;
    const expected = starts.filter((startNs) => startNs >= fromNs && startNs < fromNs + nsPerMinute);
    expect(count, details).toBeLessThanOrEqual(expected.length);
    expect(count, details).toBeGreaterThanOrEqual(expected.filter((startNs) => startNs > (searchedToNs ?? 0n)).length);
  }
  if (aggregator.spanCount > 0) covered.add(searchedToNs === null ? 'exact' : 'partial');
}

async function checkSearch({ random, api, spans, traces, time, label }: Trial): Promise<void> {
  const request = { query: { traces, lastMs: null }, time, limit: random.pick([10, 100]), timeBudgetMs: Infinity };
  const readPage = (after: string | null) =>
    api.runLong(longControl, ({ searches }) => searches.readPage({ ...request, after }, 'stale'));
  const first = await readPage(null);
  const pages = first.end.next === null ? [first] : [first, await readPage(first.end.next)];
  expect(
    pages.flatMap((page) => page.traces.map(({ traceId }) => traceId)),
    label,
  ).toEqual(
    searchStoredSpans(spans, traces, time)
      .slice(0, 2 * request.limit)
      .map(({ traceId }) => traceId),
  );
}

async function checkLongest({ random, api, spans, traces, time, label }: Trial): Promise<void> {
  const limit = random.pick([1, 3, 20]);
  const result = await api.searches.withSearchView(Infinity, 'stale', (view) =>
    findLongestTraces({ traces, time, limit }, view),
  );
  const durationsNs = new Map(searchStoredSpans(spans, traces, time).map(({ traceId }) => [traceId, 0]));
  for (const stored of spans) {
    const { span } = stored;
    const knownNs = durationsNs.get(span.traceId);
    if (knownNs === undefined || getStartNs(span) < time.fromNs || getStartNs(span) > time.toNs) continue;
    if (matchesStoredSpan(stored, getPrimarySpanCondition(traces)))
      durationsNs.set(span.traceId, Math.max(knownNs, Number(BigInt(span.endTimeUnixNano ?? 0) - getStartNs(span))));
  }
  expect(
    result.traces.map(({ traceId }) => durationsNs.get(traceId)),
    label,
  ).toEqual([...durationsNs.values()].toSorted((a, b) => b - a).slice(0, limit));
  expect(new Set(result.traces.map(({ traceId }) => traceId)).size, label).toBe(result.traces.length);
}

/** The pages after any trace of a ranking must continue it. */
async function checkOrderedPages({ random, api, traces, time, label }: Trial): Promise<void> {
  const findRemote = (request: OrderRequest, view: SearchOptions): Promise<OrderedTraces> =>
    findLongestRemoteTraces(request, mergeDurations([]), view);
  const find = random.pick([findLongestTraces, findOldestTraces, findRemote]);
  const readPage = async (limit: number, after?: ScoredSummary): Promise<readonly ScoredSummary[]> =>
    (await api.searches.withSearchView(Infinity, 'stale', (view) => find({ traces, time, limit, after }, view))).traces;
  const whole = await readPage(1_000);
  const limit = random.pick([1, 3]);
  const skipped = whole.slice(0, random.below(whole.length + 1));
  const found = [...skipped];
  for (let page = 0; page < 2; page += 1) found.push(...(await readPage(limit, found.at(-1))));
  expect(
    found.map(({ traceId }) => traceId),
    `${label}, ${find.name}`,
  ).toEqual(whole.slice(0, skipped.length + 2 * limit).map(({ traceId }) => traceId));
}

test.each(seeds)('seed %i: joins agree with a naive evaluation of the distinct spans', async (seed) => {
  const [random, covered] = [new SeededRandom(seed), new Set<string>()];
  const cluster = await EngineCluster.launch(
    [openNode, packingNode].map((node) => ({ ...node, crashesWorkers: true })),
  );
  const [nodes, workload] = [cluster.runningNodes, new RandomWorkload(cluster, random, 25)];
  const find = vi.spyOn(LocalJoinSource.prototype, 'find');
  // The traces are too few to start a search's join otherwise.
  vi.spyOn(SearchJoin, 'isWorthwhile').mockImplementation(({ rejectedCount }) => rejectedCount > 0);
  onTestFinished(() => void vi.restoreAllMocks());
  const check = async (state: string): Promise<void> => {
    await cluster.settle();
    const examples = workload.oracle
      .listVisible({ services: null, tenants: new Set(tenantNames) })
      .map(({ span }) => span);
    for (let round = 0; round < roundsPerState; round += 1) {
      const services = random.below(4) === 0 ? new Set([random.pick(serviceNames), random.pick(serviceNames)]) : null;
      const access = { services, tenants: new Set(random.pick([[random.pickSkewed(tenantNames)], tenantNames])) };
      const [fromMinutes, toMinutes] = [random.between(5, workloadMinutes + 1), random.below(5)];
      const time = {
        fromNs: nowNs - BigInt(fromMinutes) * nsPerMinute,
        toNs: nowNs - BigInt(toMinutes) * nsPerMinute - 1n,
      };
      const [traces, api] = [pickQuery(random, examples), random.pick(nodes).runningStore.getScopedReadApi(access)];
      const label = `${state}, round ${round}: ${formatQuery({ traces, lastMs: null })}`;
      const trial = { random, api, spans: workload.oracle.listVisible(access), traces, time, label, covered };
      await cluster.scheduler.complete(checkAggregation(trial));
      for (const [{ contents, times, partition }] of find.mock.calls)
        covered.add((partition?.count ?? 1) > 1 ? 'partition' : times === 'extent' ? times : contents);
      find.mockClear();
      await cluster.scheduler.complete(checkSearch(trial));
      if (find.mock.calls.length > 0) covered.add('search');
      await cluster.scheduler.complete(checkLongest(trial));
      if (round % 3 === 0)
        await cluster.scheduler.complete(checkOrderedPages({ ...trial, random: new SeededRandom(seed + round) }));
      find.mockClear();
    }
  };

  await workload.send(30, nodes);
  await check('settled');
  const resumePurges = cluster.suspendPurges();
  await workload.deleteTraces(random.pick(nodes));
  await workload.send(4, nodes);
  await check('before the purge');
  resumePurges();
  expect(covered).toEqual(new Set(['exact', 'partial', 'partition', 'extent', 'joined', 'spans', 'records', 'search']));
});
