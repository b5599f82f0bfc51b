/** Assigns start times to time steps, exactly to the nanosecond. */
import { nsPerMs } from '../../common/units.ts';
import { intersectTimeRanges, type TimeRangeNs } from '../time-range.ts';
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

/** The steps in which the spans of a segment start. */
export interface SegmentSteps {
  readonly first: number;
  readonly count: number;
  /**
   * Writes the step of each slot, relative to `first`, or a negative number if the span is outside the time range. Null
   * if all spans are inside it, and in the same step.
   */
  readonly write: ((target: Int32Array) => void) | null;
}
