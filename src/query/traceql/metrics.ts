/**
 * Metrics of TraceQL. If services, names, kinds and statuses decide, and the spans are many, the counts come from the
 * summaries of the index. Otherwise the spans are counted one by one.
 */
import { nsPerMinute, nsPerMs } from '../../common/units.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import type { RollupLabels, Rollup } from '../../store/blocks/rollups.ts';
import type { Aggregator } from '../aggregate/aggregate.ts';
import { sumCounts } from '../counts.ts';
import { compilePruner, type Pruner } from '../filter/pruning.ts';
import { spanKinds, statuses } from '../language/keywords.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { sampleSpans } from '../scan/sample.ts';
import { scanSpans } from '../scan/span-scan.ts';
import type { TimeSteps } from '../scan/time-steps.ts';
import type { SearchOptions } from '../search/search.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { type Subject, valueOf, viewsFor } from './evaluate.ts';
import { type Progress, searchTraces } from './find-traces.ts';
import type { Note } from './run.ts';
import { type Grid, lastOf, MetricSeries } from './series.ts';
import { readStored } from './stored-span.ts';
import { type Field, isOfTrace, type Metric, type Stage, type TraceqlQuery } from './syntax.ts';
import { exactCondition } from './translate.ts';

export interface Measured extends Progress {
  readonly series: MetricSeries;
}

/** A metric that is counted, and not calculated from others. */
export interface CountedMetric {
  readonly spans: Stage;
  readonly metric: Metric;
}

/** Those of a query, from left to right. */
export function metricsIn({ spans, metric }: Pick<TraceqlQuery, 'spans' | 'metric'>): CountedMetric[] {
  if (metric === null || metric.word === 'compare') return [];
  if (metric.word !== 'calculation') return [{ spans, metric }];
  return [metric.left, metric.right].flatMap((side) => (typeof side === 'object' ? metricsIn(side) : []));
}

const spansPerStep = 32;

/** The same steps for spans that are counted by the minute. Those of `grid` are whole minutes. */
export function minuteSteps(grid: Grid): TimeSteps {
  const { stepNs, afterNs } = grid;
  const endNs = lastOf(grid);
  const [fromMs, stepMs] = [Number(afterNs / nsPerMs), Number(stepNs / nsPerMs)];
  return { fromMs, stepMs, count: Number((endNs - afterNs) / stepNs), time: { fromNs: afterNs, toNs: endNs - 1n } };
}

/** The time in which spans start that count. */
export const timeOf = (grid: Grid): TimeRangeNs => ({ fromNs: grid.afterNs + 1n, toNs: lastOf(grid) });

/** Counts the spans one by one, newest first. */
export async function measureSpans(stage: Stage, metric: Metric, grid: Grid, view: ReadView): Promise<Measured> {
  const aggregator = new MetricAggregator(stage, metric, grid);
  const time = timeOf(grid);
  const condition = spanCondition(stage, metric);
  const { searchedToNs } =
    condition === null
      ? await ofTraces(stage, time, view, aggregator.addSubject)
      : await scanSpans({ condition, time }, view, (scope, bytes, fields) => aggregator.addSpan(scope, bytes, fields));
  return { series: aggregator.result(), searchedToNs };
}

/** Of each block that is looked into. */
const sampledOfBlockMax = 256;

/** Counts spans that are spread over the time, as many as the time allows. null: there was none to count any. */
export async function sampleMetric(
  condition: SpanCondition,
  metric: Metric,
  grid: Grid,
  options: ReadView,
): Promise<{ readonly sampled: { readonly series: MetricSeries; readonly isSample: boolean } | null }> {
  const series = new MetricSeries(metric, grid);
  const add = adderFor(metric, series);
  const wanted = { condition, time: timeOf(grid), maxSpans: Infinity, maxSpansPerBlock: sampledOfBlockMax };
  let isSample = false;
  const share = await sampleSpans(wanted, options, (found, standsFor) => {
    isSample ||= standsFor > 1;
    add({ span: readStored(found), place: null, event: null, link: null }, standsFor);
  });
  if (share === 0) return { sampled: null };
  series.estimateFrom(share);
  return { sampled: { series, isSample: isSample || share < 1 } };
}

/** The condition for a span to count; null: the rest of its trace decides, too. */
export function spanCondition(stage: Stage, { of, by }: Metric): SpanCondition | null {
  const isOnSpans = ![of, ...by].some((field) => field !== null && isOfTrace(field));
  return stage.kind === 'filter' && isOnSpans ? exactCondition(stage.of) : null;
}

const isDuration = ({ kind, name }: Field): boolean => kind === 'intrinsic' && name === 'duration';

async function ofTraces(
  stage: Stage,
  time: TimeRangeNs,
  options: SearchOptions,
  add: (subject: Subject) => void,
): Promise<Progress> {
  const found = searchTraces(stage, { time, limit: Infinity }, options, function* (_, sets) {
    for (const { spans } of sets)
      for (const [at, place] of spans.entries()) {
        if (at % spansPerStep === 0) yield;
        add({ span: readStored(place.found), place, event: null, link: null });
      }
  });
  for (;;) {
    const step = await found.next();
    if (step.done === true) return step.value;
  }
}

