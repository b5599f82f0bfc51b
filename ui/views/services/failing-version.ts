/**
 * Finds a version of a service that fails much more than its other versions, since most incidents start with a release.
 */
import { getErrorRateLowerBound } from './outliers.ts';
import { type RateSeries, sumValues } from './rates.ts';

export interface FailingVersion {
  readonly version: string;
  readonly failed: number;
  readonly total: number;
  /** Totals over all other versions. */
  readonly othersFailed: number;
  readonly othersTotal: number;
}

/**
 * A version must fail this many times more often than the others. A similar error rate in the other versions points to
 * a different cause.
 */
const minErrorRatio = 3;
const minFailures = 5;

/** Returns null if no version stands out. `series` comes from `GET /api/v1/services/:service/red?by=version`. */
export function findFailingVersion(series: readonly RateSeries[]): FailingVersion | null {
  const counts = series.map(({ name, calls, errors }) => ({
    version: name,
    failed: sumValues(errors),
    total: sumValues(calls),
  }));
  const [totalErrors, totalCalls] = [
    sumValues(counts.map(({ failed }) => failed)),
    sumValues(counts.map(({ total }) => total)),
  ];
  const candidates = counts
    .map((entry) => ({ ...entry, othersFailed: totalErrors - entry.failed, othersTotal: totalCalls - entry.total }))
    .filter(
      ({ version, failed, total, othersFailed, othersTotal }) =>
        version !== '' &&
        failed >= minFailures &&
        othersTotal > 0 &&
        getErrorRateLowerBound(failed, total) > (minErrorRatio * othersFailed) / othersTotal,
    );
  return (
    candidates.toSorted(
      (a, b) => getErrorRateLowerBound(b.failed, b.total) - getErrorRateLowerBound(a.failed, a.total),
    )[0] ?? null
  );
}
