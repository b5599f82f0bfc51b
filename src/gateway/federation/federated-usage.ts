/**
 * AI agent usage across cells. Only a whole trace shows which spans report the same call, and to which agent a call
 * belongs. Each cell counts the traces that it alone stores, and the gateway joins and counts the others.
 *
 * If there are too many of those, each cell counts its part of every trace, and the
 * result is marked as approximate. The gateway then counts only the totals that agents report, without pricing them.
 */
import { computeCost, type ModelRates, parseRates } from '../../api/prices/model-rates.ts';
import type { PricesResponse, UsageResponse } from '../../common/api-types.ts';
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { nsPerMs } from '../../common/units.ts';
import type { BilledCall } from '../../otlp/agents/model-calls.ts';
import { mergeProgress } from '../../query/merge.ts';
import {
  type AgentUsage,
  computeAgentUsage,
  type UsageRequest,
  ModelCallCounter,
} from '../../query/agents/agent-usage.ts';
import type { CallCostEstimator } from '../../query/agents/trace-calls.ts';
import { UsageAccumulator } from '../../query/agents/usage-accumulator.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import type { ReadView, TraceFinder } from '../../query/read-view.ts';
import { OpenBlockCache } from '../../query/spans/block-cache.ts';
import { readTraceSpans } from '../../query/spans/trace-spans.ts';
import type { SearchOptions } from '../../query/search/search.ts';
import type { Consistency, Freshness } from '../../service/views/consistency.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import {
  CellFanOut,
  closedRangeParameter,
  type CellParameters,
  type FanOutOptions,
  formatNsParameter,
  formatRangeParameters,
  parseJsonBody,
} from './fan-out.ts';
import { computeSplitSearchDeadlineMs, idsPerSearch, type SearchPage } from './split-trace-search.ts';
import { findUnjoinedTraces } from './unjoined-traces.ts';
import { toRecordCondition } from '../../query/language/record-condition.ts';
import { logOnlyParameter } from './cell-archives.ts';

const traceConcurrency = 16;
/** Their IDs must fit in a URL. */
const maxJoinedTraces = 500;
const maxPricedModels = 100;

export async function computeFederatedUsage(
  request: UsageRequest,
  consistency: Consistency | null,
  options: FanOutOptions,
  searches: Pick<TraceReadApi['searches'], 'withSearchView'>,
): Promise<AgentUsage & Freshness> {
  const { calls, steps, by } = request;
  const traces: TraceCondition = calls.traces ?? { kind: 'some', spans: calls.condition };
  const parameters = {
    q: formatQuery({ traces, lastMs: null }),
    by,
    ...formatRangeParameters(steps.time),
    step: steps.stepMs,
    stepsFrom: formatNsParameter(BigInt(steps.fromMs) * nsPerMs),
  };
  if (request.sources !== undefined)
    throw badRequest('sources and excludeTraces apply to one cell: send the request to a node');
  return CellFanOut.run(options, consistency, async (fanOut) => {
    const fetchUsage = (passParameters: CellParameters): Promise<UsageResponse[]> =>
      fanOut.fetchJson('/api/v1/usage', {
        ...parameters,
        ...passParameters,
        ...closedRangeParameter,
        ...logOnlyParameter,
      });
    const hasSeveralCells = fanOut.cellNames.length > 1;
    const visitedRecords = (calls.traces && toRecordCondition(calls.traces, { includesNegated: true })) ?? undefined;
    const [firstResponses, unjoinedIds] = await Promise.all([
      fetchUsage(hasSeveralCells ? { sources: 'true' } : {}),
      findUnjoinedTraces(
        options,
        consistency,
        { condition: calls.condition, time: steps.time, visitedRecords },
        maxJoinedTraces,
      ),
    ]);
    let responses = firstResponses;
    const splitIds = hasSeveralCells ? await findSplitTraces(responses, unjoinedIds, fanOut, options) : [];
    const accumulator = new UsageAccumulator(steps.count);
    let isApproximate = splitIds === null;
    if (splitIds === null) {
      responses = await fetchUsage({ deferTotals: 'true' });
      const deferredIds = [...new Set(responses.flatMap(({ deferredTraces = [] }) => deferredTraces))];
      if (deferredIds.length > 0)
        await searches.withSearchView(limits.searchStreamMs, consistency, (view) =>
          countDeferredTotals(deferredIds, request, accumulator, view),
        );
    } else if (splitIds.length > 0) {
      responses = await fetchUsage({ sources: 'true', excludeTraces: splitIds.join(',') });
      const joinedUsage = await countAtCellPrices(fanOut, (estimateCost) =>
        searches.withSearchView(limits.searchStreamMs, consistency, (view) =>
          countTraces(splitIds, { ...request, estimateCost }, view),
        ),
      );
      accumulator.merge(joinedUsage);
      isApproximate = joinedUsage.searchedToNs !== null;
    }
    for (const { usage, overTime, more: hasMore = false } of responses) accumulator.merge({ usage, overTime, hasMore });
    if (isApproximate) accumulator.markIncomplete();
    const searchedToNs = mergeProgress(
      responses.map(({ searchedTo }) => (searchedTo === null ? null : BigInt(searchedTo))),
    );
    return {
      ...accumulator.result(),
      searchedToNs,
      ...(isApproximate && { approximate: true }),
      ...fanOut.rangeFreshness,
    };
  });
}

