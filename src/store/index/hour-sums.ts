/**
 * Sums of hours: how many spans started in each hour, by all windows whose last entries came in the same hour. With them, an answer for
 * a week reads 168 records instead of tens of thousands. They are a cache, which this node makes in the background. Must always hold:
 *
 *   a sum has the rows of all its windows, or it is not used
 *
 * Late spans are in the sum of the hour in which they came, under the hour in which they started. So a sum never changes. It goes with
 * the first of its windows that expires, and the windows that are left count one by one.
 */
import type { LogIndex } from '../../raft/types.ts';
import type { BlockRollups } from '../blocks/block-rollups.ts';
import { labelBits } from '../blocks/series-labels.ts';
import type { RollupLabels } from '../blocks/rollups.ts';
import type { EntryStats } from '../log/entry.ts';

const hourMs = 3_600_000;
const minutesPerHour = 60;

/** The sum that some windows have in common. */
export interface HourSum {
  /** The number of the last window. */
  readonly number: number;
  /** The first entry. */
  readonly first: LogIndex;
}

interface SummedWindow {
  readonly number: number;
  readonly first: LogIndex;
  readonly weight: EntryStats;
}

/** Windows of one hour, oldest first. */
export type WindowsOfHour<Window extends SummedWindow> = readonly [Window, ...Window[]];

export const hourSumOf = (windows: WindowsOfHour<SummedWindow>): HourSum => ({
  number: (windows.at(-1) as SummedWindow).number,
  first: windows[0].first,
});

/** The hours of these windows, without the last one, which is not over, and without a first one that has begun to expire. */
export function closedHours<Window extends SummedWindow>(windows: readonly Window[]): WindowsOfHour<Window>[] {
  const hours: [Window, ...Window[]][] = [];
  let hour = -1;
  for (const window of windows) {
    const ofWindow = Math.floor(window.weight.timeMs / hourMs);
    if (ofWindow === hour) hours.at(-1)?.push(window);
    else hours.push([window]);
    hour = ofWindow;
  }
  return hours.slice(hours[0]?.[0].number === 0 ? 0 : 1, -1);
}

/** All windows of the hour that `window` is in, which is one of them. */
export function windowsOfItsHour<Window extends SummedWindow>(
  windows: readonly Window[],
  window: Window,
): WindowsOfHour<Window> {
  const hourOf = ({ weight }: Window): number => Math.floor(weight.timeMs / hourMs);
  const [first = window, ...others] = windows.filter((each) => hourOf(each) === hourOf(window));
  return [first, ...others];
}

/**
 * Of a service with more series in an hour, further ones are its "others", as in a block: names can be made of ids, and those of an hour
 * would take a gigabyte.
 */
const seriesMax = 4_096;
const othersBits = (1 << labelBits.overflow) | (1 << labelBits.truncated);

/** The rows of the windows of an hour, one after the other. */
export class HourRows {
  /** By service. */
  readonly #series = new Map<string, Set<string>>();

  /** The same rows with the first minute of the hour in place of each minute. */
  of({ columns, strings, labels }: BlockRollups): Pick<BlockRollups, 'columns' | 'strings'> {
    const minute = columns.minute.map((one) => one - (one % minutesPerHour));
    const bits = columns.bits.map((one, series) =>
      this.#isKept(labels[series] ?? null, one) ? one : one | othersBits,
    );
    return { columns: { ...columns, minute, bits }, strings };
  }

  #isKept(labels: RollupLabels | null, bits: number): boolean {
    if (labels === null || labels.isOverflow) return true;
    const { service, version, operation, to } = labels;
    const known = this.#series.get(service) ?? new Set();
    this.#series.set(service, known);
    const name = [bits, version, to, operation].join('\0');
    if (known.size < seriesMax) known.add(name);
    return known.has(name);
  }
}
