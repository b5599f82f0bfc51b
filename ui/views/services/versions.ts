/** Deployments: when a service began to send another `service.version`, and when it went back to the one before. */
import type { ChartMark } from '../../charts/time-ticks.ts';
import { truncateMiddle } from '../../format.ts';
import type { CallRates } from './rates.ts';

/** When each version had its first and its last spans. */
export interface Versions {
  readonly values: readonly { readonly value: string; readonly firstMs: number; readonly lastMs: number }[];
}

/** From the answer of `GET /api/v1/services/:service/red?by=version`. */
export const versionsIn = ({ series, fromMs, stepMs }: CallRates): Versions => ({
  values: series
    .filter(({ name }) => name !== '')
    .map(({ name, calls }) => ({
      value: name,
      firstMs: fromMs + stepMs * calls.findIndex((count) => count > 0),
      lastMs: fromMs + stepMs * calls.findLastIndex((count) => count > 0),
    })),
});

/** Version numbers fit, and commits can be told apart. */
const labelMost = 12;
/** Versions that differ by fewer steps came or went together. */
const steps = 2;

export function deployments({ values }: Versions, stepMs: number): ChartMark[] {
  const isLater = (a: number, b: number): boolean => a - b > steps * stepMs;
  const came = values.filter(({ firstMs }) => values.some((other) => isLater(firstMs, other.firstMs)));
  // What an older version outlives was taken back.
  const went = came.filter(({ firstMs, lastMs }) =>
    values.some((other) => isLater(firstMs, other.firstMs) && isLater(other.lastMs, lastMs)),
  );
  return [
    ...came.map(({ value, firstMs }) => ({
      at: firstMs,
      label: truncateMiddle(value, labelMost),
      text: `version ${value} came`,
    })),
    ...went.map(({ value, lastMs }) => ({
      at: lastMs,
      label: `${truncateMiddle(value, labelMost)} went`,
      text: `version ${value} went`,
    })),
  ].toSorted((a, b) => a.at - b.at);
}
