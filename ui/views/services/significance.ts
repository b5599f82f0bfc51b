/** Statistical tests that keep a view from reporting a difference that could be due to chance. */
import { countShorterThan, type DurationHistogram } from '../../../src/common/duration-histogram.ts';

/** The z-score of a two-sided 95% confidence interval. */
const rankingZScore = 1.96;
/** Stricter, because a finding is the most extreme of many comparisons. */
const findingZScore = 3;

/** Returns the lower bound of the Wilson score interval. */
function getWilsonLowerBound(count: number, total: number, zScore: number): number {
  if (total === 0) return 0;
  const proportion = count / total;
  const margin = zScore * Math.sqrt((proportion * (1 - proportion)) / total + zScore ** 2 / (4 * total ** 2));
  return Math.max(0, (proportion + zScore ** 2 / (2 * total) - margin) / (1 + zScore ** 2 / total));
}

/** Discounts small samples, so that 1 failure in 2 calls ranks below 400 in 1,000. */
export const getErrorRateLowerBound = (errorCount: number, callCount: number): number =>
  getWilsonLowerBound(errorCount, callCount, rankingZScore);

export type Proportion = readonly [count: number, total: number];

/** Whether the confidence interval of the first proportion lies entirely above that of the baseline. */
export const isSignificantlyHigher = ([count, total]: Proportion, [baseCount, baseTotal]: Proportion): boolean =>
  getWilsonLowerBound(count, total, findingZScore) >
  1 - getWilsonLowerBound(baseTotal - baseCount, baseTotal, findingZScore);

/**
 * Whether significantly more of the durations reach `thresholdNs` than in the baseline. Comparing percentiles is not
 * enough: if latency is bimodal, a few calls can move a percentile from one mode to the other.
 */
export function isSignificantlySlower(
  durations: DurationHistogram,
  baseline: DurationHistogram,
  thresholdNs: number,
): boolean {
  const getSlowProportion = (histogram: DurationHistogram): Proportion => {
    const total = Array.from(histogram.counts).reduce((sum, count) => sum + count, 0);
    return [total - countShorterThan(histogram, thresholdNs), total];
  };
  return isSignificantlyHigher(getSlowProportion(durations), getSlowProportion(baseline));
}
