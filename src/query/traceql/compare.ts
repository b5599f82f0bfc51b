/**
 * Implements `compare()`, which counts attribute values on the selected spans and on all other spans that the query
 * finds.
 *
 * If the time range has little data, every trace is read in full, which also provides the root names. Otherwise a
 * weighted sample of individual spans is counted. If the query needs whole traces, those are sampled instead: the
 * proportions of the values are then correct, but the counts are too low.
 */
import { limits } from '../../common/limits.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { RecordJoiner } from '../../otlp/logs/record-joiner.ts';
import type { DecodedSpan } from '../../otlp/read-trace.ts';
import { hasOnlySpanConditions } from '../language/query-rewrites.ts';
import type { SpanCondition, TraceCondition } from '../language/query.ts';
import type { BlockAddress } from '../read-view.ts';
import { openBlock } from '../spans/block-cache.ts';
import { type StoredSpan, visitTraceSpans } from '../spans/block-spans.ts';
import { sampleSpans } from '../scan/sample.ts';
import { type SpanSlice, visitEachSpan } from '../spans/span-slice.ts';
import { joinSpan } from '../spans/trace-spans.ts';
import type { SearchOptions } from '../search/search.ts';
import { sampleTraces, type TraceSample } from '../search/trace-sample.ts';
import { listRecordWindows } from '../records/record-windows.ts';
import { intersectTimeRanges, type TimeRangeNs } from '../time/time-range.ts';
import { compileExpressionPredicate, toElements, toTraceqlValue, evaluateExpression } from './evaluate.ts';
import { estimateScanBytes, getGridTimeRange } from './metrics.ts';
import { compileStages, type TypedAttribute } from './pipeline.ts';
import type { TimeSeries } from './series-table.ts';
import { type SampleGrid, findSampleIndex } from './series.ts';
import { buildSpanTree, isCountedInMetrics, type TreeSpan } from './span-tree.ts';
import { decodeStoredSpan } from './span-decoder.ts';
import { type CompareMetric, type IntrinsicName, intrinsics, type Scalar, type Stage, toValueKey } from './ast.ts';
import { toExactCondition, toCandidateCondition, toResultCondition } from './translate.ts';

export interface CompareResult {
  readonly series: readonly TimeSeries[];
  /** Whether some values were not counted. */
  readonly hasMore: boolean;
  /** Whether only a sample of the spans was counted. */
  readonly isSample: boolean;
}

type Side = 'selection' | 'baseline';

/** If the blocks in the time range are no larger than this, all traces are counted. */
const maxFullScanBytes = 512 * 1024;
const spansPerYield = 16;
/** Excludes durations and IDs, which are different for nearly every span. */
const comparedIntrinsics = [
  ...(['name', 'kind', 'status', 'statusMessage', 'rootName', 'rootServiceName', 'span:childCount'] as const),
  ...(['instrumentation:name', 'instrumentation:version'] as const),
] satisfies IntrinsicName[];

export async function compareSpans(
  stage: Stage,
  comparison: CompareMetric,
  grid: SampleGrid,
  options: SearchOptions,
): Promise<CompareResult> {
  const counts = new ValueCounter(grid, comparison.maxValues);
  const filter = stage.kind === 'filter' ? toExactCondition(stage.expression) : null;
  const selectionCondition = toExactCondition(comparison.selection);
  const isRemote = options.remote !== undefined;
  const time = getGridTimeRange(grid);
  const isSmall = !isRemote && estimateScanBytes(time, options) <= maxFullScanBytes;
  const isSample =
    isSmall || isRemote || filter === null || selectionCondition === null
      ? await countTraces(stage, comparison, time, isSmall ? Infinity : limits.sampleTracesMax, options, counts)
      : await countSpans(filter, selectionCondition, comparison.time, time, options, counts);
  return { series: counts.result(), hasMore: counts.hasMore, isSample };
}

