/** Everything that a picture of a trace depends on. */
import type { Range } from '../charts/range.ts';
import { type Palette, getServiceColor } from '../colors.ts';
import { pluralize, formatDuration } from '../format.ts';
import type { Rows } from './rows.ts';
import type { Trace } from './trace.ts';
import type { WaitPath } from './wait-path.ts';

/** px */
export const rowHeight = 24;

export interface Scene {
  readonly trace: Trace;
  readonly path: WaitPath;
  readonly rows: Rows;
  /** ns since the start of the trace */
  readonly range: Range;
  /** The selected row, or -1. */
  readonly cursor: number;
  readonly matches: Uint8Array | null;
  /** By the number of the service. */
  readonly colours: readonly string[];
  readonly palette: Palette;
}

/** The colours of the services, by their numbers: each has its own. Other texts have none. */
export function coloursOf({ texts, service }: Trace): string[] {
  const colours: string[] = [];
  for (const of of new Set(service)) colours[of] = getServiceColor(texts[of] ?? '', colours);
  return colours;
}

/** What a screen reader says for a row, and what no bar can say. */
export function spoken({ trace, rows }: Pick<Scene, 'trace' | 'rows'>, row: number): string {
  const gap = rows.gaps.get(row);
  if (gap !== undefined) return `after ${formatDuration(gap.fromNs)}`;
  const size = rows.size[row] as number;
  const from = rows.from[row] as number;
  let sumNs = 0;
  let failed = 0;
  for (let at = from; at < from + size; at += 1) {
    sumNs += trace.durationNs[rows.members[at] as number] as number;
    failed += trace.isError[rows.members[at] as number] as number;
  }
  const after = formatDuration(trace.startNs[rows.span[row] as number] as number);
  if (size > 1)
    return `${pluralize(size, 'call')}, ${formatDuration(sumNs)} in all, the first after ${after}${failed > 0 ? `, ${failed} failed` : ''}`;
  return `${formatDuration(sumNs)}, after ${after}${failed > 0 ? ', failed' : ''}`;
}
