/** Finds how one set of traces differs from another, from a sample of each. */
import { limits } from '../../common/limits.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { decodeSpanName, decodeServiceName } from '../filter/string-predicates.ts';
import { getPrimarySpanCondition, narrowQuery } from '../language/query-rewrites.ts';
import { type SpanCondition, type TraceCondition, matchName } from '../language/query.ts';
import type { SpanSlice } from '../spans/span-slice.ts';
import type { SearchOptions } from '../search/search.ts';
import { sampleTraces, type TraceSample } from '../search/trace-sample.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { type TraceDifference, DifferenceAnalyzer } from './trace-differences.ts';

/** `inside` selects the traces of interest (the inside set), and `outside` the control group (the outside set). */
export interface TraceComparisonRequest {
  readonly inside: TraceCondition;
  readonly outside: TraceCondition;
  readonly time: TimeRangeNs;
  /**
   * Stratifies the outside sample so that it has the same mix of operations as the spans that `inside` selects.
   * Otherwise an operation that is always slow would appear to explain any slowness.
   */
  readonly isStratified: boolean;
  /** Whether a condition holds for the inside traces by definition, and so explains nothing. */
  readonly isImplied: (condition: SpanCondition) => boolean;
}

export interface TraceComparison {
  readonly inside: TraceSample;
  readonly outside: TraceSample;
  /**
   * Whether the inside sample is complete, and the outside sample ended at its target size rather than the deadline.
   */
  readonly isOutsideCapped: boolean;
  readonly differences: readonly TraceDifference[];
}

export async function compareTraces(request: TraceComparisonRequest, options: SearchOptions): Promise<TraceComparison> {
  const { inside, outside, time, isStratified, isImplied } = request;
  const analyzer = new DifferenceAnalyzer();
  const maxTraces = limits.comparedTracesMax;
  const [insideSample, outsideSample] = isStratified
    ? await sampleStratified(request, analyzer, options)
    : await Promise.all([
        sampleTraces({ traces: inside, time, maxTraces, visit: (spans) => analyzer.add('inside', spans) }, options),
        sampleTraces({ traces: outside, time, maxTraces, visit: (spans) => analyzer.add('outside', spans) }, options),
      ]);
  const differences = await options.executor.run(analyzer.compare(isImplied));
  const targetSize = isStratified ? computeOutsidePerInside(insideSample) * insideSample.traces : maxTraces;
  const isOutsideCapped = insideSample.isComplete && !outsideSample.isComplete && outsideSample.traces >= targetSize;
  return { inside: insideSample, outside: outsideSample, isOutsideCapped, differences };
}

/** A larger control group gives a small inside sample more statistical power. */
const computeOutsidePerInside = ({ traces }: TraceSample): number =>
  Math.max(1, Math.floor(limits.comparedTracesMax / Math.max(1, traces)));

async function sampleStratified(
  { inside, outside, time }: TraceComparisonRequest,
  analyzer: DifferenceAnalyzer,
  options: SearchOptions,
): Promise<[TraceSample, TraceSample]> {
  const operationCounter = new OperationCounter(inside);
  const startMs = options.clock.monotonicMs();
  const insideSample = await sampleTraces(
    {
      traces: inside,
      time,
      maxTraces: limits.comparedTracesMax,
      *visit(spans) {
        operationCounter.add(spans);
        yield* analyzer.add('inside', spans);
      },
    },
    // Leave half of the time for the outside sample.
    { ...options, deadlineMs: startMs + (options.deadlineMs - startMs) / 2 },
  );
  const outsidePerInside = computeOutsidePerInside(insideSample);
  const seenTraceIds = new Set<string>();
  // Divide the time budget evenly among the operations. Otherwise, on a busy node, the first operation would use all of
  // it and then appear to be the difference.
  const splitDeadline = (remainingSampleCount: number): number => {
    const currentMs = options.clock.monotonicMs();
    return currentMs + Math.max(0, options.deadlineMs - currentMs) / remainingSampleCount;
  };
  const visit = (spans: readonly SpanSlice[], traceId: string): Iterable<void> => {
    // A trace can contain several of the operations.
    if (seenTraceIds.has(traceId)) return [];
    seenTraceIds.add(traceId);
    return analyzer.add('outside', spans);
  };
  const sampleOutside = (traces: TraceCondition, maxTraces: number, remainingSampleCount: number) =>
    sampleTraces({ traces, time, maxTraces, visit }, { ...options, deadlineMs: splitDeadline(remainingSampleCount) });
  const { counts } = operationCounter;
  for (const [index, { condition, traces }] of counts.entries())
    await sampleOutside(narrowQuery(outside, condition), outsidePerInside * traces, counts.length - index);
  // An operation that always fails has no outside traces. Fill the control group with traces of other operations, so
  // that the failing operation is reported as the difference.
  const targetSize = outsidePerInside * insideSample.traces;
  const fillerSample =
    seenTraceIds.size < targetSize ? await sampleOutside(outside, targetSize - seenTraceIds.size, 1) : null;
  // Only the filler searches all outside traces. An empty inside sample needs no control group.
  const isComplete = targetSize === 0 || fillerSample?.isComplete === true;
  return [insideSample, { traces: seenTraceIds.size, isComplete }];
}

/** Counts traces by the operation of their first matching span. */
class OperationCounter {
  readonly #matcher: SpanMatcher;
  readonly #fields = new SpanFields();
  readonly #counts = new Map<string, { readonly condition: SpanCondition; readonly traces: number }>();

  constructor(traces: TraceCondition) {
    this.#matcher = compileSpanCondition(getPrimarySpanCondition(traces));
  }

  /** Sorted by descending trace count. */
  get counts(): { readonly condition: SpanCondition; readonly traces: number }[] {
    return [...this.#counts.values()].toSorted((a, b) => b.traces - a.traces);
  }

  add(spans: readonly SpanSlice[]): void {
    const fields = this.#fields;
    for (const { scope, bytes, start, end } of spans) {
      fields.read(bytes, start, end);
      if (!this.#matcher.forScope(scope).matches(bytes, fields)) continue;
      return this.#count(decodeServiceName(scope), decodeSpanName(bytes, fields));
    }
  }

  #count(service: string, operation: string): void {
    const key = `${service}\0${operation}`;
    const operands = [matchName('service', service), matchName('operation', operation)];
    this.#counts.set(key, { condition: { kind: 'and', operands }, traces: (this.#counts.get(key)?.traces ?? 0) + 1 });
  }
}
