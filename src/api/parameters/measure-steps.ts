/** Chooses the time steps of `GET /api/v1/aggregate`: of a fixed length, or following the calendar of a time zone. */
import {
  type CalendarStep,
  formatCalendarStep,
  getNominalStepMs,
  listCalendarStarts,
  parseCalendarStep,
} from '../../common/calendar.ts';
import { toWallMs } from '../../common/time-zone.ts';
import { dayMs, hourMs, minuteMs, nsPerMs } from '../../common/units.ts';
import { createMeasureGrid, type MeasureQuery, type ZonedSteps } from '../../query/measure/measure-plan.ts';
import { listStepStartsMs } from '../../query/time/step-grid.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import { maxSteps, parseStepLength } from './time-range.ts';

/** A number is a length in milliseconds. */
export type RequestedStep = number | 'auto' | CalendarStep;

type MeasureSteps = Pick<MeasureQuery, 'stepMs' | 'zonedSteps'>;

export interface StepBounds {
  readonly maxSteps: number;
  /** A fixed step is rounded up to a multiple of this. */
  readonly unitMs: number;
}

export const chartStepBounds: StepBounds = { maxSteps, unitMs: 1_000 };
/** Each start of a calendar step takes several slow conversions. This covers every day from 1970 to 2037. */
const maxCalendarSteps = 25_000;

/** Returns null if the value is absent or empty. Throws `bad-request`. */
export function parseMeasureStep(value: unknown): RequestedStep | null {
  if (value === undefined || value === '') return null;
  if (value === 'auto') return value;
  return (typeof value === 'string' ? parseCalendarStep(value) : null) ?? parseStepLength(value);
}

/** Without a zone, days and weeks have a fixed length, and months are those of UTC. */
export function resolveMeasureSteps(
  step: RequestedStep,
  time: TimeRangeNs,
  timeZone: string | null,
  bounds = chartStepBounds,
): MeasureSteps {
  const rangeMs = Math.max(1, Number((time.toNs + 1n - time.fromNs) / nsPerMs));
  const [fromMs, toMs] = [Number(time.fromNs / nsPerMs), Number(time.toNs / nsPerMs) + 1];
  if (typeof step === 'object' && (timeZone !== null || step.unit === 'mo')) {
    const maxCount = Math.min(bounds.maxSteps, maxCalendarSteps);
    const count = Math.max(step.count, Math.ceil(rangeMs / maxCount / getNominalStepMs({ ...step, count: 1 })));
    const [zone, fitted] = [timeZone ?? 'UTC', { ...step, count }];
    const startsMs = listCalendarStarts(zone, fitted, fromMs, toMs);
    return toMeasureSteps(time, getNominalStepMs(fitted), {
      timeZone: zone,
      step: formatCalendarStep(fitted),
      startsMs,
    });
  }
  const stepMs = chooseStepMs(typeof step === 'object' ? getNominalStepMs(step) : step, rangeMs, bounds);
  if (timeZone === null || stepMs % hourMs !== 0) return { stepMs };
  // A client that asks for `24h` gets that length, but a length that the server chooses is a number of days.
  if (stepMs % dayMs === 0 && stepMs !== step)
    return resolveMeasureSteps({ unit: 'd', count: stepMs / dayMs }, time, timeZone, bounds);
  // The hours of a zone such as Asia/Kolkata do not start with those of UTC.
  const originMs = fromMs - ((toWallMs(timeZone, fromMs) + dayMs) % hourMs);
  const startsMs = Array.from({ length: Math.ceil((toMs - originMs) / stepMs) }, (_, i) => originMs + i * stepMs);
  return toMeasureSteps(time, stepMs, { timeZone, step: String(stepMs), startsMs });
}

/** Prefers fixed steps if they are the same, because cells of all versions can compute those in one request. */
function toMeasureSteps(time: TimeRangeNs, stepMs: number, zonedSteps: ZonedSteps): MeasureSteps {
  const isFixed = listStepStartsMs(createMeasureGrid({ time, stepMs })).join() === zonedSteps.startsMs.join();
  return isFixed ? { stepMs } : { stepMs, zonedSteps };
}

const maxAutoSteps = 100;
const roundStepsMs = [
  ...[1_000, minuteMs].flatMap((unitMs) => [1, 2, 5, 10, 15, 30].map((count) => count * unitMs)),
  ...[1, 2, 3, 6, 12].map((count) => count * hourMs),
];

const roundStepUp = (ms: number): number =>
  roundStepsMs.find((stepMs) => stepMs >= ms) ?? dayMs * Math.ceil(ms / dayMs);

/** It is idempotent, so the cells of a gateway use the step that the gateway has chosen. */
function chooseStepMs(step: number | 'auto', rangeMs: number, bounds: StepBounds): number {
  if (step === 'auto') return roundStepUp(rangeMs / maxAutoSteps);
  // The upper bound keeps the arithmetic on absurd steps exact.
  const stepMs = Math.min(bounds.unitMs * Math.ceil(step / bounds.unitMs), 1e6 * dayMs);
  return stepMs * bounds.maxSteps >= rangeMs ? stepMs : roundStepUp(rangeMs / bounds.maxSteps);
}
