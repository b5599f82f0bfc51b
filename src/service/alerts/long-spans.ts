/** Adapts the aggregation of a window to the spans that outlast it (rule AL7 in docs/protocol.md). */
import { mergeGaps } from '../../common/gaps.ts';
import { nsPerMs } from '../../common/units.ts';
import { toCallSelection } from '../../query/analysis/agent-usage.ts';
import { narrowQuery } from '../../query/language/query-rewrites.ts';
import { everySpan, type SpanCondition, type SpanPredicate, type TraceCondition } from '../../query/language/query.ts';
import { MeasureTable } from '../../query/measure/measure-table.ts';
import { type TimeRangeMs, type TimeRangeNs, toTimeRangeNs } from '../../query/time-range.ts';
import type { MeasureReads } from '../measure-passes.ts';
import { listTraceConjuncts, type ThresholdRule } from './alert-rule.ts';
import { isLongerThan, type MovedSpan, toSpanKey } from './missed-spans.ts';

export interface MeasuredWindow extends TimeRangeMs {
  readonly moved: ReadonlyMap<string, MovedSpan>;
  /** Omits the spans that were still running when the window was due. Only a backtest can see those. */
  readonly omitsUnfinished?: boolean;
}

/** Returns reads that add further tables to the window's, for the spans whose start time does not decide alone. */
export function includeLongSpans(reads: MeasureReads, rule: ThresholdRule, request: MeasuredWindow): MeasureReads {
  const { fromMs, toMs, omitsUnfinished = false } = request;
  const moved = new Map([...request.moved].filter(([, { timeMs }]) => timeMs >= fromMs && timeMs < toMs));
  if (moved.size === 0 && !omitsUnfinished) return reads;
  const [{ fromNs }, dueNs] = [toTimeRangeNs(request), BigInt(toMs + rule.afterMs) * nsPerMs];
  const isLong = isLongerThan(rule.afterMs);
  const narrow = (condition: SpanCondition): TraceCondition => {
    const calls = rule.measure.kind === 'cost' ? toCallSelection(rule.traces) : null;
    if (calls?.traces == null) return narrowQuery(rule.traces, condition);
    const spans = { kind: 'and', operands: [calls.condition, condition] } as const;
    return { kind: 'and', operands: [{ kind: 'some', spans }, ...listTraceConjuncts(calls.traces)] };
  };
  const select = (operands: SpanCondition, passes: SpanPredicate) => narrow({ kind: 'predicate', operands, passes });
  const parts: { traces: TraceCondition; time: TimeRangeNs }[] = [];
  if (omitsUnfinished)
    parts.push({ traces: select(isLong, (_, __, { endNs }) => endNs <= dueNs), time: toTimeRangeNs(request) });
  if (moved.size > 0) {
    const startMs = moved.values().reduce((earliestMs, span) => Math.min(earliestMs, span.startMs), fromMs);
    const minDurationMs = moved.values().reduce((ms, span) => Math.min(ms, span.timeMs - span.startMs - 1), Infinity);
    parts.push({
      traces: select(minDurationMs > 0 ? isLongerThan(minDurationMs) : everySpan, (_, bytes, fields) =>
        moved.has(toSpanKey(bytes, fields)),
      ),
      time: { fromNs: BigInt(startMs) * nsPerMs, toNs: fromNs - 1n },
    });
  }
  const { statistics, executor } = reads;
  const traces = omitsUnfinished ? narrow({ kind: 'not', operands: isLong }) : rule.traces;
  const tabulateSpans: typeof statistics.tabulateSpans = async (consistency, query) => {
    const first = await statistics.tabulateSpans(consistency, { ...query, traces });
    // A table cannot grow once its view has been released.
    const table = new MeasureTable(first.result.table.plan, null);
    const add = (part: MeasureTable): Promise<void> =>
      executor.run(mergeTables(table, part)).finally(() => part.release());
    await add(first.result.table);
    let [{ gaps }, { maxDuplicates, completeFromMs }] = [first, first.result];
    for (const part of parts.filter(({ time }) => time.fromNs <= time.toNs)) {
      const { result, gaps: partGaps } = await statistics.tabulateSpans(consistency, { ...query, ...part });
      await add(result.table);
      maxDuplicates += result.maxDuplicates;
      if (result.completeFromMs > 0) completeFromMs = toMs;
      // A moved span is in the log even if the time of its start has expired.
      gaps = mergeGaps(
        gaps,
        partGaps.filter(({ kind }) => kind !== 'expired'),
      );
    }
    return { ...first, gaps, result: { ...first.result, table, maxDuplicates, completeFromMs } };
  };
  return { statistics: { tabulateSpans }, executor, progress: reads.progress };
}

function* mergeTables(sum: MeasureTable, part: MeasureTable): Generator<void, void, void> {
  yield* sum.merge(yield* part.encode());
}
