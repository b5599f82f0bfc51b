/** Percentiles of samples, and the median and range across rounds. Statistics of empty input are NaN, never 0. */

/** Values are in the unit of the samples. */
export interface LatencyStats {
  readonly count: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

/** Summary of a value that is measured once per round: `min <= median <= max`. */
export interface RoundStats {
  readonly median: number;
  readonly min: number;
  readonly max: number;
  readonly rounds: number;
}

export const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);
export const sumBy = <T>(items: readonly T[], pick: (item: T) => number): number => sum(items.map(pick));

export const geometricMean = (values: readonly number[]): number => Math.exp(sumBy(values, Math.log) / values.length);

/** Unlike the nearest-rank p50, the median of an even number of rounds is the mean of the middle two. */
export const median = (rounds: readonly number[]): number => summarizeRounds(rounds).median;

/** Returns the nearest-rank percentile. `quantile` is between 0 and 1. */
export function percentile(samples: readonly number[], quantile: number): number {
  return getNearestRank(Float64Array.from(samples).toSorted(), quantile);
}

export function summarizeLatency(samples: readonly number[]): LatencyStats {
  const sorted = Float64Array.from(samples).toSorted();
  const getQuantile = (quantile: number): number => getNearestRank(sorted, quantile);
  return { count: sorted.length, p50: getQuantile(0.5), p99: getQuantile(0.99), max: getQuantile(1) };
}

/** Rounds without a measurement (NaN) are ignored. */
export function summarizeRounds(rounds: readonly number[]): RoundStats {
  const sorted = Float64Array.from(rounds.filter(Number.isFinite)).toSorted();
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? Number.NaN;
  return {
    median: sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? Number.NaN) + upper) / 2,
    min: sorted[0] ?? Number.NaN,
    max: sorted.at(-1) ?? Number.NaN,
    rounds: sorted.length,
  };
}

/**
 * Summarizes the ratios of the two lists, round by round. Pairing by round makes background noise affect both sides of
 * each ratio.
 */
export function summarizeRatios(numerators: readonly number[], denominators: readonly number[]): RoundStats {
  return summarizeRounds(numerators.map((value, round) => value / (denominators[round] ?? Number.NaN)));
}

function getNearestRank(sorted: Float64Array, quantile: number): number {
  return sorted[Math.max(0, Math.ceil(sorted.length * quantile) - 1)] ?? Number.NaN;
}
