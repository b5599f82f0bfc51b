/**
 * Metrics of TraceQL. If services, names, kinds and statuses decide, and the spans are many, the counts come from the
 * summaries of the index. Otherwise the spans are counted one by one.
 */
import type { RowLabels, SpanRow } from '../../store/blocks/span-rows.ts';
import { highestStart } from '../scan/candidate-blocks.ts';
import type { SpanCondition } from '../language/query.ts';
import { spanKinds, statuses } from '../language/query-words.ts';
import { sampleSpans, scanSpans } from '../scan/scan-spans.ts';
import type { SearchOptions } from '../search/search.ts';
import { compilePruner } from '../filter/pruning.ts';
import type { TimeSteps } from '../scan/time-steps.ts';
import type { TimeSpan } from '../filter/trace-check.ts';
import { adjustedCount } from './adjusted-count.ts';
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
const nsPerMs = 1_000_000n;

/** The same steps for spans that are counted by the minute. Those of `grid` are whole minutes. */
export function minuteSteps(grid: Grid): TimeSteps {
  const { stepNs, afterNs } = grid;
  const endNs = lastOf(grid);
  const [fromMs, stepMs] = [Number(afterNs / nsPerMs), Number(stepNs / nsPerMs)];
  return { fromMs, stepMs, count: Number((endNs - afterNs) / stepNs), time: { fromNs: afterNs, toNs: endNs - 1n } };
}

/** The time in which spans start that count. */
export const timeOf = (grid: Grid): TimeSpan => ({ fromNs: grid.afterNs + 1n, toNs: lastOf(grid) });

/** Counts the spans one by one, the newest first. */
export async function measureSpans(
  stage: Stage,
  metric: Metric,
  grid: Grid,
  options: SearchOptions,
): Promise<Measured> {
  const series = new MetricSeries(metric, grid);
  const time = timeOf(grid);
  const add = adderFor(metric, series);
  const isPlain = !metric.isExtrapolated && metric.by.length === 0 && (metric.of === null || isDuration(metric.of));
  const condition = spanCondition(stage, metric);
  const { searchedToNs } =
    condition === null
      ? await ofTraces(stage, time, options, add)
      : await scanSpans({ condition, time }, options, (scope, bytes, fields) => {
          const { start, end } = fields;
          // To read whole spans takes long.
          if (isPlain) series.add(fields.startNs, fields.durationNs, []);
          else add({ span: readStored({ scope, bytes, start, end }), place: null, event: null, link: null });
        });
  return { series, searchedToNs };
}

/** Of each block that is looked into. */
const sampledOfBlockMax = 256;

/** Counts spans that are spread over the time, as many as the time allows. null: there was none to count any. */
export async function sampleMetric(
  condition: SpanCondition,
  metric: Metric,
  grid: Grid,
  options: SearchOptions,
): Promise<{ readonly sampled: { readonly series: MetricSeries; readonly isSample: boolean } | null }> {
  const series = new MetricSeries(metric, grid);
  const add = adderFor(metric, series);
  const wanted = { condition, time: timeOf(grid), most: Infinity, ofBlockMax: sampledOfBlockMax };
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
  time: TimeSpan,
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

/** Sums up what the index counted by the minute. */
export interface MinuteSum {
  /** False: the labels do not decide, so the answer would be wrong. */
  readonly add: (labels: RowLabels | null, row: SpanRow) => boolean;
  readonly series: MetricSeries;
}

const minuteNs = 60_000_000_000n;

/** null: the index does not have what the metric asks for. The steps of `grid` are whole minutes. */
export function minuteSum(stage: Stage, metric: Metric, grid: Grid): MinuteSum | null {
  const { word, of, by } = metric;
  const isCounted =
    word === 'rate' ||
    word === 'count_over_time' ||
    (['histogram_over_time', 'quantile_over_time'].includes(word) && of !== null && isDuration(of));
  const condition = stage.kind === 'filter' ? exactCondition(stage.of) : null;
  const fields = by.map((field) => ({ field, valueIn: labelValue(field) }));
  if (!isCounted || metric.isExtrapolated || condition === null || fields.some(({ valueIn }) => valueIn === null))
    return null;
  const { decide } = compilePruner(condition);
  const series = new MetricSeries(metric, grid);
  const needsNames = by.some(({ name }) => name === 'name');
  return {
    add: (labels, row) => {
      // Each name of an operation can be among the others.
      const isNameless = labels?.isOthers === true;
      const isMet = decide(isNameless ? { ...labels, isCut: true } : labels);
      if (isMet === false) return true;
      if (isMet === null || (labels === null && by.length > 0) || (isNameless && needsNames)) return false;
      const notes = fields.map(({ field, valueIn }): Note => {
        return { name: labelOf(field), value: labels === null ? undefined : valueIn?.(labels), type: field.type };
      });
      // The last moment of the minute, so that a step ends with its last minute.
      const atNs = BigInt(row.minute + 1) * minuteNs;
      series.addRow(atNs, row, notes);
      return true;
    },
    series,
  };
}

function labelValue(field: Field): ((labels: RowLabels) => string) | null {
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
export function bytesIn(time: TimeSpan, { logs }: Pick<SearchOptions, 'logs'>): number {
  let bytes = 0;
  for (const { windows } of logs)
    for (const { times, weight } of windows) if (highestStart(times, time) !== null) bytes += weight.bytes;
  return bytes;
}
