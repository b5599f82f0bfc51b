/** The visible interval of an axis, with zoom, pan and tick computation. */
export interface AxisRange {
  readonly from: number;
  readonly to: number;
}

export const getRangeLength = ({ from, to }: AxisRange): number => to - from;

/** Shifts `range` into `bounds`, shrinking it if it is too long. */
export function clampRange(range: AxisRange, bounds: AxisRange): AxisRange {
  const length = Math.min(getRangeLength(range), getRangeLength(bounds));
  const from = Math.min(Math.max(range.from, bounds.from), bounds.to - length);
  return { from, to: from + length };
}

/** Scales the length of the range by `factor` around `anchor`, but not below `minLength`. */
export function zoomRange(
  range: AxisRange,
  { factor, anchor, bounds, minLength }: { factor: number; anchor: number; bounds: AxisRange; minLength: number },
): AxisRange {
  const length = Math.max(minLength, getRangeLength(range) * factor);
  const anchorFraction = getRangeLength(range) === 0 ? 0.5 : (anchor - range.from) / getRangeLength(range);
  const from = anchor - anchorFraction * length;
  return clampRange({ from, to: from + length }, bounds);
}

/** Shifts the range by a fraction of its length. */
export function panRange(range: AxisRange, fraction: number, bounds: AxisRange): AxisRange {
  const offset = fraction * getRangeLength(range);
  return clampRange({ from: range.from + offset, to: range.to + offset }, bounds);
}

const [minuteNs, hourNs, dayNs] = [60e9, 3_600e9, 86_400e9];
/** Natural tick intervals of 10 s and more, in ns. */
const longStepsNs = [
  ...[10e9, 15e9, 30e9],
  ...[1, 2, 5, 10, 15, 30].map((count) => count * minuteNs),
  ...[1, 2, 3, 6, 12].map((count) => count * hourNs),
];

/**
 * Rounds up to a natural tick interval: one of `longStepsNs`, or 1, 2 or 5 times a power of ten of nanoseconds or days.
 */
function roundStep(minStepNs: number): number {
  const longStepNs = minStepNs <= 5e9 ? undefined : longStepsNs.find((step) => step >= minStepNs);
  if (longStepNs !== undefined) return longStepNs;
  const unitNs = minStepNs > 5e9 ? dayNs : 1;
  const power = unitNs * 10 ** Math.floor(Math.log10(minStepNs / unitNs));
  return power * ([1, 2, 5, 10].find((factor) => factor * power >= minStepNs) ?? 10);
}

/** Returns round tick positions within a range in ns. `maxTicks` is an approximate limit on their number. */
export function computeTicks(
  range: AxisRange,
  maxTicks: number,
): { readonly step: number; readonly ticks: readonly number[] } {
  const minStepNs = getRangeLength(range) / Math.max(1, maxTicks);
  if (!(minStepNs > 0)) return { step: 1, ticks: [range.from] };
  // The resolution is 1 ns.
  const step = roundStep(Math.max(1, minStepNs));
  const first = Math.ceil(range.from / step);
  const last = Math.floor(range.to / step);
  return { step, ticks: Array.from({ length: Math.max(0, last - first + 1) }, (_, index) => (first + index) * step) };
}
