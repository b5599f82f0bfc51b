/** Parses the time and duration parameters of requests: `from`, `to`, `step`, `over` and `upTo`. */
import { type RangeName, resolveNamedRange } from '../../common/calendar.ts';
import { badRequest } from '../../common/errors.ts';
import { durationUnits } from '../../query/language/keywords.ts';
import {
  createStepsWithin,
  type TimeSteps,
  chooseDefaultStepMs,
  createDefaultSteps,
} from '../../query/time/time-steps.ts';
import { hourMs, minuteMs, nsPerMs } from '../../common/units.ts';
import { type TimeRangeMs, type TimeRangeNs, maxTimestampNs } from '../../query/time/time-range.ts';

/** Nanoseconds since the Unix epoch, with `fromNs < toNs`. */
export type RequestedRange = TimeRangeNs;

/** Rounds both ends down. */
export const toRangeMs = ({ fromNs, toNs }: RequestedRange): TimeRangeMs => ({
  fromMs: Number(fromNs / nsPerMs),
  toMs: Number(toNs / nsPerMs),
});

/** Maximum number of steps in a response: one day at one-minute resolution. */
export const maxSteps = 1_440;
/** Unix times in nanoseconds have at least 17 digits from April 1970 on. */
const minNsDigits = 17;

/** Like `resolveRange`, for unparsed parameters. */
export function parseRange(
  parameters: { readonly from?: unknown; readonly to?: unknown },
  nowMs: number,
  lastMs: number | null = null,
): RequestedRange {
  const toNs = parseOptionalTime('to', parameters.to, nowMs);
  return resolveRange({ from: parseOptionalTime('from', parameters.from, nowMs), to: toNs }, nowMs, lastMs);
}

/**
 * Applies the defaults to a time range: the last hour, ending a minute from now because the clocks of senders may be
 * ahead. `lastMs` comes from `last:1h` in a query. If `from` is given too, both bounds apply. Throws `bad-request`.
 */
export function resolveRange(
  { to: requestedToNs, from: requestedFromNs }: { readonly from: bigint | null; readonly to: bigint | null },
  nowMs: number,
  lastMs: number | null = null,
): RequestedRange {
  const nowNs = BigInt(Math.floor(nowMs)) * nsPerMs;
  const toNs = requestedToNs ?? nowNs + BigInt(minuteMs) * nsPerMs;
  const endNs = toNs < nowNs ? toNs : nowNs;
  const subtractFromEnd = (ms: number): bigint => {
    const ns = endNs - BigInt(Math.round(ms)) * nsPerMs;
    return ns > 0n ? ns : 0n;
  };
  const explicitFromNs = requestedFromNs ?? 0n;
  const relativeFromNs = requestedFromNs === null || lastMs !== null ? subtractFromEnd(lastMs ?? hourMs) : 0n;
  const fromNs = explicitFromNs > relativeFromNs ? explicitFromNs : relativeFromNs;
  if (fromNs < toNs) return { fromNs, toNs };
  throw badRequest('invalid time range: "from" must be earlier than "to"');
}

/**
 * Like `resolveRange`, for aggregations and exports. Their `to` is exclusive, so that adjacent ranges add up, unless
 * `toInclusive` is set. Returns a closed range. Throws `bad-request`.
 */
export function resolveAggregationRange(
  { from, to, toInclusive = false }: Parameters<typeof resolveRange>[0] & { readonly toInclusive?: boolean },
  nowMs: number,
  lastMs: number | null = null,
): TimeRangeNs {
  const { fromNs, toNs } = resolveRange({ from, to: to !== null && toInclusive ? to + 1n : to }, nowMs, lastMs);
  return { fromNs, toNs: toNs - 1n };
}

interface NamedRangeParameters {
  readonly range: RangeName | null;
  readonly timeZone: string | null;
  readonly from: bigint | null;
  readonly to: bigint | null;
}

/** Replaces a named range such as `yesterday` with its bounds. Throws `bad-request`. */
export function expandNamedRange(
  { range, timeZone, from, to }: NamedRangeParameters,
  nowMs: number,
): Pick<NamedRangeParameters, 'from' | 'to'> {
  if (range === null) return { from, to };
  if (from !== null || to !== null)
    throw badRequest('range cannot be combined with "from" or "to": use one or the other');
  const { fromMs, toMs } = resolveNamedRange(range, timeZone ?? 'UTC', nowMs);
  return { from: BigInt(Math.max(0, fromMs)) * nsPerMs, to: BigInt(Math.max(0, toMs)) * nsPerMs };
}

