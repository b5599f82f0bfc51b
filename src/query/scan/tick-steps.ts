/**
 * Assigns time steps in a run index, which stores start times as ticks (see `toTick`). A tick decides the step unless a
 * boundary lies inside its second. Such a span is *undecided*, and its block must be read from the pack.
 */
import { nsPerSecond } from '../../common/units.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { TickRange } from '../../store/runs/run-format.ts';
import { startTickColumn } from '../../store/segments/columns.ts';
import type { IndexedPart, SegmentReader } from '../../store/segments/segment.ts';
import { getTickStartNs } from '../../store/segments/slot-encodings.ts';
import { intersectTimeRanges, type TimeRangeNs } from '../time-range.ts';
import { findGridStep, getStepStartNs, type SegmentSteps, type StepGrid, toSingleStepGrid } from './step-grid.ts';

/** The step of an undecided span. Like that of a span outside the time range, it is negative. */
export const undecidedStep = -2;

export interface TickSteps extends SegmentSteps {
  readonly mayBeUndecided: boolean;
}

/** Returns the times that have one of the ticks. */
export const toTickTimes = ({ min, max }: TickRange): TimeRangeNs => ({
  fromNs: getTickStartNs(min),
  toNs: getTickStartNs(max + 1) - 1n,
});

/** Returns null if no span of the part starts in the grid's time range. */
export function* readTickSteps(grid: StepGrid, reader: SegmentReader, part: IndexedPart): WaitingJob<TickSteps | null> {
  const partTime = toTickTimes(part.starts);
  const { fromNs, toNs } = intersectTimeRanges(grid.time, partTime);
  if (fromNs > toNs) return null;
  const first = findGridStep(grid, fromNs);
  const count = findGridStep(grid, toNs) - first + 1;
  if (count === 1 && fromNs === partTime.fromNs && toNs === partTime.toNs)
    return { first, count, write: null, mayBeUndecided: false };
  const [thresholds, isSplit] = [new Float64Array(count + 1), new Uint8Array(count + 1)];
  for (let step = 0; step <= count; step += 1) {
    const boundNs = step === 0 ? fromNs : step === count ? toNs + 1n : getStepStartNs(grid, first + step);
    const fractionNs = boundNs % nsPerSecond;
    thresholds[step] = 2 * Number(boundNs / nsPerSecond) + Number(fractionNs > 0n);
    isSplit[step] = Number(fractionNs > 1n);
  }
  const { ticks } = yield* reader.read(startTickColumn);
  const write = (target: Int32Array): void => writeSteps(ticks, thresholds, isSplit, target);
  return { first, count, write, mayBeUndecided: isSplit.includes(1) };
}

/** Step n has the ticks [thresholds[n], thresholds[n + 1]). If isSplit[n], the first of them is also before that step. */
function writeSteps(ticks: Float64Array, thresholds: Float64Array, isSplit: Uint8Array, target: Int32Array): void {
  // The ticks [from, to) have the same result as the previous slot.
  let [from, to, result] = [0, 0, 0];
  for (let slot = 0; slot < ticks.length; slot += 1) {
    const tick = ticks[slot] as number;
    if (tick < from || tick >= to) {
      const step = countUpTo(thresholds, tick) - 1;
      from = step < 0 ? -Infinity : (thresholds[step] as number) + (isSplit[step] as number);
      to = step + 1 < thresholds.length ? (thresholds[step + 1] as number) : Infinity;
      result = step + 1 < thresholds.length ? step : -1;
      if (tick < from) {
        result = undecidedStep;
        to = from;
        from = tick;
      }
    }
    target[slot] = result;
  }
}

/** Returns the number of sorted values that do not exceed `limit`. */
function countUpTo(values: Float64Array, limit: number): number {
  let [low, high] = [0, values.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((values[middle] as number) <= limit) low = middle + 1;
    else high = middle;
  }
  return low;
}

export interface LocalGrid {
  readonly grid: StepGrid;
  /** The step of the original grid that is step 0 of this one. */
  readonly firstStep: number;
}

/**
 * Restricts a grid to the start times of a run, or returns null if it has none of them. The result stays the same when
 * the time range moves by whole steps, unless one of its ends cuts the run, so it can be part of a cache key.
 */
export function localizeGrid(grid: StepGrid, starts: readonly TickRange[]): LocalGrid | null {
  const ranges = starts
    .map((range) => intersectTimeRanges(grid.time, toTickTimes(range)))
    .filter(({ fromNs, toNs }) => fromNs <= toNs);
  const [{ fromNs } = {}, { toNs } = {}] = [ranges[0], ranges.at(-1)];
  if (fromNs === undefined || toNs === undefined) return null;
  const firstStep = findGridStep(grid, fromNs);
  const count = findGridStep(grid, toNs) - firstStep + 1;
  const [time, originNs] = [{ fromNs, toNs }, getStepStartNs(grid, firstStep)];
  if (count === 1) return { firstStep, grid: toSingleStepGrid(time) };
  const startsNs = grid.startsNs?.slice(firstStep, firstStep + count);
  return { firstStep, grid: { originNs, stepNs: grid.stepNs, count, time, ...(startsNs && { startsNs }) } };
}
