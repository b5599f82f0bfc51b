/** Computes the vertical axis of a bar chart. */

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
  const roughStep = Math.max(maxValue / maxIntervals, minStep) || 1;
  const power = 10 ** Math.floor(Math.log10(roughStep));
  const step = power * ([1, 2, 5].find((factor) => factor * power >= roughStep) ?? 10);
  const intervalCount = Math.max(1, Math.ceil(maxValue / step));
  return {
    max: intervalCount * step,
    labels: Array.from({ length: intervalCount + 1 }, (_, index) => ({
      // `toPrecision` removes floating-point noise, as in 3 * 0.1.
      text: index === 0 ? '0' : format(Number((index * step).toPrecision(12))).replace(/\.0+(?!\d)/, ''),
      height: index / intervalCount,
    })),
  };
}