/** Returns null if the value is absent or empty, as in the unfilled field of a form. */
export const parseOptionalTime = (name: string, value: unknown, nowMs: number): bigint | null =>
  value === undefined || value === '' ? null : parseRequestTime(name, value, nowMs);

/**
 * Returns nanoseconds since the Unix epoch. Accepts Unix time in s, ms, µs or ns, RFC 3339 with an optional zone (UTC
 * by default), and relative times such as `now-1h`. Throws `bad-request`.
 */
export function parseRequestTime(name: string, value: unknown, nowMs: number | null = null): bigint {
  const text = typeof value === 'string' ? value.trim() : '';
  const ns = parseUnixTime(text) ?? parseDateTime(text) ?? (nowMs === null ? null : parseRelativeTime(text, nowMs));
  // Clamp the result, because some clients send 0001-01-01 for an unset time.
  if (ns !== null) return ns < 0n ? 0n : ns < maxTimestampNs ? ns : maxTimestampNs;
  throw badRequest(
    `${name} must be a time such as 2026-12-21T13:52:00Z, 1798552320 or 1798552320000000000, got ${JSON.stringify(value).slice(0, 64)}`,
  );
}

/**
 * Infers the unit from the number of integer digits. Since 1973, a Unix time in seconds has 9 to 11 digits, and each
 * smaller unit adds 3 digits.
 */
function parseUnixTime(text: string): bigint | null {
  const [, integerDigits = '', fraction = '', exponent = '0'] =
    /^(\d{1,20})(?:\.(\d*))?(?:e\+?(\d{1,2}))?$/i.exec(text) ?? [];
  if (integerDigits === '') return null;
  const paddedFraction = fraction.padEnd(Number(exponent), '0');
  const digits = `${integerDigits}${paddedFraction.slice(0, Number(exponent))}`;
  if (/^0+$/.test(digits)) return 0n;
  const nsScaleExponent = digits.length >= minNsDigits ? 0 : digits.length >= 15 ? 3 : digits.length >= 12 ? 6 : 9;
  if (digits.length < 9 || digits.length > 20) return null;
  return BigInt(digits + paddedFraction.slice(Number(exponent)).padEnd(nsScaleExponent, '0').slice(0, nsScaleExponent));
}

/** Also accepts a space before the zone offset, which is how an unescaped plus sign arrives. */
function parseDateTime(text: string): bigint | null {
  const [
    ,
    day = '',
    hourAndMinute = '00:00',
    second = ':00',
    fraction = '',
    sign = '+',
    offsetHours = '00',
    offsetMinutes = '00',
  ] =
    /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d)?(?:[.,](\d{1,9})\d*)?)?(?: ?(?:Z|UTC|GMT)|([+ -])(\d\d):?(\d\d)?)?$/i.exec(
      text,
    ) ?? [];
  // oxlint-disable-next-line no-restricted-globals -- Parses a string without reading the clock.
  const parseInZone = (zone: string): number => Date.parse(`${day}T${hourAndMinute}${second}${zone}`);
  const ms = parseInZone(`${sign === '-' ? '-' : '+'}${offsetHours}:${offsetMinutes}`);
  if (Number.isNaN(ms)) return null;
  // oxlint-disable-next-line no-restricted-globals -- JavaScript would parse February 30 as March 2.
  const isValidDate = new Date(parseInZone('Z')).toISOString().startsWith(day);
  return isValidDate || hourAndMinute.startsWith('24') ? BigInt(ms) * nsPerMs + BigInt(fraction.padEnd(9, '0')) : null;
}

/** Grafana's syntax: `now`, `now-1h`, and `now-1h/m` or `now-7d/h` to round down to the minute or hour. */
function parseRelativeTime(text: string, nowMs: number): bigint | null {
  const [match, count = '0', unit = 's', roundingUnit] = /^now(?:-(\d{1,6})([smhdw]))?(?:\/([mh]))?$/.exec(text) ?? [];
  const ns = BigInt(Math.floor(nowMs)) * nsPerMs - BigInt(count) * (durationUnits.get(unit) ?? 0n);
  if (match === undefined || ns <= 0n || /-0+[a-z]/.test(text)) return null;
  return roundingUnit === undefined ? ns : ns - (ns % (durationUnits.get(roundingUnit) ?? 1n));
}

