/**
 * Finds exemplars for the series of a metric: spans that contributed to a sample, through which a chart links to traces.
 *
 * Each exemplar is a search for one group in one step, after the series have been computed. It therefore works alike
 * for scans, rollups and cells, covers small groups too, and considers only the samples that filters such as `topk` kept.
 */
import { nsPerSecond } from '../../common/units.ts';
import { listInSpreadOrder } from '../scan/sample.ts';
import type { SearchOptions } from '../search/search.ts';
import { intersectTimeRanges, type TimeRangeNs, withLookback } from '../time/time-range.ts';
import { type Expression, formatField, type Stage, type TraceqlQuery } from './ast.ts';
import { createContext } from './evaluate.ts';
import { searchTraces } from './find-traces.ts';
import { createSpanMeasurer } from './metric-aggregator.ts';
import { type BaseMetric, getGridTimeRange, listBaseMetrics } from './metrics.ts';
import { bucketLabel, type Labels, nameLabel, quantileLabel, type TimeSeries, toLabelsKey } from './series-table.ts';
import type { SampleGrid } from './series.ts';
import { measuresDuration } from './step-accumulators.ts';
import { isCountedInMetrics } from './span-tree.ts';

export interface SeriesExemplar {
  readonly series: TimeSeries;
  readonly traceId: string;
  readonly startNs: bigint;
  /** The span's measured value or, for counts, rates and calculations, the value of its sample. */
  readonly value: number;
}

export interface ExemplarRequest {
  readonly query: Pick<TraceqlQuery, 'spans' | 'metric'>;
  readonly series: readonly TimeSeries[];
  readonly grid: SampleGrid;
  readonly limit: number;
  /** No further search starts after this long. */
  readonly budgetMs: number;
}

interface Target {
  /** The series of one `by()` group: its quantiles, its buckets, or a single series. */
  readonly group: readonly TimeSeries[];
  readonly atNs: bigint;
}

const toGroupKey = (labels: Labels): string => toLabelsKey(labels, [nameLabel, bucketLabel, quantileLabel]);

/** The exemplars of a calculation are spans of its first metric, such as the failures in an error ratio. */
export async function findExemplars(request: ExemplarRequest, view: SearchOptions): Promise<SeriesExemplar[]> {
  const { query, series, grid, limit, budgetMs } = request;
  const [base] = listBaseMetrics(query);
  if (base === undefined) return [];
  const stopAtMs = view.clock.monotonicMs() + budgetMs;
  const isMeasured = base.metric === query.metric && base.metric.measuredField !== null;
  const unit = measuresDuration(base.metric) ? Number(nsPerSecond) : 1;
  const exemplars: SeriesExemplar[] = [];
  for (const target of listTargets(series, limit)) {
    const time = intersectTimeRanges(getGridTimeRange(grid), {
      fromNs: target.atNs - grid.stepNs + 1n,
      toNs: target.atNs,
    });
    const span = await findSpan(base, (target.group[0] as TimeSeries).labels, time, view);
    const sample = span && findClosestSample(target, span.value / unit);
    if (span && sample) exemplars.push({ ...span, ...sample, ...(isMeasured && { value: span.value / unit }) });
    if (view.clock.monotonicMs() >= stopAtMs) break;
  }
  return exemplars.toSorted((a, b) => Number(a.startNs - b.startNs));
}

/** The groups take turns. Each starts with its peak, and continues with steps that are spread evenly over time. */
function listTargets(series: readonly TimeSeries[], limit: number): Target[] {
  const queues = Array.from(Map.groupBy(series, ({ labels }) => toGroupKey(labels)).values(), (group) => {
    let peak: TimeSeries['samples'][number] | undefined;
    for (const { samples } of group)
      for (const sample of samples)
        if (sample.value !== 0 && (peak === undefined || sample.value > peak.value)) peak = sample;
    return peak === undefined ? [] : [{ group, peak }];
  })
    .flat()
    .toSorted((a, b) => b.peak.value - a.peak.value)
    .slice(0, limit)
    .map(({ group, peak }, position) => {
      const samples = group.flatMap((member) => member.samples.filter(({ value }) => value !== 0));
      const times = [...new Set(samples.map(({ atNs }) => atNs))].filter((atNs) => atNs !== peak.atNs);
      const spread = listInSpreadOrder(times.toSorted((a, b) => Number(a - b)));
      // The rotation keeps the exemplars of different groups from lining up.
      const offset = (position * limit) % Math.max(1, spread.length);
      return [peak.atNs, ...spread.slice(offset), ...spread.slice(0, offset)]
        .slice(0, limit)
        .map((atNs) => ({ group, atNs }));
    });
  return Array.from({ length: limit }, (_, round) => queues.flatMap((queue) => queue[round] ?? []))
    .flat()
    .slice(0, limit);
}

