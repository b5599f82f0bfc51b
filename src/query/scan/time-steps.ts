/**
 * The steps of a chart. A span counts in the minute of its start, as a search finds it: so a chart has as many spans as the
 * list below it. The index has counts for whole minutes. If a time begins or ends within a minute, the spans of that minute
 * are looked at one by one.
 */
import { hourMs, minuteMs, nsPerMinute, nsPerMs } from '../../common/units.ts';
import type { TimeRangeNs } from '../time-range.ts';

/** Equal steps of time. They begin with a minute, and each one is a whole number of minutes. */
export interface TimeSteps {
  /** ms since the Unix epoch. */
  readonly fromMs: number;
  readonly stepMs: number;
  readonly count: number;
  /** Only spans that start in this time count, both ends included. It is all of the steps, or a part of them. */
  readonly time: TimeRangeNs;
}

/** About how many steps an answer has if nobody says how long they are. */
const stepsByDefault = 60;

/** The steps from `fromMs` to `toMs`, and the rest of the first minute and of the last step. */
export function stepsBetween(fromMs: number, toMs: number, stepMs: number): TimeSteps {
  const begin = Math.floor(fromMs / minuteMs) * minuteMs;
  const count = Math.max(1, Math.ceil((toMs - begin) / stepMs));
  const time = { fromNs: nsOf(begin), toNs: nsOf(begin + count * stepMs) - 1n };
  return { fromMs: begin, stepMs, count, time };
}

/** The same steps, but nothing outside of `time` counts. `fromMs`: the first step can begin before the time. */
export const stepsWithin = (
  time: TimeRangeNs,
  stepMs: number,
  fromMs: number = Number(time.fromNs / nsPerMs),
): TimeSteps => ({ ...stepsBetween(fromMs, Number((time.toNs + nsPerMs - 1n) / nsPerMs), stepMs), time });

/** How long a step is if nobody says it: whole hours if the time is long, because they are counted much faster (whole-hours.ts). */
export function usualStepMs({ fromNs, toNs }: TimeRangeNs): number {
  const wantedMs = Number((toNs - fromNs) / nsPerMs) / stepsByDefault;
  const unitMs = 2 * wantedMs >= hourMs ? hourMs : minuteMs;
  return unitMs * Math.max(1, Math.round(wantedMs / unitMs));
}

/** Such steps. Those of whole hours begin with an hour. */
export function usualSteps(time: TimeRangeNs): TimeSteps {
  const stepMs = usualStepMs(time);
  const unitMs = stepMs % hourMs === 0 ? hourMs : minuteMs;
  return stepsWithin(time, stepMs, Math.floor(Number(time.fromNs / nsPerMs) / unitMs) * unitMs);
}

/** The length of a step that covers a time, wherever in a minute it begins. */
export const wholeStepMs = (lengthMs: number): number => minuteMs * Math.ceil(lengthMs / minuteMs + 1);

/** The same time as one step. */
export const oneStep = (fromMs: number, toMs: number): TimeSteps =>
  stepsBetween(fromMs, toMs, wholeStepMs(toMs - fromMs));

export const endOf = ({ fromMs, stepMs, count }: Omit<TimeSteps, 'time'>): number => fromMs + stepMs * count;

/** The number of the step with this time, or -1. What starts where the last step ends is in it: a search finds it, too. */
export function stepAt(steps: TimeSteps, ms: number): number {
  const { fromMs, stepMs, count } = steps;
  const step = ms === endOf(steps) ? count - 1 : Math.floor((ms - fromMs) / stepMs);
  return step >= 0 && step < count ? step : -1;
}

const nsOf = (ms: number): bigint => BigInt(Math.floor(ms)) * nsPerMs;

/** Which minutes count, and how. */
export class CountedMinutes {
  /** Minutes in [first, end) count whole. */
  readonly #first: number;
  readonly #end: number;
  /** The parts of other minutes that count: one of each. */
  readonly edges: readonly TimeRangeNs[];
  readonly #edgeMinutes: readonly number[];

  constructor({ fromNs, toNs }: TimeRangeNs) {
    const first = (fromNs + nsPerMinute - 1n) / nsPerMinute;
    const end = (toNs + 1n) / nsPerMinute;
    this.#first = Number(first);
    this.#end = Number(end);
    const parts =
      first > end
        ? [{ fromNs, toNs }]
        : [
            { fromNs, toNs: first * nsPerMinute - 1n },
            { fromNs: end * nsPerMinute, toNs },
          ];
    this.edges = parts.filter((part) => part.fromNs <= part.toNs);
    this.#edgeMinutes = this.edges.map((part) => Number(part.fromNs / nsPerMinute));
  }

  /** The time of all that count whole. */
  get whole(): TimeRangeNs {
    return { fromNs: BigInt(this.#first) * nsPerMinute, toNs: BigInt(this.#end) * nsPerMinute - 1n };
  }

  isWhole(minute: number): boolean {
    return minute >= this.#first && minute < this.#end;
  }

  isEdge(minute: number): boolean {
    return this.#edgeMinutes.includes(minute);
  }
}
