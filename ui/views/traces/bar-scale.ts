/**
 * Returns a function that maps a duration to a bar width from 0 to 1. The scale is roughly linear below the median and
 * logarithmic above it, so that one half-hour job does not make 20 ms requests invisible.
 */
export function createBarScale(durationsNs: readonly number[]): (ns: number) => number {
  const sortedNs = durationsNs.toSorted((a, b) => a - b);
  const medianNs = Math.max(1, sortedNs[Math.floor(sortedNs.length / 2)] ?? 1);
  const toLogScale = (ns: number): number => Math.log1p(Math.max(0, ns) / medianNs);
  const maxScaledValue = Math.max(toLogScale(1), toLogScale(sortedNs.at(-1) ?? 1));
  return (ns) => toLogScale(ns) / maxScaledValue;
}