/** Returns the requested length of a step in milliseconds. Throws `bad-request`. */
export function parseStepLength(step: unknown): number {
  const stepMs = typeof step === 'string' ? (parseDurationNs(step, nsPerMs) ?? 0n) / nsPerMs : 0n;
  if (stepMs > 0n) return Number(stepMs);
  throw badRequest(
    `step must be a positive duration such as 1m or 60000 (milliseconds), got ${JSON.stringify(step).slice(0, 64)}`,
  );
}

/** Rounds a step up to whole minutes, and raises it until the range has at most `maxSteps` steps. */
function fitStepMs(stepMs: number | null, range: RequestedRange): number {
  if (stepMs === null) return chooseDefaultStepMs(range);
  const minStepMs = roundUpToMinutes(Number((range.toNs - range.fromNs) / nsPerMs) / (maxSteps - 1));
  return Math.max(minStepMs, roundUpToMinutes(stepMs));
}

/** Returns the length of a step of Jaeger's charts in milliseconds, which can exceed the requested one. Throws `bad-request`. */
export const parseStep = (step: unknown, range: RequestedRange): number =>
  fitStepMs(step === undefined ? null : parseStepLength(step), range);

/**
 * Divides a range into steps. `stepsFrom` is the start of the first step, which a gateway sets so that all of its cells
 * use the same steps. Throws `bad-request`.
 */
export function resolveSteps(
  { step, stepsFrom: firstStepNs }: { readonly step: number | null; readonly stepsFrom: bigint | null },
  range: RequestedRange,
): TimeSteps {
  if (step === null && firstStepNs === null) return createDefaultSteps(range);
  const stepMs = fitStepMs(step, range);
  if (step !== null && step !== stepMs)
    throw badRequest(
      `step must be whole minutes, and divide the time range into fewer than ${maxSteps} steps: use step=${stepMs / minuteMs}m, or /api/v1/aggregate`,
    );
  if (firstStepNs === null) return createStepsWithin(range, stepMs);
  if (firstStepNs <= range.fromNs && firstStepNs + BigInt(stepMs) * nsPerMs > range.fromNs)
    return createStepsWithin(range, stepMs, Number(firstStepNs / nsPerMs));
  throw badRequest('stepsFrom must be less than one step before "from"');
}

/** Parses a bare number of `unitNs`, or a duration with a unit such as `1.5s`. Returns null if it is invalid. */
function parseDurationNs(text: string, unitNs: bigint): bigint | null {
  if (/^\d{1,19}$/.test(text)) return BigInt(text) * unitNs;
  const [, integerDigits = '', fraction = '', unit = ''] = /^(\d{1,15})(?:\.(\d{1,9}))?([a-zµμ]+)$/.exec(text) ?? [];
  const nsPerUnit = durationUnits.get(unit);
  return nsPerUnit === undefined
    ? null
    : (BigInt(integerDigits + fraction) * nsPerUnit) / 10n ** BigInt(fraction.length);
}

const roundUpToMinutes = (ms: number): number => minuteMs * Math.max(1, Math.ceil(ms / minuteMs));

/** Returns nanoseconds, or null if the value is absent. Throws `bad-request`. */
export function parseDuration(value: unknown, name: string): bigint | null {
  if (value === undefined) return null;
  const ns = typeof value === 'string' ? parseDurationNs(value, 1n) : null;
  if (ns !== null) return ns;
  throw badRequest(
    `${name} must be a duration such as 200ms or 200000000 (nanoseconds), got ${JSON.stringify(value).slice(0, 64)}`,
  );
}

/** Returns milliseconds, which are infinite for `max`, or null if the parameter is absent. Throws `bad-request`. */
export function parseQueryTimeout(value: unknown): number | null {
  if (value === undefined || value === '') return null;
  if (value === 'max') return Infinity;
  // A number alone means seconds in some APIs, and milliseconds in others.
  const timeoutNs = typeof value === 'string' && /\D$/.test(value) ? parseDurationNs(value, nsPerMs) : null;
  if (timeoutNs !== null && timeoutNs >= nsPerMs) return Number(timeoutNs / nsPerMs);
  throw badRequest(`timeout must be a duration such as 30s or 4m, or max, got ${JSON.stringify(value).slice(0, 64)}`);
}
