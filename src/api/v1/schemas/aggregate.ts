/** The response of the aggregation API. */
import { z } from 'zod';
import type { AggregateResponse } from '../../../common/aggregate-response.ts';
import { measureUnits } from '../../../common/measures.ts';
import { boolean, integer, number, numbers, object, schemaFor, string, strings } from './object.ts';
import { reportScope } from './report-scope.ts';
import { accuracy } from './statistics.ts';

const values = z.array(z.union([number, string, z.null()]));
const unit = [z.enum(measureUnits), '`ratio` is from 0 to 1, and `number` has the unit of the attribute.'] as const;
const missing = [integer, 'The number of matching spans that lack a usable value.'] as const;

const rowFields = {
  spans: [integer, 'The number of spans.'],
  values: [
    values,
    'The value of each measure over the whole time range, or null if there is nothing to measure. An integer beyond 2^53 is a decimal string.',
  ],
  series: [z.array(values).optional(), 'For each measure, its value in each step. Present only with `step`.'],
  query: [string.nullable(), 'A query for these spans, or null if it would be too long or cannot be expressed.'],
} as const;

export const aggregateRow = object(rowFields);

export const aggregateResult = schemaFor<AggregateResponse>()(
  object({
    fromMs: [number, 'The start of the first step, or else of the time range, in milliseconds since the Unix epoch.'],
    toMs: [number, 'The exclusive end of the time range, in milliseconds since the Unix epoch.'],
    stepMs: [
      number.nullable(),
      'The length of a step in milliseconds, or null if none was requested. Calendar steps can be shorter or longer.',
    ],
    timeZone: [string.optional(), 'The time zone of the request. It is `UTC` for steps of months without one.'],
    stepStartsMs: [
      numbers.optional(),
      'The start of each step, in milliseconds since the Unix epoch. Present with `timeZone` and `step`.',
    ],
    by: [z.array(object({ name: [string, 'The field or attribute.'], missing })), 'The grouping keys.'],
    measures: [
      z.array(
        object({
          name: [string, 'The measure, such as `p99(duration)`.'],
          unit,
          isApproximate: [
            boolean,
            'Whether any of its values is an estimate, has lost digits, or is uncertain, for example because of resent spans.',
          ],
          missing,
        }),
      ),
      'The measures, in the order of `values` and `series`.',
    ],
    groups: [
      z.array(
        object({
          key: [z.array(string.nullable()), 'The value of each grouping key, or null if the spans lack it.'],
          ...rowFields,
        }),
      ),
      'The top groups, in the requested order. Empty without `by`.',
    ],
    others: [aggregateRow.nullable(), 'The spans that are in none of the listed groups, or null if there are none.'],
    total: [aggregateRow, 'All matching spans.'],
    groupCount: [integer, 'The number of groups, including those in `others`.'],
    heatmap: [
      object({
        unit,
        bounds: [numbers, 'Bucket n holds the values over `bounds[n]` and up to `bounds[n + 1]`.'],
        counts: [z.array(numbers), 'For each step, the number of spans in each bucket.'],
        missing,
      }).optional(),
      'The distribution of the values of `heatmap`, over all matching spans.',
    ],
    counted: [accuracy, 'Whether each span was counted exactly once, or else bounds on their number.'],
    isComplete: [boolean, 'False if matching spans may be missing. `warnings` then gives the reasons.'],
    notSearched: [
      z.array(
        object({
          fromMs: [number, 'The start, in milliseconds since the Unix epoch.'],
          toMs: [number, 'The end, in milliseconds since the Unix epoch.'],
          reason: [z.enum(['expired', 'timeout']), 'Whether the spans have left the log, or the query timed out.'],
        }),
      ),
      'The parts of the time range in which some or all spans were not read.',
    ],
    scope: [reportScope.optional(), 'What the result covers. Absent in partial results.'],
    warnings: [strings, 'Why the result is incomplete or uncertain, for display.'],
  }),
);

export const queryWarnings = object({ warnings: [strings, 'The findings, for display.'] });
