/**
 * The usage of AI agents across cells. Each cell counts its own model calls, at its own prices. An agent's total may include calls that
 * another cell has, so the cells defer totals, and the gateway counts what remains of them in the whole trace. It has no prices for that.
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
import type { TraceReads } from '../../service/trace-store.ts';
import { AskedCells, type AskOptions, timeText } from './asked-cells.ts';

const concurrentTraces = 16;

export async function joinUsage(
  wanted: UsageRequest,
  consistency: Consistency | null,
  { options, within }: { readonly options: AskOptions; readonly within: TraceReads['searches']['withSearchView'] },
): Promise<AgentUsage & Freshness> {
  const { calls, steps, by } = wanted;
  const traces: TraceCondition = calls.traces ?? { kind: 'some', spans: calls.condition };
  const parameters = {
    q: formatQuery({ traces, lastMs: null }),
    by,
    from: timeText(steps.time.fromNs),
    to: timeText(steps.time.toNs),
    step: steps.stepMs,
    stepsFrom: timeText(BigInt(steps.fromMs) * nsPerMs),
  };
  const { responses, freshness } = await AskedCells.during(options, consistency, async (cells) => {
    // Releases before 0.7.0 reject this parameter, and count no totals.
    const added = cells.names.length > 1 ? { deferTotals: 'true' } : {};
    return {
      responses: await cells.jsonWith<UsageResponse>('/api/v1/usage', parameters, added),
      freshness: cells.freshness,
    };
  });
  const sums = new UsageAccumulator(steps.count);
  for (const { usage, overTime, more = false } of responses) sums.merge({ usage, overTime, hasMore: more });
  const deferred = [...new Set(responses.flatMap(({ deferredTraces = [] }) => deferredTraces))];
  if (deferred.length > 0)
    await within(limits.searchStreamMs, consistency, (search) => countTotals(deferred, { wanted, sums }, search));
  const searchedToNs = mergeProgress(
    responses.map(({ searchedTo }) => (searchedTo === null ? null : BigInt(searchedTo))),
  );
  return { ...sums.result(), searchedToNs, ...freshness };
}

async function countTotals(
  traceIds: readonly string[],
  { wanted, sums }: { readonly wanted: UsageRequest; readonly sums: UsageAccumulator },
  view: ReadView,
): Promise<object> {
  const { executor, clock, deadlineMs } = view;
  const blocks = new OpenBlockCache(view.codec);
  const counter = new ModelCallCounter(wanted, sums, ({ isTotal }) => isTotal);
  const count = async (traceId: string): Promise<void> => {
    const spans = await executor.run(await readTraceSpans(view, Buffer.from(traceId, 'hex'), blocks));
    await executor.run(counter.add(traceId, spans));
  };
  let at = 0;
  for (; at < traceIds.length && clock.monotonicMs() < deadlineMs; at += concurrentTraces)
    await Promise.all(traceIds.slice(at, at + concurrentTraces).map(count));
  if (at < traceIds.length) sums.markIncomplete();
  return {};
}
