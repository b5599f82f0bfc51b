/**
 * The time steps of a chart. A span counts in the minute of its start (rule S5 in docs/protocol.md), so a chart and a
 * search of the same range cover the same spans. The index has counts for whole minutes. If a time range starts or ends
 * within a minute, the spans of that minute are scanned.
 */
import { dayMs, hourMs, minuteMs, nsPerMinute, nsPerMs } from '../../common/units.ts';
import type { TimeRangeNs } from './time-range.ts';

/** Consecutive steps of equal length. Each starts on a minute boundary and lasts a whole number of minutes. */
export interface TimeSteps {
  /** The start of the first step, in ms since the Unix epoch. */
  readonly fromMs: number;
  readonly stepMs: number;
  readonly count: number;
  /** Only spans that start in this closed range count. It can be narrower than the steps. */
  readonly time: TimeRangeNs;
  /** Whether the client left the step length to the server (see `coarsenSteps`). */
  readonly isAdjustable?: boolean;
}

/** The actual number of steps can differ, because step lengths are rounded. */
const defaultStepCount = 60;

/** Returns steps from the start of the minute of `fromMs` until at least `toMs`. */
export function createStepsBetween(fromMs: number, toMs: number, stepMs: number): TimeSteps {
  const startMs = Math.floor(fromMs / minuteMs) * minuteMs;
  const count = Math.max(1, Math.ceil((toMs - startMs) / stepMs));
  const time = { fromNs: msToNs(startMs), toNs: msToNs(startMs + count * stepMs) - 1n };
  return { fromMs: startMs, stepMs, count, time };
}

/** Like `createStepsBetween`, but only spans in `time` count. `fromMs` lets the first step start before `time`. */
export const createStepsWithin = (
  time: TimeRangeNs,
  stepMs: number,
  fromMs: number = Number(time.fromNs / nsPerMs),
): TimeSteps => ({ ...createStepsBetween(fromMs, Number((time.toNs + nsPerMs - 1n) / nsPerMs), stepMs), time });

/**
 * Time ranges of a day or more get steps of whole hours (see whole-hours.ts). On a busy cluster, aggregating a day of
 * per-minute rollups would exceed the query deadline.
 */
export function chooseDefaultStepMs({ fromNs, toNs }: TimeRangeNs): number {
  const durationMs = Number((toNs - fromNs) / nsPerMs);
  // Ranges are closed, so a whole day can be slightly shorter than 24 hours.
  const unitMs = durationMs + minuteMs >= dayMs ? hourMs : minuteMs;
  return unitMs * Math.max(1, Math.round(durationMs / defaultStepCount / unitMs));
}

/** Returns steps of the default length. Steps of whole hours are aligned to hour boundaries. */
export function createDefaultSteps(time: TimeRangeNs): TimeSteps {
  const stepMs = chooseDefaultStepMs(time);
  const unitMs = stepMs % hourMs === 0 ? hourMs : minuteMs;
  return createStepsWithin(time, stepMs, Math.floor(Number(time.fromNs / nsPerMs) / unitMs) * unitMs);
}

/** Returns a step length that covers a range of `durationMs`, wherever within a minute the range starts. */
export const computeCoveringStepMs = (durationMs: number): number => minuteMs * Math.ceil(durationMs / minuteMs + 1);

export const createSingleStep = (fromMs: number, toMs: number): TimeSteps =>
  createStepsBetween(fromMs, toMs, computeCoveringStepMs(toMs - fromMs));

export const getStepsEndMs = ({ fromMs, stepMs, count }: Omit<TimeSteps, 'time'>): number => fromMs + stepMs * count;

/** Returns the index of the step that contains `ms`, or -1. The last step includes its end, as a search does. */
export function findStepIndex(steps: TimeSteps, ms: number): number {
  const { fromMs, stepMs, count } = steps;
  const step = ms === getStepsEndMs(steps) ? count - 1 : Math.floor((ms - fromMs) / stepMs);
  return step >= 0 && step < count ? step : -1;
}

const msToNs = (ms: number): bigint => BigInt(Math.floor(ms)) * nsPerMs;

/** Classifies minutes as fully covered by a time range, partially covered (edges), or outside it. */
export class MinuteCoverage {
  /** The minutes in [firstMinute, endMinute) are fully covered. */
  readonly #firstMinute: number;
  readonly #endMinute: number;
  /** The covered part of each partially covered minute. */
  readonly edges: readonly TimeRangeNs[];
  readonly #edgeMinutes: readonly number[];

  constructor({ fromNs, toNs }: TimeRangeNs) {
    const firstMinute = (fromNs + nsPerMinute - 1n) / nsPerMinute;
    const endMinute = (toNs + 1n) / nsPerMinute;
    this.#firstMinute = Number(firstMinute);
    this.#endMinute = Number(endMinute);
    const edgeRanges =
      firstMinute > endMinute
        ? [{ fromNs, toNs }]
        : [
            { fromNs, toNs: firstMinute * nsPerMinute - 1n },
            { fromNs: endMinute * nsPerMinute, toNs },
          ];
    this.edges = edgeRanges.filter((range) => range.fromNs <= range.toNs);
    this.#edgeMinutes = this.edges.map((range) => Number(range.fromNs / nsPerMinute));
  }

  /** The range of the fully covered minutes. */
  get fullyCoveredRange(): TimeRangeNs {
    return { fromNs: BigInt(this.#firstMinute) * nsPerMinute, toNs: BigInt(this.#endMinute) * nsPerMinute - 1n };
  }

  isFullyCovered(minute: number): boolean {
    return minute >= this.#firstMinute && minute < this.#endMinute;
  }

  isEdge(minute: number): boolean {
    return this.#edgeMinutes.includes(minute);
  }
}
