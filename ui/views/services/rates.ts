/** Calls, errors and durations of services or operations, from what the node counted (docs/http.md, statistics). */
import { type CountedDurations, joinedDurations, withinNs } from '../../../src/common/duration-quantile.ts';
import type { Counted } from '../../../src/common/http-answers.ts';
import { pluralize, formatCount } from '../../format.ts';

export interface Series {
  readonly name: string;
  /** Of an operation. */
  readonly kind?: string;
  /** What its calls went to, if the name does not say it. */
  readonly to?: string;
  /** One number for each step of time. */
  readonly calls: readonly number[];
  readonly errors: readonly number[];
  /** For each step: `[k]` calls took more than 2^(k-1) and at most 2^k ns. */
  readonly durations: readonly (readonly number[])[];
  /** The same, more finely, with the longest call; null: there was none. */
  readonly fineDurations: readonly (CountedDurations | null)[];
}

export interface CallRates {
  readonly fromMs: number;
  readonly stepMs: number;
  readonly series: readonly Series[];
  /** Missing: the node is older than version 0.4.0. */
  readonly counted?: Counted;
  /** null, or the time in ms from which on the numbers are complete. */
  readonly summarisedFrom: number | null;
  readonly more?: boolean;
}

export interface Rate extends Series {
  readonly total: number;
  readonly failed: number;
  readonly perSecond: number;
  /** What half of the calls stayed within, and 95 %: see `withinNs`. null: there were none. */
  readonly p50Ns: number | null;
  readonly p95Ns: number | null;
}

/** `GET → bureau.example` */
export const callText = ({ name, kind, to = '' }: Pick<Series, 'name' | 'kind' | 'to'>): string =>
  to === '' ? name : `${name} ${kind === 'consumer' ? '←' : '→'} ${to}`;

export const sumOf = (counts: readonly number[]): number => counts.reduce((sum, count) => sum + count, 0);

/** Several steps as one. */
function joined(durations: readonly (readonly number[])[]): number[] {
  const sums: number[] = [];
  for (const step of durations)
    for (const [bucket, count] of step.entries()) {
      while (sums.length <= bucket) sums.push(0);
      sums[bucket] = (sums[bucket] ?? 0) + count;
    }
  return sums;
}

/** An answer without the steps that are still to come, and without those before the first call of all. */
export interface Rates extends CallRates {
  /** ms from `fromMs` until now, or to the end. */
  readonly lengthMs: number;
  /** When the first calls came; null: none did. */
  readonly firstMs: number | null;
}

/** Fewer steps would make very wide bars. */
const stepsMin = 6;

/** The first step with any call, or null. */
export function firstStep({ series }: CallRates): number | null {
  const begins = series.map(({ calls }) => calls.findIndex((count) => count > 0)).filter((step) => step !== -1);
  return begins.length === 0 ? null : begins.reduce((least, step) => Math.min(least, step));
}

export function untilNow(rates: CallRates, nowMs: number): Rates {
  const { fromMs, stepMs, series } = rates;
  const steps = series[0]?.calls.length ?? 0;
  const wholeMs = Math.max(1_000, Math.min(nowMs - fromMs, steps * stepMs));
  const end = Math.ceil(wholeMs / stepMs);
  const first = firstStep(rates);
  const begin = Math.max(0, Math.min(first ?? end, end - stepsMin));
  const shown = <Value>(values: readonly Value[]): readonly Value[] => values.slice(begin, end);
  return {
    ...rates,
    fromMs: fromMs + begin * stepMs,
    lengthMs: wholeMs - begin * stepMs,
    firstMs: first === null ? null : fromMs + first * stepMs,
    series: series.map((one) => ({
      ...one,
      calls: shown(one.calls),
      errors: shown(one.errors),
      durations: shown(one.durations),
      fineDurations: shown(one.fineDurations),
    })),
  };
}

/** A step that has just begun says nothing yet. */
const leastPart = 1 / 4;

/** What there was in each second of a step. The last step may have only begun, and would look like a fall otherwise. */
export function perSecond(counts: readonly number[], { stepMs, lengthMs }: Rates): number[] {
  const lastMs = lengthMs - (counts.length - 1) * stepMs;
  const ended = lastMs < leastPart * stepMs && counts.length > 1 ? counts.slice(0, -1) : counts;
  return ended.map((count, step) => (1_000 * count) / (step === counts.length - 1 ? lastMs : stepMs));
}

/** `ms`: the time in which its calls came. */
export function rateOf(series: Series, ms: number): Rate {
  const all = joinedDurations(series.fineDurations);
  const total = sumOf(series.calls);
  return {
    ...series,
    total,
    failed: sumOf(series.errors),
    perSecond: (1_000 * total) / ms,
    p50Ns: withinNs(all, 0.5),
    p95Ns: withinNs(all, 0.95),
  };
}

/** Several series as one. */
export function together(name: string, series: readonly Series[]): Series {
  const [first] = series;
  const steps = first?.calls.map((_, step) => step) ?? [];
  return {
    name,
    calls: steps.map((step) => sumOf(series.map(({ calls }) => calls[step] ?? 0))),
    errors: steps.map((step) => sumOf(series.map(({ errors }) => errors[step] ?? 0))),
    durations: steps.map((step) => joined(series.map(({ durations }) => durations[step] ?? []))),
    fineDurations: steps.map((step) => joinedDurations(series.map(({ fineDurations }) => fineDurations[step] ?? null))),
  };
}

export const orders = {
  name: (a: Rate, b: Rate) => a.name.localeCompare(b.name),
  calls: (a: Rate, b: Rate) => b.total - a.total,
  errors: (a: Rate, b: Rate) => share(b) - share(a) || b.total - a.total,
  median: (a: Rate, b: Rate) => (b.p50Ns ?? -1) - (a.p50Ns ?? -1),
  p95: (a: Rate, b: Rate) => (b.p95Ns ?? -1) - (a.p95Ns ?? -1),
} as const;
export type Order = keyof typeof orders;

const share = ({ total, failed }: Rate): number => (total === 0 ? 0 : failed / total);

/** `8.3 %`. What is there is never 0 %, and what is not all is never 100 %. */
export function shareText(part: number, total: number): string {
  const percent = (100 * part) / total;
  if (percent > 0 && percent < 0.1) return '<0.1 %';
  if (part < total && percent > 99.9) return '>99.9 %';
  return `${Number(percent.toFixed(percent < 10 ? 1 : 0))} %`;
}

/** Fewer calls are counted: as a share or as a rate, one call would look like much, or like nothing. */
export const fewCalls = 20;

/** `8.3 %`, or of few calls `1 of 3 calls` */
export const failedText = (failed: number, total: number): string =>
  total < fewCalls ? `${failed} of ${pluralize(total, 'call')}` : shareText(failed, total);

/** `0.02`, `1.40`, `36.2`, `812` */
export function perSecondText(rate: number): string {
  if (rate > 0 && rate < 0.01) return '<0.01';
  const digits = rate === 0 || rate >= 99.95 ? 0 : rate < 9.995 ? 2 : 1;
  return digits === 0 ? formatCount(rate) : rate.toFixed(digits);
}
