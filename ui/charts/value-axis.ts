/** Computes the vertical axis of a bar or line chart. */

export interface AxisLabel {
  readonly text: string;
  /** From 0 at the bottom of the chart to 1 at the top. */
  readonly height: number;
}

export interface ValueAxis {
  /** The value at the top of the chart. */
  readonly max: number;
  readonly labels: readonly AxisLabel[];
}

const maxIntervals = 4;

/**
 * Returns a linear axis from zero to a round value of at least `maxValue`. Ticks are at least `minStep` apart: pass 1
 * for counts, or the smallest value that `format` can display.
 */
export function buildValueAxis(maxValue: number, format: (value: number) => string, minStep = 0): ValueAxis {
  const { max, labels } = buildSignedAxis([maxValue], format, minStep);
  return { max, labels };
}

export interface SignedAxis extends ValueAxis {
  /** The value at the bottom of the chart: zero, unless a value is negative. */
  readonly min: number;
}

/** Like `buildValueAxis`, but covers all of `values`, which can be negative. */
export function buildSignedAxis(
  values: readonly (number | null)[],
  format: (value: number) => string,
  minStep = 0,
): SignedAxis {
  let [low, high] = [0, 0];
  for (const value of values) [low, high] = [Math.min(low, value ?? 0), Math.max(high, value ?? 0)];
  const roughStep = Math.max((high - low) / maxIntervals, minStep) || 1;
  const power = 10 ** Math.floor(Math.log10(roughStep));
  const step = power * ([1, 2, 5].find((factor) => factor * power >= roughStep) ?? 10);
  const first = Math.floor(low / step);
  const intervalCount = Math.max(1, Math.ceil(high / step) - first);
  return {
    min: first * step,
    max: (first + intervalCount) * step,
    labels: Array.from({ length: intervalCount + 1 }, (_, index) => {
      // `toPrecision` removes floating-point noise, as in 3 * 0.1.
      const value = Number(((first + index) * step).toPrecision(12));
      return { text: value === 0 ? '0' : format(value).replace(/\.0+(?!\d)/, ''), height: index / intervalCount };
    }),
  };
}

/** Returns the position of a value, from 0 at the bottom of the chart to 1 at the top. */
export const toAxisHeight = ({ min, max }: SignedAxis, value: number): number => (value - min) / (max - min);
