/** What an aggregation or an export has covered, which can differ from what its request named. */
import { formatWallTime } from './time-zone.ts';

export interface ReportScope {
  /** Null if the range has no start. */
  readonly fromMs: number | null;
  /** Exclusive. Null if the range has no end. */
  readonly toMs: number | null;
  /** In the syntax of the `step` parameter. Null if there are no steps. */
  readonly step: string | null;
  readonly timeZone: string;
}

/** For example, `from 2026-11-01 00:00:00 to 2026-12-01 00:00:00 (Europe/Berlin), in steps of 1d`. */
export function describeScope({ fromMs, toMs, step, timeZone }: ReportScope): string {
  const format = (word: string, ms: number | null): string =>
    ms === null ? '' : `${word} ${formatWallTime(timeZone, ms)} `;
  const range = format('from', fromMs) + format(fromMs === null ? 'up to' : 'to', toMs);
  return `${range === '' ? 'of all time ' : range}(${timeZone})${step === null ? '' : `, in steps of ${step}`}`;
}

export function formatScopeHeaders({ fromMs, toMs, step, timeZone }: ReportScope): Record<string, string> {
  const format = (ms: number | null): string => (ms === null ? '..' : new Date(ms).toISOString());
  return {
    'quorate-range': `${format(fromMs)}/${format(toMs)}`,
    'quorate-time-zone': timeZone,
    ...(step !== null && { 'quorate-step': step }),
  };
}
