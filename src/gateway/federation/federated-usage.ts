/**
 * AI agent usage across cells. Each cell counts its own model calls, at its own prices. An agent's span may report a
 * total that includes calls stored in another cell, so the cells leave such totals to the gateway. It reads the
 * complete trace, and counts the part of each total that no individual call accounts for. That part is not priced,
 * because the gateway has no prices.
 */
import type { UsageResponse } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { nsPerMs } from '../../common/units.ts';
import { mergeProgress } from '../../query/aggregate/merge.ts';
import { type AgentUsage, type UsageRequest, ModelCallCounter } from '../../query/analysis/agent-usage.ts';
import { UsageAccumulator } from '../../query/analysis/usage-accumulator.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import type { ReadView } from '../../query/read-view.ts';
import { OpenBlockCache } from '../../query/scan/block-cache.ts';
import { readTraceSpans } from '../../query/scan/trace-spans.ts';
import type { Consistency, Freshness } from '../../service/consistency.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { CellFanOut, type FanOutOptions, formatNsParameter, formatRangeParameters } from './fan-out.ts';

const traceConcurrency = 16;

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
  const { responses, freshness } = await CellFanOut.run(options, consistency, async (fanOut) => {
    // Releases before 0.7.0 reject this parameter, and count no totals.
    const newParameters = fanOut.cellNames.length > 1 ? { deferTotals: 'true' } : {};
    return {
      responses: await fanOut.fetchJson<UsageResponse>('/api/v1/usage', parameters, newParameters),
      freshness: fanOut.freshness,
    };
  });
  const accumulator = new UsageAccumulator(steps.count);
  for (const { usage, overTime, more: hasMore = false } of responses) accumulator.merge({ usage, overTime, hasMore });
  const deferredTraceIds = [...new Set(responses.flatMap(({ deferredTraces = [] }) => deferredTraces))];
  if (deferredTraceIds.length > 0)
    await searches.withSearchView(limits.searchStreamMs, consistency, (view) =>
      countDeferredTotals(deferredTraceIds, request, accumulator, view),
    );
  const searchedToNs = mergeProgress(
    responses.map(({ searchedTo }) => (searchedTo === null ? null : BigInt(searchedTo))),
  );
  return { ...accumulator.result(), searchedToNs, ...freshness };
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
