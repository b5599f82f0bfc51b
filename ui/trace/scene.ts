/** The inputs for rendering a trace. */
import type { AxisRange } from '../charts/range.ts';
import { type Palette, getServiceColor } from '../colors.ts';
import { pluralize, formatDuration } from '../format.ts';
import type { TraceRows } from './rows.ts';
import type { Trace } from './trace.ts';
import type { CriticalPath } from './critical-path.ts';

export const rowHeightPx = 24;

export interface Scene {
  readonly trace: Trace;
  readonly path: CriticalPath;
  readonly rows: TraceRows;
  /** The visible time range, in ns since the start of the trace. */
  readonly range: AxisRange;
  /** The selected row, or -1. */
  readonly cursor: number;
  /** 1 for each span that matches the search, or null if there is no search. */
  readonly matches: Uint8Array | null;
  /** Indexed by the service's string ID. */
  readonly colors: readonly string[];
  readonly palette: Palette;
}

/** Returns the color of each service, as a sparse array indexed by string ID. */
export function getServiceColors({ strings, service }: Trace): string[] {
  const colors: string[] = [];
  for (const serviceId of new Set(service)) colors[serviceId] = getServiceColor(strings[serviceId] ?? '');
  return colors;
}

/** Describes a row's bar for screen readers. */
export function describeRow({ trace, rows }: Pick<Scene, 'trace' | 'rows'>, row: number): string {
  const gap = rows.gaps.get(row);
  if (gap !== undefined) return `starting at ${formatDuration(gap.fromNs)}`;
  if (trace.isPlaceholder[rows.span[row] as number] === 1) return 'log records only';
  const groupSize = rows.size[row] as number;
  const firstMember = rows.firstMember[row] as number;
  let sumNs = 0;
  let errorCount = 0;
  for (let index = firstMember; index < firstMember + groupSize; index += 1) {
    sumNs += trace.durationNs[rows.members[index] as number] as number;
    errorCount += trace.isError[rows.members[index] as number] as number;
  }
  const startOffset = formatDuration(trace.startNs[rows.span[row] as number] as number);
  if (groupSize > 1)
    return `${pluralize(groupSize, 'call')}, ${formatDuration(sumNs)} total, starting at ${startOffset}${errorCount > 0 ? `, ${errorCount} failed` : ''}`;
  return `${formatDuration(sumNs)}, starting at ${startOffset}${errorCount > 0 ? ', failed' : ''}`;
}
