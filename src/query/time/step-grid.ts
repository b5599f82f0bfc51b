/** Assigns start times to time steps, exactly to the nanosecond. */
import { nsPerMs } from '../../common/units.ts';
import type { TickRange } from '../../store/runs/run-format.ts';
import { getTickStartNs } from '../../store/segments/slot-encodings.ts';
import { intersectTimeRanges, type TimeRangeNs } from './time-range.ts';
import { getStepsEndMs, type TimeSteps } from './time-steps.ts';

/** Step n starts at `originNs + n * stepNs`, unless there are `startsNs`. The last step extends to the end of `time`. */
export interface StepGrid {
  readonly originNs: bigint;
  readonly stepNs: bigint;
  readonly count: number;
  /** The start of each step, if their lengths vary, as those of calendar days do. The first is `originNs`. */
  readonly startsNs?: readonly bigint[];
  /** Only spans that start in this range count. It does not start before `originNs`. */
  readonly time: TimeRangeNs;
}

/** Agrees with `findStepIndex`, in which the last step includes the millisecond at its end. */
export function toStepGrid(steps: TimeSteps): StepGrid {
  const originNs = BigInt(steps.fromMs) * nsPerMs;
  const covered = { fromNs: originNs, toNs: BigInt(getStepsEndMs(steps) + 1) * nsPerMs - 1n };
  const time = intersectTimeRanges(steps.time, covered);
  return { originNs, stepNs: BigInt(steps.stepMs) * nsPerMs, count: steps.count, time };
}

export const toSingleStepGrid = (time: TimeRangeNs): StepGrid => ({
  originNs: time.fromNs,
  stepNs: 2n ** 65n,
  count: 1,
  time,
});

/** `startNs` must not precede the origin. */
export function findGridStep({ originNs, stepNs, count, startsNs }: StepGrid, startNs: bigint): number {
  if (startsNs === undefined) return Math.min(count - 1, Number((startNs - originNs) / stepNs));
  let [low, high] = [0, count - 1];
  while (low < high) {
    const middle = (low + high + 1) >>> 1;
    if ((startsNs[middle] as bigint) <= startNs) low = middle;
    else high = middle - 1;
  }
  return low;
}

export const getStepStartNs = ({ originNs, stepNs, startsNs }: StepGrid, step: number): bigint =>
  startsNs?.[step] ?? originNs + BigInt(step) * stepNs;

export const listStepStartsMs = (grid: StepGrid): number[] =>
  Array.from({ length: grid.count }, (_, step) => Number(getStepStartNs(grid, step) / nsPerMs));

/** Returns the part of the grid's time range that lies in a step. */
export const getStepRange = (grid: StepGrid, step: number): TimeRangeNs =>
  intersectTimeRanges(grid.time, {
    fromNs: getStepStartNs(grid, step),
    toNs: step + 1 < grid.count ? getStepStartNs(grid, step + 1) - 1n : grid.time.toNs,
  });

export interface LocalGrid {
  readonly grid: StepGrid;
  /** The step of the original grid that is step 0 of this one. */
  readonly firstStep: number;
}

/**
 * Restricts a grid to the start times of some runs. Its time range is empty if they have none of its times. The result
 * stays the same when the time range moves by whole steps, unless one of its ends cuts the runs, so it can be part of a
 * cache key.
 */
export function localizeGrid(grid: StepGrid, starts: readonly TickRange[]): LocalGrid {
  const ranges = starts
    .map(({ min, max }) =>
      intersectTimeRanges(grid.time, { fromNs: getTickStartNs(min), toNs: getTickStartNs(max + 1) - 1n }),
    )
    .filter(({ fromNs, toNs }) => fromNs <= toNs);
  if (ranges.length === 0) return { firstStep: 0, grid: toSingleStepGrid({ fromNs: 1n, toNs: 0n }) };
  const time = ranges.reduce((a, b) => ({
    fromNs: a.fromNs < b.fromNs ? a.fromNs : b.fromNs,
    toNs: a.toNs > b.toNs ? a.toNs : b.toNs,
  }));
  const firstStep = findGridStep(grid, time.fromNs);
  const count = findGridStep(grid, time.toNs) - firstStep + 1;
  if (count === 1) return { firstStep, grid: toSingleStepGrid(time) };
  const originNs = getStepStartNs(grid, firstStep);
  const startsNs = grid.startsNs?.slice(firstStep, firstStep + count);
  return { firstStep, grid: { originNs, stepNs: grid.stepNs, count, time, ...(startsNs && { startsNs }) } };
}
