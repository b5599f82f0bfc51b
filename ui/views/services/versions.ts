/** Detects deployments and rollbacks from changes in a service's `service.version`. */
import type { QueryParameters } from '../../api.ts';
import { getLongJson, type QueryControl } from '../../long-query.ts';
import type { ChartMark } from '../../charts/time-ticks.ts';
import { truncateMiddle } from '../../format.ts';
import { type CallRates, sumValues } from './rates.ts';
import { serviceRatesPath } from './fetch-rates.ts';

export function fetchVersionRates(name: string, period: QueryParameters, control: QueryControl): Promise<CallRates> {
  return getLongJson<CallRates>(serviceRatesPath, { ...period, service: name, by: 'version' }, control);
}

/** The times between which each version was running. `value` is the version. */
export interface VersionLifetimes {
  readonly values: readonly { readonly value: string; readonly firstMs: number; readonly lastMs: number }[];
}

/** A version's absence is attributed to chance unless it is less probable than this. */
const maxAbsenceProbability = 0.001;

const sumSteps = (counts: readonly number[], from: number, to?: number): number => sumValues(counts.slice(from, to));

/**
 * Derives the lifetimes from the result of `fetchVersionRates`. A version with little traffic can send no spans for a
 * long time, so it is assumed to be running unless its absence is significant. Returns no lifetimes if the counts are
 * incomplete.
 */
export function getVersionLifetimes({ series, fromMs, stepMs, summarisedFrom, more }: CallRates): VersionLifetimes {
  if (summarisedFrom !== null || more === true) return { values: [] };
  const totals =
    series[0]?.calls.map((_, step) => series.reduce((sum, { calls }) => sum + (calls[step] ?? 0), 0)) ?? [];
  const isActive = (count: number): boolean => count > 0;
  const values = series
    .filter(({ name, calls }) => name !== '' && calls.some(isActive))
    .map(({ name, calls }) => {
      const [firstStep, lastStep] = [calls.findIndex(isActive), calls.findLastIndex(isActive)];
      /** Whether the version's absence is unlikely to be due to chance, given its usual share of the spans. */
      const isSignificantAbsence = (spansWhileSilent: number, spansWhileActive: number): boolean =>
        (1 - sumValues(calls) / spansWhileActive) ** spansWhileSilent < maxAbsenceProbability;
      const hasStarted = isSignificantAbsence(sumSteps(totals, 0, firstStep), sumSteps(totals, firstStep));
      const hasStopped = isSignificantAbsence(sumSteps(totals, lastStep + 1), sumSteps(totals, 0, lastStep + 1));
      return {
        value: name,
        firstMs: fromMs + stepMs * (hasStarted ? firstStep : totals.findIndex(isActive)),
        lastMs: fromMs + stepMs * (hasStopped ? lastStep : totals.findLastIndex(isActive)),
      };
    });
  return { values };
}

export interface Deployment extends ChartMark {
  readonly version: string;
  readonly event: 'first seen' | 'last seen';
}

/** Long enough for a version number or a commit hash prefix. */
const maxLabelLength = 12;
/** Versions that start or end within this many steps of each other count as simultaneous. */
const toleranceSteps = 2;

export function findDeployments({ values }: VersionLifetimes, stepMs: number): Deployment[] {
  const isLater = (a: number, b: number): boolean => a - b > toleranceSteps * stepMs;
  const deployedVersions = values.filter(({ firstMs }) =>
    values.some((otherVersion) => isLater(firstMs, otherVersion.firstMs)),
  );
  // A version was rolled back if it stopped sending spans while an older version continued.
  const rolledBackVersions = deployedVersions.filter(({ firstMs, lastMs }) =>
    values.some((otherVersion) => isLater(firstMs, otherVersion.firstMs) && isLater(otherVersion.lastMs, lastMs)),
  );
  const createMark = (version: string, event: Deployment['event'], atMs: number): Deployment => ({
    version,
    event,
    atMs,
    label: truncateMiddle(version, maxLabelLength) + (event === 'last seen' ? ' ended' : ''),
    text: `version ${version} ${event}`,
  });
  return [
    ...deployedVersions.map(({ value, firstMs }) => createMark(value, 'first seen', firstMs)),
    ...rolledBackVersions.map(({ value, lastMs }) => createMark(value, 'last seen', lastMs)),
  ].toSorted((a, b) => a.atMs - b.atMs);
}
