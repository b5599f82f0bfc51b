/** Detects deployments and rollbacks from changes in a service's `service.version`. */
import type { ChartMark } from '../../charts/time-ticks.ts';
import { truncateMiddle } from '../../format.ts';
import type { CallRates } from './rates.ts';

/** The times of each version's first and last spans. */
export interface VersionLifetimes {
  readonly values: readonly { readonly value: string; readonly firstMs: number; readonly lastMs: number }[];
}

/** Derives the lifetimes from the response of `GET /api/v1/services/:service/red?by=version`. */
export const getVersionLifetimes = ({ series, fromMs, stepMs }: CallRates): VersionLifetimes => ({
  values: series
    .filter(({ name }) => name !== '')
    .map(({ name, calls }) => ({
      value: name,
      firstMs: fromMs + stepMs * calls.findIndex((count) => count > 0),
      lastMs: fromMs + stepMs * calls.findLastIndex((count) => count > 0),
    })),
});

/** Long enough for a version number or a commit hash prefix. */
const maxLabelLength = 12;
/** Versions that start or end within this many steps of each other count as simultaneous. */
const toleranceSteps = 2;

export function findDeployments({ values }: VersionLifetimes, stepMs: number): ChartMark[] {
  const isLater = (a: number, b: number): boolean => a - b > toleranceSteps * stepMs;
  const deployedVersions = values.filter(({ firstMs }) =>
    values.some((otherVersion) => isLater(firstMs, otherVersion.firstMs)),
  );
  // A version was rolled back if it stopped sending spans while an older version continued.
  const rolledBackVersions = deployedVersions.filter(({ firstMs, lastMs }) =>
    values.some((otherVersion) => isLater(firstMs, otherVersion.firstMs) && isLater(otherVersion.lastMs, lastMs)),
  );
  return [
    ...deployedVersions.map(({ value, firstMs }) => ({
      atMs: firstMs,
      label: truncateMiddle(value, maxLabelLength),
      text: `version ${value} came`,
    })),
    ...rolledBackVersions.map(({ value, lastMs }) => ({
      atMs: lastMs,
      label: `${truncateMiddle(value, maxLabelLength)} went`,
      text: `version ${value} went`,
    })),
  ].toSorted((a, b) => a.atMs - b.atMs);
}