/** Returns the traces that no cell can count alone, or null if they are unknown or too many. */
async function findSplitTraces(
  responses: readonly UsageResponse[],
  unjoinedIds: readonly string[] | null,
  fanOut: CellFanOut,
  options: FanOutOptions,
): Promise<string[] | null> {
  const lists = responses.flatMap(({ sources }) => sources ?? []);
  const { cellNames } = fanOut;
  if (unjoinedIds === null || lists.length < cellNames.length) return null;
  const splitIds = new Set(unjoinedIds);
  const seenIds = new Set<string>();
  for (const id of lists.flatMap(({ traceIds }) => traceIds)) (seenIds.has(id) ? splitIds : seenIds).add(id);
  // Two instrumentations without a common parent span record one call in two traces, which can have different homes.
  const calls = lists.flatMap((list, cell) => list.responses.map((response) => ({ ...response, cell })));
  for (const group of Map.groupBy(calls, ({ id }) => id).values())
    if (
      group.some(({ cell }) => cell !== group[0]?.cell) &&
      group.some(({ spanName }) => spanName !== group[0]?.spanName)
    )
      for (const { traceId } of group) splitIds.add(traceId);

  const deadlineMs = computeSplitSearchDeadlineMs(options);
  const searchCell = async (cell: string, index: number): Promise<boolean> => {
    const ids = [...seenIds.difference(new Set(lists[index]?.traceIds))];
    for (let offset = 0; offset < ids.length; offset += idsPerSearch) {
      if (splitIds.size > maxJoinedTraces || fanOut.clock.monotonicMs() > deadlineMs) return false;
      const q = ids
        .slice(offset, offset + idsPerSearch)
        .map((id) => `trace:${id}`)
        .join(' or ');
      for (let after: string | null = null, isFirst = true; isFirst || after !== null; isFirst = false) {
        const response = await fanOut.fetchFromCell(cell, '/api/v1/traces', {
          q,
          limit: limits.searchResultsMax,
          after,
          ...logOnlyParameter,
        });
        if (response === null) return false;
        const { traces, next } = parseJsonBody(response) as SearchPage;
        for (const { traceId } of traces) splitIds.add(traceId);
        after = next;
      }
    }
    return true;
  };
  const isComplete = (await Promise.all(cellNames.map(searchCell))).every(Boolean);
  return isComplete && splitIds.size <= maxJoinedTraces ? [...splitIds] : null;
}

/** Counts as a node does, in a view whose searches consider only these traces. */
function countTraces(traceIds: readonly string[], request: UsageRequest, view: SearchOptions): Promise<AgentUsage> {
  const { calls, by } = request;
  const findTraces: TraceFinder = async function* (_spans, { toNs: newestNs }) {
    yield {
      traces: traceIds.map((id) => ({ id: Buffer.from(id, 'hex').toString('latin1'), newestNs })),
      searchedToNs: null,
    };
  };
  // Without a condition on traces, tool calls would be counted by a scan of the logs, and a gateway has none.
  const traces = calls.traces ?? (by === 'tool' ? ({ kind: 'and', operands: [] } as const) : null);
  return computeAgentUsage(
    { ...request, calls: { ...calls, traces }, shouldDeferTotals: false },
    { ...view, ...(view.remote && { remote: { read: view.remote.read, finders: [findTraces] } }) },
  );
}

/** Counts once to find the models, and again if the cells have prices for them. `discard` frees the first result. */
export async function countAtCellPrices<Result>(
  fanOut: CellFanOut,
  count: (estimateCost: CallCostEstimator) => Promise<Result>,
  discard?: (result: Result) => void,
): Promise<Result> {
  const toKey = ({ provider, model }: BilledCall): string => JSON.stringify([provider, model]);
  const models = new Map<string, CellParameters>();
  const unpricedUsage = await count((call) => {
    if (call.model && models.size < maxPricedModels)
      models.set(toKey(call), { model: call.model, provider: call.provider ?? '' });
    return null;
  });
  const ratesByModel = new Map<string, ModelRates>();
  for (const [key, parameters] of models) {
    const lists = await fanOut.fetchJson<PricesResponse>('/api/v1/prices', parameters);
    const rates = parseRates(lists.flatMap(({ prices }) => prices)[0]?.rates);
    if (rates !== null) ratesByModel.set(key, rates);
  }
  if (ratesByModel.size === 0) return unpricedUsage;
  discard?.(unpricedUsage);
  return count((call) => {
    const rates = ratesByModel.get(toKey(call));
    return rates === undefined ? null : computeCost(rates, call);
  });
}

async function countDeferredTotals(
  traceIds: readonly string[],
  request: UsageRequest,
  accumulator: UsageAccumulator,
  view: ReadView,
): Promise<object> {
  const { executor, clock, deadlineMs } = view;
  const blockCache = new OpenBlockCache(view.codec);
  const counter = new ModelCallCounter(request, accumulator, ({ isTotal }) => isTotal);
  const countTrace = async (traceId: string): Promise<void> => {
    const spans = await executor.run(await readTraceSpans(view, Buffer.from(traceId, 'hex'), blockCache));
    await executor.run(counter.add(traceId, spans));
  };
  let offset = 0;
  for (; offset < traceIds.length && clock.monotonicMs() < deadlineMs; offset += traceConcurrency)
    await Promise.all(traceIds.slice(offset, offset + traceConcurrency).map(countTrace));
  if (offset < traceIds.length) accumulator.markIncomplete();
  return {};
}