/** Returns the sample of the bucket that holds the value, or of the closest quantile. */
function findClosestSample({ group, atNs }: Target, measured: number): Pick<SeriesExemplar, 'series' | 'value'> | null {
  const candidates = group.flatMap((series) => {
    const value = series.samples.find((sample) => sample.atNs === atNs)?.value;
    if (value === undefined) return [];
    const bound = series.labels.find(({ name }) => name === bucketLabel)?.value;
    const distance = typeof bound === 'number' ? bound - measured : Math.abs(value - measured);
    return distance < 0 ? [] : [{ sample: { series, value }, distance }];
  });
  return candidates.toSorted((a, b) => a.distance - b.distance)[0]?.sample ?? null;
}

const maxTracesPerSearch = 16;
const spansPerYield = 32;

async function findSpan(
  base: BaseMetric,
  labels: Labels,
  time: TimeRangeNs,
  view: SearchOptions,
): Promise<Omit<SeriesExemplar, 'series'> | null> {
  const measure = createSpanMeasurer(base.spans, base.metric);
  const found = new Map<string, Omit<SeriesExemplar, 'series'>>();
  const addSpan: Parameters<typeof searchTraces>[3] = function* (traceId, sets) {
    for (const [index, span] of sets.flatMap(({ spans }) => spans).entries()) {
      if (index % spansPerYield === 0) yield;
      const { startNs, slice } = span;
      if (startNs < time.fromNs || startNs > time.toNs || !isCountedInMetrics(span)) continue;
      const measurement = measure(createContext(slice, span));
      // In a calculation, a metric without labels pairs with every series.
      if (measurement === null || !['', toGroupKey(labels)].includes(toGroupKey(measurement.labels))) continue;
      found.set(traceId, { traceId, startNs, value: measurement.value });
      return;
    }
  };
  const stage = narrowToGroup(base, labels);
  const searchTime = base.spans.kind === 'filter' ? time : withLookback(time);
  // The first trace nearly always has a span of the group, and a search with a higher limit reads several at once.
  for (const limit of [1, maxTracesPerSearch]) {
    let traceCount = 0;
    const results = searchTraces(stage, { time: searchTime, limit }, { ...view, isOnlyPage: true }, addSpan);
    for await (const { traceId } of results) {
      const span = found.get(traceId);
      if (span !== undefined) return span;
      traceCount += 1;
    }
    if (traceCount === 0) break;
  }
  return null;
}

/** Lets the search skip most spans of other groups, and those without the measured attribute. */
function narrowToGroup({ spans, metric: { groupByFields, measuredField } }: BaseMetric, labels: Labels): Stage {
  const tests = groupByFields.flatMap((field): Expression[] => {
    const value = labels.find(({ name }) => name === formatField(field))?.value;
    if (typeof value !== 'string' && typeof value !== 'bigint') return [];
    const type = field.type === 'any' ? (typeof value === 'string' ? 'string' : 'int') : field.type;
    return [{ kind: 'compare', operator: '=', left: field, right: { kind: 'constant', value, type }, type: 'bool' }];
  });
  if (measuredField?.kind === 'attribute') tests.push({ kind: 'exists', operand: measuredField, type: 'bool' });
  if (spans.kind !== 'filter')
    return { kind: 'pipeline', stages: [spans, ...tests.map((expression): Stage => ({ kind: 'filter', expression }))] };
  return {
    kind: 'filter',
    expression: tests.reduce((left, right) => ({ kind: 'and', left, right, type: 'bool' }), spans.expression),
  };
}
