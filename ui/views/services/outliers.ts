/** Finds the services that fail most and that slowed down most, discounting small samples. */
import { mergeDurations, computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import { type SeriesSummary, sumValues } from './rates.ts';
import { getErrorRateLowerBound, isSignificantlySlower } from './significance.ts';

/** If any item has at least this many failures, items with fewer are ignored. */
const minFailures = 5;

/** Returns null if nothing failed. */
export function findMostFailing<Item extends Pick<SeriesSummary, 'failed' | 'total'>>(
  items: readonly Item[],
): Item | null {
  const significantItems = items.filter(({ failed }) => failed >= minFailures);
  const failingItems = significantItems.length > 0 ? significantItems : items.filter(({ failed }) => failed > 0);
  const getLowerBound = ({ failed, total }: Item): number => getErrorRateLowerBound(failed, total);
  return failingItems.toSorted((a, b) => getLowerBound(b) - getLowerBound(a))[0] ?? null;
}

/**
 * Whether every other item has a lower error rate. This need not hold for the result of `findMostFailing`, which
 * discounts small samples.
 */
export function hasHighestErrorRate<Item extends Pick<SeriesSummary, 'failed' | 'total'>>(
  item: Item,
  items: readonly Item[],
): boolean {
  const others = items.filter((other) => other !== item && other.total > 0);
  return others.length > 0 && others.every(({ failed, total }) => failed / total < item.failed / item.total);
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
 * Compares the last quarter of the period with the rest. Returns the largest slowdown, or null if no latency grew
 * significantly and by at least `minSlowdownFactor`.
 */
export function findLargestSlowdown(summaries: readonly SeriesSummary[]): Slowdown | null {
  const slowdowns = summaries.flatMap(({ name, calls, fineDurations }) => {
    const recentStepCount = Math.round(calls.length * recentFraction);
    if (recentStepCount === 0) return [];
    const earlierDurations = mergeDurations(fineDurations.slice(0, -recentStepCount));
    const recentDurations = mergeDurations(fineDurations.slice(-recentStepCount));
    const sampleSize = Math.min(sumValues(calls.slice(0, -recentStepCount)), sumValues(calls.slice(-recentStepCount)));
    return [0.5, 0.95].flatMap((quantile) => {
      const beforeNs = computeQuantileNs(earlierDurations, quantile);
      const recentNs = computeQuantileNs(recentDurations, quantile);
      const isReliable = sampleSize * (1 - quantile) >= minTailCalls;
      if (beforeNs === null || recentNs === null || !isReliable || recentNs < minSlowdownFactor * beforeNs) return [];
      return isSignificantlySlower(recentDurations, earlierDurations, Math.sqrt(beforeNs * recentNs))
        ? [{ name, quantile, beforeNs, recentNs, recentStepCount }]
        : [];
    });
  });
  return slowdowns.toSorted((a, b) => b.recentNs / b.beforeNs - a.recentNs / a.beforeNs)[0] ?? null;
}
