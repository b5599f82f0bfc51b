/** The range, step and time zone that an aggregation or an export has used. */
import { number, object, string } from './object.ts';

export const reportScope = object({
  fromMs: [number.nullable(), 'The start of the time range, in Unix milliseconds, or null if it has none.'],
  toMs: [number.nullable(), 'The exclusive end of the time range, or null if it has none.'],
  step: [string.nullable(), 'The step, such as `2h` or `1d`, or null if there are no steps.'],
  timeZone: [string, 'The zone of calendar ranges, steps and formatted times.'],
});