/** Resolves with true if only a sample was counted. */
async function countSpans(
  filter: SpanCondition,
  selectionCondition: SpanCondition,
  selectedTime: TimeRangeNs | null,
  time: TimeRangeNs,
  options: SearchOptions,
  counts: ValueCounter,
): Promise<boolean> {
  const selectionRange = selectedTime === null ? time : intersectTimeRanges(time, selectedTime);
  const segments = [
    { side: 'selection', operands: [filter, selectionCondition], time: selectionRange },
    { side: 'baseline', operands: [filter, { kind: 'not', operands: selectionCondition }], time: selectionRange },
    { side: 'baseline', operands: [filter], time: { fromNs: time.fromNs, toNs: selectionRange.fromNs - 1n } },
    { side: 'baseline', operands: [filter], time: { fromNs: selectionRange.toNs + 1n, toNs: time.toNs } },
  ] as const;
  // Waiting for duplicate marks must not use up the time of the first sample.
  await Promise.all(options.windows(time).map((window) => window.readDuplicates()));
  let isSample = false;
  const samples = new Map<SpanSlice, { readonly side: Side; readonly weight: number }>();
  for (const segment of segments) {
    if (segment.time.fromNs > segment.time.toNs) continue;
    const sampledSpans: { readonly span: SpanSlice; readonly weight: number }[] = [];
    const condition: SpanCondition = { kind: 'and', operands: segment.operands };
    const request = { condition, time: segment.time, maxSpans: limits.comparedSpansMax };
    const deadlineMs = Math.min(options.deadlineMs, options.clock.monotonicMs() + limits.sampleMs);
    const sampledFraction = await sampleSpans(request, { ...options, deadlineMs }, (span, weight) =>
      sampledSpans.push({ span, weight }),
    );
    isSample ||= sampledFraction < 1 || sampledSpans.some(({ weight }) => weight > 1);
    for (const { span, weight } of sampledSpans)
      samples.set(span, { side: segment.side, weight: weight / sampledFraction });
  }
  const spans = [...samples.keys()];
  const joiner = new RecordJoiner({ mergesExceptions: false });
  if (listRecordWindows(options, time).length > 0 && !(await loadRecords(spans, joiner, options))) isSample = true;
  await options.executor.run(
    visitEachSpan(spans, (scope, bytes, fields, span) => {
      const { side, weight } = samples.get(span) as { readonly side: Side; readonly weight: number };
      counts.add(side, decodeStoredSpan(joinSpan(joiner, scope, bytes, fields) ?? span), null, weight);
    }),
  );
  return isSample;
}

/**
 * Adds the log records of the spans' traces to `joiner`. They are found by trace ID, because a scan would load every
 * record in the time range. Resolves with false if the deadline or the memory limit left some out.
 */
async function loadRecords(spans: readonly SpanSlice[], joiner: RecordJoiner, view: SearchOptions): Promise<boolean> {
  const traceIds = new Set<string>();
  await view.executor.run(
    visitEachSpan(spans, (_, bytes, { traceIdOffset }) =>
      traceIds.add(bytes.toString('hex', traceIdOffset, traceIdOffset + traceIdBytes)),
    ),
  );
  const visibility = view.visibility.select('records');
  const addRecord = ({ scope, bytes, fields }: StoredSpan): void =>
    joiner.add(scope, Buffer.from(bytes.subarray(fields.start, fields.end)));
  const shouldStop = (): boolean =>
    view.clock.monotonicMs() >= view.deadlineMs || joiner.bytes > limits.joinedRecordBytesMax;
  const reads: (BlockAddress & { readonly traceId: Buffer })[] = [];
  // Sorting mixes the traces of the two sides, so that stopping early does not favor either.
  for (const hexId of [...traceIds].toSorted()) {
    if (shouldStop()) return false;
    const traceId = Buffer.from(hexId, 'hex');
    for (const address of await view.findBlocks(traceId)) reads.push({ ...address, traceId });
  }
  for (const blockReads of Map.groupBy(reads, ({ source, index }) => `${source.log} ${index}`).values()) {
    if (shouldStop()) return false;
    const { source, index } = blockReads[0] as BlockAddress;
    const block = await openBlock(source, index, view.codec);
    if (block === null) continue;
    for (const { traceId } of blockReads)
      await view.executor.run(visitTraceSpans(block, { traceId, visibility }, addRecord));
  }
  return true;
}

/** Resolves with true if only a sample was counted. */
async function countTraces(
  stage: Stage,
  { selection, time: selectedTime }: CompareMetric,
  time: TimeRangeNs,
  maxTraces: number,
  options: SearchOptions,
  counts: ValueCounter,
): Promise<boolean> {
  const [runStages, matchesSelection] = [compileStages(stage), compileExpressionPredicate(selection)];
  const isSelected = (span: DecodedSpan, treeSpan: TreeSpan): boolean =>
    (selectedTime === null || isInRange(selectedTime, treeSpan.startNs)) && matchesSelection(span, treeSpan);
  // A sample is drawn from the traces that have all spansets in the range, because the others rarely match.
  const isExact = maxTraces === Infinity;
  const sampleSide = (side: Side, sampledStage: Stage, timeRange: TimeRangeNs): Promise<TraceSample> => {
    const visit = function* (spans: readonly SpanSlice[]): Generator<void, void, void> {
      for (const set of yield* runStages(yield* buildSpanTree(spans)))
        for (const [index, treeSpan] of set.spans.entries()) {
          if (index % spansPerYield === 0) yield;
          if (!isCountedInMetrics(treeSpan)) continue;
          const span = decodeStoredSpan(treeSpan.slice);
          if (isSelected(span, treeSpan) === (side === 'selection')) counts.add(side, span, treeSpan, 1);
        }
    };
    const traces: TraceCondition = isExact
      ? { kind: 'some', spans: toResultCondition(sampledStage) }
      : toCandidateCondition(sampledStage);
    return sampleTraces({ traces, time: timeRange, maxTraces, visit }, { ...options, isOnlyPage: true });
  };
  const selectedStage: Stage = { kind: 'pipeline', stages: [stage, { kind: 'filter', expression: selection }] };
  const samples = await Promise.all([
    sampleSide('selection', selectedStage, selectedTime === null ? time : intersectTimeRanges(time, selectedTime)),
    sampleSide('baseline', stage, time),
  ]);
  const mayOmitTraces = !isExact && !hasOnlySpanConditions(toCandidateCondition(stage));
  return mayOmitTraces || samples.some(({ isComplete }) => !isComplete);
}