function adderFor(
  { of, by, isExtrapolated }: Metric,
  series: MetricSeries,
): (subject: Subject, spans?: number) => void {
  const fields = by.map((field) => ({ field, name: labelOf(field), views: viewsFor([field]) }));
  const measured = of === null ? null : viewsFor([of]);
  return (subject, spans = 1) => {
    let value = 0;
    if (of !== null && measured !== null) {
      const [view = subject] = measured(subject);
      const found = valueOf(of, view);
      // A span without a number does not count.
      if (typeof found !== 'bigint' && typeof found !== 'number') return;
      value = Number(found);
    }
    const labels = fields.map(({ field, name, views }): Note => {
      const found = views(subject)
        .map((view) => valueOf(field, view))
        .find((one) => one !== undefined);
      return { name, value: found, type: field.type };
    });
    const standsFor = isExtrapolated ? spans * adjustedCount(subject.span.traceState) : spans;
    series.add(subject.span.startTimeUnixNano, value, labels, standsFor);
  };
}

const labelOf = (field: Field): string => (field.kind === 'attribute' ? `${field.level}.${field.name}` : field.name);

/** Accumulates a metric from spans or, if `usesRollups`, from rollups. Those require a grid of whole minutes. */
export class MetricAggregator implements Aggregator<MetricSeries> {
  readonly #metric: Metric;
  readonly #series: MetricSeries;
  /** The metric needs only start times and durations, which saves decoding each span. */
  readonly #isPlain: boolean;
  /** Null if rollups lack what the metric needs. */
  readonly #pruner: Pruner | null;
  readonly #labels: readonly { readonly field: Field; readonly read: ReturnType<typeof labelValue> }[];
  readonly addSubject: (subject: Subject) => void;
  spans = 0;

  constructor(stage: Stage, metric: Metric, grid: Grid) {
    const { word, of, by, isExtrapolated } = metric;
    this.#metric = metric;
    this.#series = new MetricSeries(metric, grid);
    this.addSubject = adderFor(metric, this.#series);
    this.#isPlain = !isExtrapolated && by.length === 0 && (of === null || isDuration(of));
    this.#labels = by.map((field) => ({ field, read: labelValue(field) }));
    const isCount =
      word === 'rate' ||
      word === 'count_over_time' ||
      (['histogram_over_time', 'quantile_over_time'].includes(word) && of !== null && isDuration(of));
    const isInRollups = isCount && !isExtrapolated && this.#labels.every(({ read }) => read !== null);
    const condition = isInRollups && stage.kind === 'filter' ? exactCondition(stage.of) : null;
    this.#pruner = condition && compilePruner(condition);
  }

  get usesRollups(): boolean {
    return this.#pruner !== null;
  }

  addRollup(labels: RollupLabels | null, row: Rollup): boolean {
    const { by } = this.#metric;
    // The overflow series can have any operation name.
    const isNameless = labels?.isOverflow === true;
    const matches = this.#pruner?.evaluate(isNameless ? { ...labels, isTruncated: true } : labels) ?? null;
    if (matches === false) return true;
    if (matches === null || (labels === null && by.length > 0)) return false;
    if (isNameless && by.some(({ name }) => name === 'name')) return false;
    const notes = this.#labels.map(({ field, read }): Note => ({
      name: labelOf(field),
      value: labels === null ? undefined : read?.(labels),
      type: field.type,
    }));
    this.spans += sumCounts(row.counts);
    // A step includes its end, so a minute is placed at its last instant.
    this.#series.addRow(BigInt(row.minute + 1) * nsPerMinute, row, notes);
    return true;
  }

  addUnlabeled(row: Rollup): boolean {
    return this.addRollup(null, row);
  }

  addSpan(scope: Scope, bytes: Buffer, fields: SpanFields): void {
    const { start, end } = fields;
    this.spans += 1;
    if (this.#isPlain) this.#series.add(fields.startNs, fields.durationNs, []);
    else this.addSubject({ span: readStored({ scope, bytes, start, end }), place: null, event: null, link: null });
  }

  result(): MetricSeries {
    return this.#series;
  }
}

function labelValue(field: Field): ((labels: RollupLabels) => string) | null {
  if (field.kind === 'attribute')
    return field.level === 'resource' && field.name === 'service.name' ? ({ service }) => service : null;
  switch (field.name) {
    case 'name':
      return ({ operation }) => operation;
    case 'kind':
      return ({ kind }) => spanKinds[kind] ?? 'unspecified';
    case 'status':
      return ({ status }) => statuses[status] ?? 'unset';
    default:
      return null;
  }
}

/** How many bytes of blocks may hold spans that start in this time. */
export function bytesIn(time: TimeRangeNs, view: ReadView): number {
  return sumCounts(view.windows(time).map(({ bytes }) => bytes));
}

/**
 * How many spans a stored span stands for, if a sampler of OpenTelemetry dropped the others. The sampler notes its threshold in
 * the trace state: `ot=th:c` are the first digits of a number of 14, and 3 of 4 spans are dropped.
 */
const digits = 14;
const whole = 16 ** digits;

function adjustedCount(traceState: string): number {
  const [, threshold] = /(?:^|,)\s*ot=(?:[^,]*;)?th:([\da-f]{1,14})(?:[;,\s]|$)/.exec(traceState) ?? [];
  if (threshold === undefined) return 1;
  return whole / (whole - Number.parseInt(threshold.padEnd(digits, '0'), 16));
}
