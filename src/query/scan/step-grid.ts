/** Assigns start times to time steps, exactly to the nanosecond. */
import { nsPerMs, nsPerSecond } from '../../common/units.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { type StartColumn, startColumn, startRangeColumn, startSecondsColumn } from '../../store/segments/columns.ts';
import type { SegmentReader } from '../../store/segments/segment.ts';
import { intersectTimeRanges, type TimeRangeNs } from '../time-range.ts';
import { getStepsEndMs, type TimeSteps } from './time-steps.ts';

/** Step n starts at `originNs + n * stepNs`. The last step extends to the end of `time`. */
export interface StepGrid {
  readonly originNs: bigint;
  readonly stepNs: bigint;
  readonly count: number;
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
export const findGridStep = ({ originNs, stepNs, count }: StepGrid, startNs: bigint): number =>
  Math.min(count - 1, Number((startNs - originNs) / stepNs));

/** The steps in which the spans of a segment start. */
export interface SegmentSteps {
  readonly first: number;
  readonly count: number;
  /**
   * Writes the step of each slot, relative to `first`, or -1 if the span is outside the time range. Null if all spans
   * are inside it, and in the same step.
   */
  readonly write: ((target: Int32Array) => void) | null;
}

const maxExactNs = 2n ** 52n;

/** Whether `startSecondsColumn` decides which spans start before this time. */
const isSecondBoundary = (timeNs: bigint): boolean => timeNs % nsPerSecond === 0n || timeNs % nsPerSecond === 1n;

/** Reads the cheapest column that decides the steps. Returns null if no span starts in the grid's time range. */
export function* readSegmentSteps(grid: StepGrid, reader: SegmentReader): WaitingJob<SegmentSteps | null> {
  const { minNs, maxNs } = yield* reader.read(startRangeColumn);
  const { fromNs, toNs } = grid.time;
  if (minNs > maxNs || fromNs > maxNs || toNs < minNs) return null;
  if (fromNs <= minNs && toNs >= maxNs && findGridStep(grid, minNs) === findGridStep(grid, maxNs))
    return { first: findGridStep(grid, minNs), count: 1, write: null };
  const isDecidedBySeconds =
    (fromNs <= minNs - nsPerSecond || isSecondBoundary(fromNs)) &&
    (toNs >= maxNs || isSecondBoundary(toNs + 1n)) &&
    (grid.count === 1 || (isSecondBoundary(grid.originNs) && grid.stepNs % nsPerSecond === 0n));
  return findSegmentSteps(grid, yield* reader.read(isDecidedBySeconds ? startSecondsColumn : startColumn));
}

function findSegmentSteps(grid: StepGrid, { words, minNs, maxNs }: StartColumn): SegmentSteps | null {
  const { fromNs, toNs } = intersectTimeRanges(grid.time, { fromNs: minNs, toNs: maxNs });
  if (fromNs > toNs) return null;
  const [first, last] = [findGridStep(grid, fromNs), findGridStep(grid, toNs)];
  const count = last - first + 1;
  if (count === 1 && fromNs === minNs && toNs === maxNs) return { first, count, write: null };
  const baseNs = count === 1 ? fromNs : grid.originNs + BigInt(first) * grid.stepNs;
  // Offsets from the base are exact as doubles, unless the segment's start times are spread over more than 52 days.
  if (toNs - baseNs < maxExactNs) {
    const bounds = {
      baseHigh: Number(baseNs >> 32n),
      baseLow: Number(baseNs & 0xffff_ffffn),
      fromOffset: Number(fromNs - baseNs),
      toOffset: Number(toNs - baseNs),
      stepNs: Number(grid.stepNs),
      lastStep: count - 1,
    };
    return { first, count, write: (target) => writeSteps(words, bounds, target) };
  }
  const write = (target: Int32Array): void => {
    for (let slot = 0; 2 * slot < words.length; slot += 1) {
      const startNs = (BigInt(words[2 * slot + 1] as number) << 32n) | BigInt(words[2 * slot] as number);
      target[slot] = startNs < fromNs || startNs > toNs ? -1 : findGridStep(grid, startNs) - first;
    }
  };
  return { first, count, write };
}

type StepBounds = Readonly<Record<'baseHigh' | 'baseLow' | 'fromOffset' | 'toOffset' | 'stepNs' | 'lastStep', number>>;

function writeSteps(words: Uint32Array, bounds: StepBounds, target: Int32Array): void {
  const { baseHigh, baseLow, fromOffset, toOffset, stepNs, lastStep } = bounds;
  for (let slot = 0, count = words.length >> 1; slot < count; slot += 1) {
    const offset = ((words[2 * slot + 1] as number) - baseHigh) * 2 ** 32 + ((words[2 * slot] as number) - baseLow);
    const step = (offset / stepNs) | 0;
    target[slot] = offset < fromOffset || offset > toOffset ? -1 : step < lastStep ? step : lastStep;
  }
}
