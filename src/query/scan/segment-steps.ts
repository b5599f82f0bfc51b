/** Assigns the spans of a segment to time steps, exactly to the nanosecond. */
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { type StartColumn, startColumn, startRangeColumn } from '../../store/segments/columns.ts';
import type { SegmentReader } from '../../store/segments/segment.ts';
import { intersectTimeRanges } from '../time-range.ts';
import { findGridStep, getStepStartNs, type SegmentSteps, type StepGrid } from './step-grid.ts';
import { readTickSteps } from './tick-steps.ts';

const maxExactNs = 2n ** 52n;

/** Reads start times only if their range does not decide the step. Returns null if none is in the grid's time range. */
export function* readSegmentSteps(grid: StepGrid, reader: SegmentReader): WaitingJob<SegmentSteps | null> {
  if (reader.part !== null) return yield* readTickSteps(grid, reader, reader.part);
  const { minNs, maxNs } = yield* reader.read(startRangeColumn);
  const { fromNs, toNs } = grid.time;
  if (minNs > maxNs || fromNs > maxNs || toNs < minNs) return null;
  if (fromNs <= minNs && toNs >= maxNs && findGridStep(grid, minNs) === findGridStep(grid, maxNs))
    return { first: findGridStep(grid, minNs), count: 1, write: null };
  return findSegmentSteps(grid, yield* reader.read(startColumn));
}

function findSegmentSteps(grid: StepGrid, { words, minNs, maxNs }: StartColumn): SegmentSteps | null {
  const { fromNs, toNs } = intersectTimeRanges(grid.time, { fromNs: minNs, toNs: maxNs });
  if (fromNs > toNs) return null;
  const [first, last] = [findGridStep(grid, fromNs), findGridStep(grid, toNs)];
  const count = last - first + 1;
  if (count === 1 && fromNs === minNs && toNs === maxNs) return { first, count, write: null };
  const baseNs = count === 1 ? fromNs : getStepStartNs(grid, first);
  // Few segments span several calendar steps, so those can take the slow path.
  const hasEqualSteps = grid.startsNs === undefined || count === 1;
  // Offsets from the base are exact as doubles, unless the segment's start times are spread over more than 52 days.
  if (hasEqualSteps && toNs - baseNs < maxExactNs) {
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
