/**
 * Finds a version of a service that fails much more than its other versions, since most incidents start with a release.
 */
import { type RateSeries, sumValues } from './rates.ts';
import { getErrorRateLowerBound, isSignificantlyHigher } from './significance.ts';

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

/** Returns null if no version stands out. `series` comes from `GET /api/v1/services/red?by=version`. */
export function findFailingVersion(series: readonly RateSeries[]): FailingVersion | null {
  const candidates = series.flatMap((candidate): FailingVersion[] => {
    const { name: version, errors } = candidate;
    if (version === '' || sumValues(errors) < minFailures) return [];
    const others = series.filter((other) => other !== candidate);
    const [failed, total] = countFailures([candidate]);
    const [othersFailed, othersTotal] = countFailures(others);
    const isWorse =
      isSignificantlyHigher([failed, total], [othersFailed, othersTotal]) &&
      getErrorRateLowerBound(failed, total) > (minErrorRatio * othersFailed) / othersTotal;
    // During a rollout, an outage that hits all versions barely raises the old version's rate over the whole period.
    const outageSteps = [
      errors.findIndex((count) => count > 0),
      errors.findLastIndex((count) => count > 0) + 1,
    ] as const;
    const [, totalInOutage] = countFailures([candidate], ...outageSteps);
    const [othersFailedInOutage, othersTotalInOutage] = countFailures(others, ...outageSteps);
    const isSharedOutage = minErrorRatio * othersFailedInOutage * totalInOutage > failed * othersTotalInOutage;
    return isWorse && !isSharedOutage ? [{ version, failed, total, othersFailed, othersTotal }] : [];
  });
  return (
    candidates.toSorted(
      (a, b) => getErrorRateLowerBound(b.failed, b.total) - getErrorRateLowerBound(a.failed, a.total),
    )[0] ?? null
  );
}

/** Sums the series over a half-open range of steps, by default over all of them. */
const countFailures = (series: readonly RateSeries[], from?: number, to?: number): [failed: number, total: number] => [
  sumValues(series.flatMap(({ errors }) => errors.slice(from, to))),
  sumValues(series.flatMap(({ calls }) => calls.slice(from, to))),
];
