/** Finds the services that fail most and that slowed down most, discounting small samples. */
import { mergeDurations, computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { type SeriesSummary, sumValues } from './rates.ts';

/** The z-score of a two-sided 95% confidence interval. */
const z = 1.96;

/** Returns the lower bound of the Wilson score interval, so that 1 failure in 2 calls ranks below 400 in 1,000. */
export function getErrorRateLowerBound(failed: number, total: number): number {
  if (total === 0) return 0;
  const errorRate = failed / total;
  const margin = z * Math.sqrt((errorRate * (1 - errorRate)) / total + z ** 2 / (4 * total ** 2));
  return Math.max(0, (errorRate + z ** 2 / (2 * total) - margin) / (1 + z ** 2 / total));
}

/** Items with fewer failures are considered only if no item has this many. */
const minFailures = 5;

/** Returns null if nothing failed. */
export function findMostFailing<Item extends Pick<SeriesSummary, 'failed' | 'total'>>(
  items: readonly Item[],
): Item | null {
  const significant = items.filter(({ failed }) => failed >= minFailures);
  const failing = significant.length > 0 ? significant : items.filter(({ failed }) => failed > 0);
  const getLowerBound = ({ failed, total }: Item): number => getErrorRateLowerBound(failed, total);
  return failing.toSorted((a, b) => getLowerBound(b) - getLowerBound(a))[0] ?? null;
}

export interface Slowdown {
  readonly name: string;
  /** The latency quantile that rose from `beforeNs` to `recentNs`. */
  readonly quantile: number;
  readonly beforeNs: number;
  readonly recentNs: number;
  /** Number of trailing steps that count as recent. */
  readonly recentStepCount: number;
}

const recentFraction = 1 / 4;
const minSlowdownFactor = 1.5;
/** A quantile is reliable if at least this many calls lie above it. */
const minTailCalls = 10;

/**
 * Compares the last quarter of the period with the rest. Returns the largest slowdown, or null if no latency grew by
 * `minSlowdownFactor`.
 */
export function findLargestSlowdown(rates: readonly SeriesSummary[]): Slowdown | null {
  const slowdowns = rates.flatMap(({ name, calls, fineDurations }) => {
    const steps = Math.round(calls.length * recentFraction);
    if (steps === 0) return [];
    const earlierDurations = mergeDurations(fineDurations.slice(0, -steps));
    const recentDurations = mergeDurations(fineDurations.slice(-steps));
    const sampleSize = Math.min(sumValues(calls.slice(0, -steps)), sumValues(calls.slice(-steps)));
    return [0.5, 0.95].flatMap((quantile) => {
      const beforeNs = computeQuantileNs(earlierDurations, quantile);
      const recentNs = computeQuantileNs(recentDurations, quantile);
      const isReliable = sampleSize * (1 - quantile) >= minTailCalls;
      return beforeNs === null || recentNs === null || !isReliable || recentNs < minSlowdownFactor * beforeNs
        ? []
        : [{ name, quantile, beforeNs, recentNs, recentStepCount: steps }];
    });
  });
  return slowdowns.toSorted((a, b) => b.recentNs / b.beforeNs - a.recentNs / a.beforeNs)[0] ?? null;
}
