/** A sparkline for table rows, which shows volume and failures over time. */
import './charts.css';
import { isHighErrorRate } from '../shared/error-rate.ts';

export interface SparklineProps {
  /** Null for a step without data. */
  readonly values: readonly (number | null)[];
  /** The failed portion of each value, drawn in red where the error rate is high. */
  readonly errors?: readonly number[];
}

export function Sparkline({ values, errors = [] }: SparklineProps) {
  const maxValue = Math.max(...values.map((value) => value ?? 0));
  if (!(maxValue > 0)) return null;
  const highlightedErrors = errors.map((count, step) => (isHighErrorRate(count, values[step] ?? 0) ? count : 0));
  return (
    <svg class="small-line" viewBox={`0 0 ${values.length} 1`} preserveAspectRatio="none" aria-hidden="true">
      <path d={buildBarsPath(values, maxValue)} />
      {highlightedErrors.some((count) => count > 0) ? (
        <path class="failed" d={buildBarsPath(highlightedErrors, maxValue)} />
      ) : null}
    </svg>
  );
}

/** Returns an SVG path of adjacent bars. A minimum height keeps small nonzero values visible. */
const buildBarsPath = (values: readonly (number | null)[], maxValue: number): string =>
  values
    .map((value, step) =>
      value === null || value === 0 ? '' : `M${step} 1v-${Math.max(0.08, value / maxValue).toFixed(3)}h1V1z`,
    )
    .join('');