const isInRange = ({ fromNs, toNs }: TimeRangeNs, ns: bigint): boolean => ns >= fromNs && ns <= toNs;

interface Counter {
  readonly label: TypedAttribute;
  /** The sum over all steps. */
  total: number;
  /** Indexed by step. */
  readonly spanCounts: number[];
}

interface AttributeCounters {
  readonly allValues: Counter;
  readonly values: Map<string, Counter>;
}

class ValueCounter {
  readonly #grid: SampleGrid;
  readonly #maxValues: number;
  readonly #sides: Readonly<Record<Side, Map<string, AttributeCounters>>> = {
    baseline: new Map(),
    selection: new Map(),
  };
  #distinctValueCount = 0;
  hasMore = false;

  constructor(grid: SampleGrid, maxValues: number) {
    this.#grid = grid;
    this.#maxValues = maxValues;
  }

  /** `treeSpan` is null if the rest of the trace is not available. */
  add(side: Side, span: DecodedSpan, treeSpan: TreeSpan | null, weight: number): void {
    const step = findSampleIndex(this.#grid, span.startTimeUnixNano);
    if (step === null) return;
    for (const [name, values] of collectValues(span, treeSpan)) {
      const attribute = this.#getAttribute(side, name);
      increment(attribute.allValues, step, weight);
      for (const value of values) {
        const counter = this.#getValueCounter(attribute, name, value);
        if (counter !== undefined) increment(counter, step, weight);
      }
    }
  }

  #getAttribute(side: Side, name: string): AttributeCounters {
    const existing = this.#sides[side].get(name);
    if (existing !== undefined) return existing;
    const attribute = { allValues: createCounter({ name, value: undefined, type: 'nil' }), values: new Map() };
    this.#sides[side].set(name, attribute);
    return attribute;
  }

  #getValueCounter({ values }: AttributeCounters, name: string, value: Scalar): Counter | undefined {
    const key = toValueKey(value);
    let counter = values.get(key);
    if (counter !== undefined) return counter;
    if (this.#distinctValueCount >= limits.statisticsPointsMax / this.#grid.count) {
      this.hasMore = true;
      return undefined;
    }
    this.#distinctValueCount += 1;
    values.set(key, (counter = createCounter({ name, value, type: 'any' })));
    return counter;
  }

  /** Returns, for each side and attribute, the number of spans that have the attribute and its most frequent values. */
  result(): TimeSeries[] {
    return (['baseline', 'selection'] as const).flatMap((side) =>
      [...this.#sides[side].values()].flatMap(({ allValues, values }) => [
        this.#toSeries(`${side}_total`, allValues),
        ...[...values.values()]
          .toSorted((a, b) => b.total - a.total || (toValueKey(a.label.value) < toValueKey(b.label.value) ? -1 : 1))
          .slice(0, this.#maxValues)
          .map((value) => this.#toSeries(side, value)),
      ]),
    );
  }

  #toSeries(group: string, { label, spanCounts }: Counter): TimeSeries {
    const { firstNs, stepNs, count: sampleCount } = this.#grid;
    return {
      labels: [{ name: '__meta_type', value: group, type: 'string' }, label],
      samples: Array.from({ length: sampleCount }, (_, step) => ({
        atNs: firstNs + stepNs * BigInt(step),
        value: Math.round(spanCounts[step] ?? 0),
      })),
    };
  }
}

const createCounter = (label: TypedAttribute): Counter => ({ label, total: 0, spanCounts: [] });

function increment(counter: Counter, step: number, spanCount: number): void {
  counter.total += spanCount;
  counter.spanCounts[step] = (counter.spanCounts[step] ?? 0) + spanCount;
}

/** Returns a span's values by TraceQL field name, including every array element and the attributes of every event. */
function collectValues(span: DecodedSpan, treeSpan: TreeSpan | null): ReadonlyMap<string, ReadonlySet<Scalar>> {
  const byName = new Map<string, Set<Scalar>>();
  const add = (name: string, values: readonly Scalar[]): void => {
    if (values.length === 0) return;
    const existing = byName.get(name);
    if (existing === undefined) byName.set(name, new Set(values));
    else for (const value of values) existing.add(value);
  };
  const context = { span, treeSpan, event: null, link: null };
  for (const name of comparedIntrinsics)
    add(name, toElements(evaluateExpression({ kind: 'intrinsic', name, type: intrinsics[name] }, context)));
  const levels = [
    ['resource', span.resource.attributes],
    ['instrumentation', span.scope.attributes],
    ['span', span.attributes],
    ...span.events.map(({ attributes }) => ['event', attributes] as const),
  ] as const;
  for (const [level, attributes] of levels)
    // If a key occurs twice, the last value wins.
    for (const [key, value] of new Map(attributes)) add(`${level}.${key}`, toElements(toTraceqlValue(value)));
  return byName;
}
