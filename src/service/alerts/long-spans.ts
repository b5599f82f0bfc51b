/** Adapts the aggregation of a window to the spans that outlast it (rule AL7 in docs/protocol.md). */
import { mergeGaps } from '../../common/gaps.ts';
import { nsPerMs } from '../../common/units.ts';
import { toCallSelection } from '../../query/agents/agent-usage.ts';
import { narrowQuery } from '../../query/language/query-rewrites.ts';
import { everySpan, type SpanCondition, type SpanPredicate, type TraceCondition } from '../../query/language/query.ts';
import { MeasureTable } from '../../query/measure/measure-table.ts';
import { scanSpans } from '../../query/scan/span-scan.ts';
import type { SpanVisitor } from '../../query/spans/span-slice.ts';
import { type TimeRangeMs, type TimeRangeNs, toTimeRangeNs } from '../../query/time/time-range.ts';
import type { MeasureReads } from '../measure-passes.ts';
import type { ReadViewFactory } from '../views/read-views.ts';
import { getEvaluationIntervalMs, listTraceConjuncts, type ThresholdRule } from './alert-rule.ts';
import { getMeasuredSpans, isLongerThan, type MovedSpan, toSpanKey } from './missed-spans.ts';

export interface MeasuredWindow extends TimeRangeMs {
  readonly moved: ReadonlyMap<string, MovedSpan>;
  /** Omits the spans among these that arrived after the window was due. Only a backtest can see those. */
  readonly arrivals?: PendingSpans['arrivals'] | undefined;
}

/** The spans that were still running, or being exported, when a window of their start time was due. */
export interface PendingSpans {
  readonly windowEnds: ReadonlySet<number>;
  /** Keyed by `toSpanKey`. A late span has its end instead, so that a rule can be tried on imported spans. */
  readonly arrivals: ReadonlyMap<string, number>;
}

const maxPendingSpans = 500_000;

/** A shorter span is pending only if its export takes more than half of `after`. */
const canBePending = ({ afterMs }: ThresholdRule): SpanCondition => isLongerThan(Math.floor(afterMs / 2));

export async function findPendingSpans(
  rule: ThresholdRule,
  views: ReadViewFactory,
  starts: TimeRangeMs,
): Promise<PendingSpans> {
  const [intervalMs, windowEnds, arrivals] = [
    getEvaluationIntervalMs(rule),
    new Set<number>(),
    new Map<string, number>(),
  ];
  const condition = { kind: 'and', operands: [getMeasuredSpans(rule), canBePending(rule)] } as const;
  const visit: SpanVisitor = (_, bytes, fields, entryTimeMs = Infinity) => {
    const [startMs, endMs] = [Number(fields.startNs / nsPerMs), Number(fields.endNs / nsPerMs)];
    const arrivalMs = entryTimeMs <= endMs + rule.afterMs ? entryTimeMs : endMs;
    const lastMs = Math.min(starts.toMs, startMs + rule.windowMs, arrivalMs - rule.afterMs);
    const firstMs = startMs - (startMs % intervalMs) + intervalMs;
    if (firstMs <= lastMs) arrivals.set(toSpanKey(bytes, fields), arrivalMs);
    for (let windowEndMs = firstMs; windowEndMs <= lastMs; windowEndMs += intervalMs) windowEnds.add(windowEndMs);
  };
  const selection = { condition, time: toTimeRangeNs(starts), isDistinct: true };
  const { searchedToNs } = await views.withView('stale', { kind: 'search' }, (view) =>
    scanSpans(selection, view, visit, () => arrivals.size > maxPendingSpans),
  );
  if (arrivals.size > maxPendingSpans) throw new Error('there are too many: narrow the time range');
  if (searchedToNs !== null) throw new Error('the search timed out');
  return { windowEnds, arrivals };
}

/** Returns reads that add further tables to the window's, for the spans whose start time does not decide alone. */
export function includeLongSpans(reads: MeasureReads, rule: ThresholdRule, request: MeasuredWindow): MeasureReads {
  const { fromMs, toMs, arrivals } = request;
  const moved = new Map([...request.moved].filter(([, { timeMs }]) => timeMs >= fromMs && timeMs < toMs));
  if (moved.size === 0 && arrivals === undefined) return reads;
  const [{ fromNs }, isLong] = [toTimeRangeNs(request), canBePending(rule)];
  const narrow = (condition: SpanCondition): TraceCondition => {
    const calls = rule.measure.kind === 'cost' ? toCallSelection(rule.traces) : null;
    if (calls?.traces == null) return narrowQuery(rule.traces, condition);
    const spans = { kind: 'and', operands: [calls.condition, condition] } as const;
    return { kind: 'and', operands: [{ kind: 'some', spans }, ...listTraceConjuncts(calls.traces)] };
  };
  const select = (operands: SpanCondition, passes: SpanPredicate) => narrow({ kind: 'predicate', operands, passes });
  const parts: { traces: TraceCondition; time: TimeRangeNs }[] = [];
  const hasArrived: SpanPredicate = (_, bytes, fields) =>
    (arrivals?.get(toSpanKey(bytes, fields)) ?? 0) < toMs + rule.afterMs;
  if (arrivals !== undefined) parts.push({ traces: select(isLong, hasArrived), time: toTimeRangeNs(request) });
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
  const traces = arrivals === undefined ? rule.traces : narrow({ kind: 'not', operands: isLong });
  const tabulateSpans: typeof statistics.tabulateSpans = async (consistency, query) => {
    const first = await statistics.tabulateSpans(consistency, { ...query, traces });
    // A table cannot grow once its view has been released.
    const table = new MeasureTable(first.result.table.plan);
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
  sum.overflow ??= part.overflow;
  sum.hasSteps &&= part.hasSteps;
  if (!part.hasValues) sum.discardValues();
  yield* sum.merge(part.toPart());
}
