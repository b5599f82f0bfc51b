/** Reads the rollups of index windows: span counts and durations per series and minute, or per hour where possible. */
import { minuteMs } from '../../common/units.ts';
import type { Rollups } from '../../store/blocks/rollups.ts';
import type { Summarizer } from '../../store/blocks/summarizer.ts';
import { loadBlockAggregates } from '../../store/index/rollup-source.ts';
import type { SpanTimes } from '../../store/index/index-records.ts';
import type { BlockAddress, HourlyRollups, ReadView, RollupWindow, ViewWindow } from '../read-view.ts';
import type { WholeHours } from './whole-hours.ts';

/** Identifies the rollups that cover a window. All windows of an hour share theirs. */
export const getRollupSource = (window: RollupWindow): object => window.hour ?? window;

/**
 * Runs a job on the visible rollups of each window, until one returns false. Hourly rollups are used for `hours`.
 * Resolves with the windows whose rollups have not been computed yet.
 */
export async function visitRollups(
  { executor, visibility }: ReadView,
  windows: readonly RollupWindow[],
  hours: WholeHours | null,
  visit: (rollups: Rollups, window: RollupWindow) => Iterator<void, boolean, void>,
): Promise<RollupWindow[]> {
  const run = (rollups: Rollups, window: RollupWindow): Promise<boolean> =>
    executor.run(visit(visibility.filterRollups(rollups), window));
  const uncounted: RollupWindow[] = [];
  /** Whether the hourly rollups have rows for partial hours. Null if they are unavailable. */
  const visitedHours = new Map<HourlyRollups, boolean | null>();
  for (const window of windows) {
    const { hour } = window;
    let hasPartial: boolean | null = null;
    if (hours !== null && hour !== null) {
      const cached = visitedHours.get(hour);
      if (cached === undefined) {
        const rows = await hour.readRollups();
        hasPartial = rows && hours.hasPartial(rows);
        visitedHours.set(hour, hasPartial);
        if (rows !== null && !(await run(hours.selectWhole(rows), window))) break;
      } else hasPartial = cached;
      if (hasPartial === false || (hasPartial === true && !hours.mayHavePartial(window.times))) continue;
    }
    const rows = await window.readRollups();
    if (rows === null) {
      const hasExpired = (await window.summary()) === null;
      if (!hasExpired) uncounted.push(window);
    } else if (!(await run(hours !== null && hasPartial === true ? hours.selectPartial(rows) : rows, window))) break;
  }
  return uncounted;
}

/** Computes the visible rollups of a single block. Resolves with null if it has expired. */
export async function readBlockRollups(
  view: ReadView,
  { source, index }: BlockAddress,
  summarizer: Summarizer,
): Promise<Rollups | null> {
  const entry = await source.read(index);
  if (entry?.kind !== 'block') return null;
  return view.visibility.filterRollups((await loadBlockAggregates(entry, summarizer, view)).rollups);
}

/**
 * Returns the time in ms from which a result is complete although it lacks the spans of `uncounted`: the first minute
 * after the newest of them. Returns null if nothing is missing.
 */
export function computeCompleteFromMs(uncounted: readonly Pick<ViewWindow, 'times'>[]): number | null {
  // Spans from clocks that are far ahead would make the whole result look incomplete.
  const getNewestStart = ({ near, far }: SpanTimes): number => (near.min <= near.max ? near.max : far.max);
  // Spreading the windows into Math.max could exceed the argument limit.
  const newest = uncounted.reduce((latest, { times }) => Math.max(latest, getNewestStart(times)), 0);
  return uncounted.length === 0 ? null : minuteMs * (Math.floor(newest / minuteMs) + 1);
}
