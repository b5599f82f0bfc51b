/** Constructors for parameters, and the parameters and response headers that several routes share. */
import { z } from 'zod';
import { rangeNames } from '../../common/calendar.ts';
import { badRequest } from '../../common/errors.ts';
import { findTimeZoneProblem } from '../../common/time-zone.ts';
import {
  getBooleanParameter,
  getRawParameter,
  parseConsistency,
  parseLogIndex,
  parseTraceId,
} from '../parameters/parameters.ts';
import { parseQueryParameter } from '../parameters/query-parameter.ts';
import {
  parseDuration,
  parseOptionalTime,
  parseQueryTimeout,
  parseStepLength,
  parseRequestTime,
} from '../parameters/time-range.ts';
import type { RouteField } from './route.ts';

/**
 * Defines a parameter that is parsed independently of the others. `parse` receives undefined if the parameter is
 * absent, and an array if it is repeated.
 */
export function field<Value>(
  schema: z.ZodType,
  description: string,
  parse: (value: unknown, name: string, nowMs: number) => Value,
): RouteField<Value> {
  return { schema: schema.describe(description), parse: (source, name, nowMs) => parse(source[name], name, nowMs) };
}

/** Returns `value` if it matches `schema`, and otherwise throws `bad-request` with `message`. */
export function validate<Value>(schema: z.ZodType<Value>, value: unknown, message: string): Value {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  throw badRequest(message);
}

export const optionalString = z.string().optional();
export const optionalBoolean = z.boolean().default(false);
export const logIndexSchema = z.int().min(0);

export const pathSegmentField = (description: string): RouteField<string> => field(z.string(), description, String);

/** A string parameter. Its value is null if it is absent. */
export const stringField = (description: string): RouteField<string | null> => ({
  schema: optionalString.describe(description),
  parse: getRawParameter,
});

/** A boolean parameter that also accepts 1 and 0. */
export const booleanField = (description: string): RouteField<boolean> => ({
  schema: optionalBoolean.describe(description),
  parse: getBooleanParameter,
});

/** A boolean parameter that is either `true` or absent. */
export const trueOnlyField = (description: string): RouteField<boolean> =>
  field(z.literal(true).optional(), description, (value, name) => {
    if (value === undefined || value === 'true') return value === 'true';
    throw badRequest(`${name} must be true or omitted`);
  });

/** A parameter that must be one of `values`. The first value is the default. */
export function enumField<const Values extends readonly [string, ...string[]]>(
  values: Values,
  description: string,
): RouteField<Values[number]> {
  const schema = z.enum(values).default(values[0] as never);
  const list = `${values.slice(0, -1).join(', ')} or ${values.at(-1)}`;
  return field(schema, description, (value, name) => validate(schema, value, `${name} must be ${list}`));
}

/** A boolean parameter that accepts only `true` and `false`. */
export const strictBooleanField = (defaultValue: boolean, description: string): RouteField<boolean> =>
  field(z.boolean().default(defaultValue), description, (value, name) => {
    if (value === undefined) return defaultValue;
    if (value === 'true' || value === 'false') return value === 'true';
    throw badRequest(`${name} must be true or false`);
  });

export const positiveIntegerField = (defaultValue: number, max: number, description: string): RouteField<number> => ({
  schema: z.int().min(1).max(max).default(defaultValue).describe(description),
  parse: (source, name) => {
    const value = getRawParameter(source, name);
    if (value === null) return defaultValue;
    if (/^[1-9]\d{0,8}$/.test(value) && Number(value) <= max) return Number(value);
    throw badRequest(`${name} must be a number from 1 to ${max}, got "${value.slice(0, 64)}"`);
  },
});

/** A log index parameter. Its value is null if it is absent. */
export const optionalLogIndexField = (description: string, formatError: (value: unknown) => string) =>
  field(logIndexSchema.optional(), description, (value) =>
    value === undefined ? null : parseLogIndex(value, formatError(value)),
  );

/**
 * A parameter that is accepted but ignored, because clients send it to a whole family of routes, as the web UI does
 * with `consistency`.
 */
export const ignoredField: RouteField<undefined> = { schema: optionalString, parse: () => undefined, isUnused: true };

export const traceId = field(
  z.string(),
  'The trace ID as 32 hexadecimal digits. A UUID, an X-Ray ID or a whole `traceparent` header is also accepted.',
  (value) => parseTraceId(String(value)),
);

export const q = field(
  optionalString,
  'A query in the search language, such as `service:checkout error >200ms`. By default, everything matches.',
  (value) => parseQueryParameter(value),
);

