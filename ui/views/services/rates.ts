/** Call counts, errors and durations of services and operations, from the node's statistics API (docs/http.md). */
import { mergeDurations, computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { pluralize, formatCount, formatDuration } from '../../format.ts';
import type { ViewPeriod } from '../../shared/period.ts';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';

export type RateSeries = Omit<ApiResponse<'listServices'>['series'][number], 'longestNs' | 'p50Ns' | 'p95Ns'>;

export interface CallRates extends Omit<ApiResponse<'listServices'>, 'series'> {
  readonly series: readonly RateSeries[];
  /** From the response headers: whether part of the period is no longer stored. */
  readonly hasExpired?: boolean;
  /** The log lacks the spans before this time. */
  readonly expiredToMs?: number;
  /** Set on an intermediate result of a long query. */
  readonly isPart?: true;
}

export type Coverage = Partial<Pick<CallRates, 'summarisedFrom' | 'more' | 'hasExpired' | 'isPart'>>;

/** Whether a response covers every span in its period. Only then can a view state that something did not happen. */
export const isComplete = (coverage: Coverage): boolean =>
  coverage.summarisedFrom == null && coverage.more !== true && coverage.hasExpired !== true && coverage.isPart !== true;

export interface SeriesSummary extends RateSeries {
  /** Number of calls, and number of failed calls. */
  readonly total: number;
  readonly failed: number;
  readonly perSecond: number;
  /** Latency percentiles, or null if there were no calls. */
  readonly p50Ns: number | null;
  readonly p95Ns: number | null;
}

/** Returns `GET → bureau.example`. */
export const formatOperationLabel = ({ name, kind, to = '' }: Pick<RateSeries, 'name' | 'kind' | 'to'>): string =>
  to === '' ? name : `${name} ${kind === 'consumer' ? '←' : '→'} ${to}`;

export const sumValues = (counts: readonly number[]): number => counts.reduce((sum, count) => sum + count, 0);

function mergeHistograms(durations: readonly (readonly number[])[]): number[] {
  const sums: number[] = [];
  for (const histogram of durations)
    for (const [bucket, count] of histogram.entries()) {
      while (sums.length <= bucket) sums.push(0);
      sums[bucket] = (sums[bucket] ?? 0) + count;
    }
  return sums;
}

/** Call rates without future steps, and without the empty steps before the first call. */
export interface TrimmedRates extends CallRates {
  /** Time from `fromMs` to now, or to the end of the period if that is earlier. */
  readonly durationMs: number;
  /**
   * The time from which rates are averaged: the start of the first step in which any service has calls, or of an
   * absolute period if that is later. Null if there are no calls.
   */
  readonly firstMs: number | null;
}

/** Fewer steps would make the bars too wide. */
const minSteps = 6;

/** Returns the first step with any calls, or null. */
export function findFirstActiveStep({ series }: CallRates): number | null {
  const firstSteps = series.map(({ calls }) => calls.findIndex((count) => count > 0)).filter((step) => step !== -1);
  return firstSteps.length === 0 ? null : firstSteps.reduce((min, step) => Math.min(min, step));
}

export function trimRates(rates: CallRates, nowMs: number, period?: ViewPeriod): TrimmedRates {
  // An absolute period can start and end within a step.
  const startMs = period?.endMs == null ? 0 : period.endMs - period.durationMs;
  const endMs = Math.min(nowMs, period?.endMs ?? nowMs);
  const { fromMs, stepMs, series } = rates;
  const stepCount = series[0]?.calls.length ?? 0;
  const elapsedMs = Math.max(1_000, Math.min(endMs - fromMs, stepCount * stepMs));
  const endStep = Math.ceil(elapsedMs / stepMs);
  const firstActiveStep = findFirstActiveStep(rates);
  // Steps that have not been counted stay in the chart, which hatches them.
  const startStep =
    rates.summarisedFrom != null || (rates.expiredToMs ?? 0) > fromMs
      ? 0
      : Math.max(0, Math.min(firstActiveStep ?? endStep, endStep - minSteps));
  const trim = <Value>(values: readonly Value[]): readonly Value[] => values.slice(startStep, endStep);
  return {
    ...rates,
    fromMs: fromMs + startStep * stepMs,
    durationMs: elapsedMs - startStep * stepMs,
    firstMs: firstActiveStep === null ? null : Math.max(startMs, fromMs + firstActiveStep * stepMs),
    series: series.map((entry) => ({
      ...entry,
      calls: trim(entry.calls),
      errors: trim(entry.errors),
      durations: trim(entry.durations),
      fineDurations: trim(entry.fineDurations),
    })),
  };
}

/** The minimum divisor of a rate. A shorter time would turn the first few calls into a huge rate. */
const minCoveredMs = 10_000;

/**
 * Returns the time over which the calls arrived. It can exceed a relative period, whose start the node rounds down to
 * a whole step.
 */
export const getCoveredMs = ({ fromMs, durationMs, firstMs }: TrimmedRates): number =>
  Math.max(minCoveredMs, fromMs + durationMs - (firstMs ?? fromMs));

/** The current step is omitted until this fraction of it has elapsed. */
const minLastStepFraction = 1 / 4;

/**
 * Converts counts to rates. The last step is divided by its elapsed time, so that an unfinished step does not appear as
 * a drop in traffic.
 */
export function toRatesPerSecond(counts: readonly number[], { stepMs, durationMs }: TrimmedRates): number[] {
  const lastStepMs = durationMs - (counts.length - 1) * stepMs;
  const usableCounts = lastStepMs < minLastStepFraction * stepMs && counts.length > 1 ? counts.slice(0, -1) : counts;
  return usableCounts.map((count, step) => (1_000 * count) / (step === counts.length - 1 ? lastStepMs : stepMs));
}

/** `periodMs` is the time over which the calls arrived. */
export function summarizeSeries(series: RateSeries, periodMs: number): SeriesSummary {
  const mergedDurations = mergeDurations(series.fineDurations);
  const total = sumValues(series.calls);
  return {
    ...series,
    total,
    failed: sumValues(series.errors),
    perSecond: (1_000 * total) / periodMs,
    p50Ns: computeQuantileNs(mergedDurations, 0.5),
    p95Ns: computeQuantileNs(mergedDurations, 0.95),
  };
}

export function mergeSeries(name: string, series: readonly RateSeries[]): RateSeries {
  const [firstSeries] = series;
  const steps = firstSeries?.calls.map((_, step) => step) ?? [];
  return {
    name,
    calls: steps.map((step) => sumValues(series.map(({ calls }) => calls[step] ?? 0))),
    errors: steps.map((step) => sumValues(series.map(({ errors }) => errors[step] ?? 0))),
    durations: steps.map((step) => mergeHistograms(series.map(({ durations }) => durations[step] ?? []))),
    fineDurations: steps.map((step) => mergeDurations(series.map(({ fineDurations }) => fineDurations[step] ?? null))),
  };
}

export const seriesComparators = {
  name: (a: SeriesSummary, b: SeriesSummary) => a.name.localeCompare(b.name),
  calls: (a: SeriesSummary, b: SeriesSummary) => b.total - a.total,
  errors: (a: SeriesSummary, b: SeriesSummary) => getErrorRate(b) - getErrorRate(a) || b.total - a.total,
  median: (a: SeriesSummary, b: SeriesSummary) => (b.p50Ns ?? -1) - (a.p50Ns ?? -1),
  p95: (a: SeriesSummary, b: SeriesSummary) => (b.p95Ns ?? -1) - (a.p95Ns ?? -1),
} as const;
export type SeriesOrder = keyof typeof seriesComparators;

const getErrorRate = ({ total, failed }: SeriesSummary): number => (total === 0 ? 0 : failed / total);

/** Returns `8.3%`. Never rounds a nonzero fraction down to 0%, or a fraction below 1 up to 100%. */
export function formatPercent(part: number, total: number): string {
  const percent = (100 * part) / total;
  if (percent > 0 && percent < 0.1) return '<0.1%';
  if (part < total && percent > 99.9) return '>99.9%';
  return `${Number(percent.toFixed(percent < 10 || percent > 99 ? 1 : 0))}%`;
}

/** Below this number of calls, counts are shown instead of rates and percentages, which would be misleading. */
export const minCallsForRate = 20;

/** Returns `8.3% of calls`, or `1 of 3 calls` if there are few calls. */
export const formatFailures = (errorCount: number, callCount: number, noun = 'call'): string =>
  callCount < minCallsForRate
    ? `${errorCount} of ${pluralize(callCount, noun)}`
    : `${formatPercent(errorCount, callCount)} of ${noun}s`;

/** Whether a count is shown in place of a rate, because there are few calls or the rate would round to zero. */
export const isLowRate = (callCount: number, perSecond: number): boolean =>
  callCount < minCallsForRate || perSecond < 0.01;

/** Returns `36.2 calls/s`, or `3 calls` if the rate is low. */
export const formatTraffic = (callCount: number, perSecond: number, noun = 'call'): string =>
  isLowRate(callCount, perSecond) ? pluralize(callCount, noun) : `${formatRate(perSecond)} ${noun}s/s`;

/** Formats a cell under the heading "Calls": `36.2/s`, or `3` if the rate is low. */
export const formatCalls = (callCount: number, perSecond: number): string =>
  isLowRate(callCount, perSecond) ? formatCount(callCount) : `${formatRate(perSecond)}/s`;

/** Returns `~5.24 ms`. A percentile of a histogram is an estimate: the upper bound of a bucket. */
export const formatQuantile = (ns: number): string => `~${formatDuration(ns)}`;

/** Returns `0.02`, `1.40`, `36.2` or `812`. */
export function formatRate(rate: number): string {
  if (rate > 0 && rate < 0.01) return '<0.01';
  const digits = rate === 0 || rate >= 99.95 ? 0 : rate < 9.995 ? 2 : 1;
  return digits === 0 ? formatCount(rate) : rate.toFixed(digits);
}