export const consistencySchema = z.enum(['linearizable', 'stale']).optional();
export const consistency = field(
  consistencySchema,
  '`linearizable` (the default in mode `cp`) includes every span that was acknowledged before the request. `stale` (the default in mode `ap`) reads what the node has.',
  parseConsistency,
);

export const timeFormats =
  'Accepts RFC 3339, a relative time such as `now-1h`, or Unix time in seconds, milliseconds, microseconds or nanoseconds.';

/** Nanoseconds since the Unix epoch. Null if absent or empty. */
export const timeField = (description: string): RouteField<bigint | null> =>
  field(optionalString, `${description} ${timeFormats}`, (value, name, nowMs) => parseOptionalTime(name, value, nowMs));

/** The parameters of routes that cover a time range. */
export const timeRange = {
  consistency,
  from: timeField('The start of the time range. Defaults to one hour before its end.'),
  to: timeField('The exclusive end of the time range. Defaults to now.'),
  step: ignoredField,
};

/** The parameters of routes that count the spans of a time range to the nanosecond. */
export const aggregationRange = {
  ...timeRange,
  toInclusive: booleanField('Also count the spans that start exactly at `to`. Gateways use it.'),
};

/** The parameters of routes that follow the calendar. */
export const calendarFields = {
  range: field(
    z.enum(rangeNames).optional(),
    'A calendar range in `timeZone`, instead of `from` and `to`. Weeks start on Monday.',
    (value) =>
      value === undefined || value === ''
        ? null
        : validate(z.enum(rangeNames), value, `range must be one of ${rangeNames.join(', ')}`),
  ),
  timeZone: field(
    optionalString,
    'An IANA time zone such as `Europe/Berlin`, for `range`, for a `from` or `to` without an offset, for steps, and for the times in CSV. Abbreviations such as BST are rejected. Defaults to UTC.',
    (value) => {
      if (value === undefined || value === '') return null;
      const problem = typeof value === 'string' ? findTimeZoneProblem(value) : 'is not a single value';
      if (problem === null) return value as string;
      throw badRequest(
        `timeZone must be an IANA name such as Europe/Berlin, but ${JSON.stringify(value).slice(0, 64)} ${problem}`,
      );
    },
  ),
};

/** The parameters of routes that search for traces. */
export const searchRange = {
  ...timeRange,
  from: timeField('Only spans that started at or after this time match. By default, there is no lower bound.'),
  to: timeField('Only spans that started up to this time match. By default, there is no upper bound.'),
};

/** The parameters of routes that return time series. */
export const timeSeries = {
  ...aggregationRange,
  step: field(
    optionalString,
    'The length of a step, in milliseconds or with a unit, such as `5m`. It must be whole minutes, and divide the range into fewer than 1,440 steps.',
    (value) => (value === undefined ? null : parseStepLength(value)),
  ),
  stepsFrom: field(
    optionalString,
    'The start of the first step, less than one step before `from`. Gateways use it to align the steps of all cells.',
    (value, name) => (value === undefined ? null : parseRequestTime(name, value)),
  ),
};

export const queryTimeout = field(
  optionalString,
  'Run the query until it is done, for at most this long, such as `4m`. `max` is the longest time that `--max-query-time` allows. With `Accept: application/x-ndjson`, lines of progress precede the result. By default, a query stops after about four seconds.',
  parseQueryTimeout,
);

const durationFormats = 'Accepts nanoseconds, or a duration with a unit, such as `200ms`.';
export const durationRange = {
  over: field(optionalString, `Only spans that took longer than this match. ${durationFormats}`, parseDuration),
  upTo: field(optionalString, `Only spans that took at most this long match. ${durationFormats}`, parseDuration),
};

export const nodeHeader = { 'Quorate-Node': 'The node that served the request.' };

export const gapHeaders = {
  'Quorate-Gaps':
    'Every reason why the response may lack data, such as `expired, cell-gone; cell=eu`. Absent if there is none.',
};

export const warningHeader = {
  'Quorate-Warnings':
    'Caveats for display, such as a condition that redaction makes ineffective. They are percent-encoded, and separated by commas.',
};

export const readHeaders = {
  ...nodeHeader,
  'Quorate-Mode': 'The mode of the node: `cp` or `ap`.',
  'Quorate-Consistency': 'The consistency of the read: `linearizable` or `stale`.',
  'Quorate-Applied-Index': 'The last log entry that the node had applied. Absent if several logs were read.',
  'Quorate-Unsettled': 'The members of the `unreplicated` gaps, whose spans may be missing. Prefer `Quorate-Gaps`.',
  ...gapHeaders,
};
