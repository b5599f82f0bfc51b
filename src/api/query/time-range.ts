/** The parameters `from`, `to`, `step`, `over` and `upTo` of requests that ask about a time, or about durations. */
import { badRequest } from '../../common/errors.ts';
import { durationUnits } from '../../query/language/keywords.ts';
import {
  createStepsWithin,
  type TimeSteps,
  chooseDefaultStepMs,
  createDefaultSteps,
} from '../../query/scan/time-steps.ts';
import { hourMs, minuteMs, nsPerMs } from '../../common/units.ts';

/** ns since the Unix epoch; `fromNs < toNs`. */
export interface AskedRange {
  readonly fromNs: bigint;
  readonly toNs: bigint;
}

/** The most steps in one answer: a day by the minute. */
export const stepsMax = 1_440;
/** Times in ns have 17 digits or more from April 1970 on. */
const nsDigitsMin = 17;
/** OTLP has no later time. */
export const latestNs = (1n << 64n) - 1n;

/** Like `resolveRange`, for unparsed parameters. */
export function parseRange(
  given: { readonly from?: unknown; readonly to?: unknown },
  nowMs: number,
  lastMs: number | null = null,
): AskedRange {
  const to = parseOptionalTime('to', given.to, nowMs);
  return resolveRange({ from: parseOptionalTime('from', given.from, nowMs), to }, nowMs, lastMs);
}

/**
 * Applies the defaults to a time range: the last hour, ending a minute from now because the clocks of senders may be ahead. `lastMs`
 * comes from `last:1h` in a query. If `from` is given too, both bounds apply. Throws `bad-request`.
 */
export function resolveRange(
  { to, from }: { readonly from: bigint | null; readonly to: bigint | null },
  nowMs: number,
  lastMs: number | null = null,
): AskedRange {
  const nowNs = BigInt(Math.floor(nowMs)) * nsPerMs;
  const toNs = to ?? nowNs + BigInt(minuteMs) * nsPerMs;
  const endNs = toNs < nowNs ? toNs : nowNs;
  const beforeEnd = (ms: number): bigint => {
    const ns = endNs - BigInt(Math.round(ms)) * nsPerMs;
    return ns > 0n ? ns : 0n;
  };
  const givenNs = from ?? 0n;
  const lastNs = from === null || lastMs !== null ? beforeEnd(lastMs ?? hourMs) : 0n;
  const fromNs = givenNs > lastNs ? givenNs : lastNs;
  if (fromNs < toNs) return { fromNs, toNs };
  throw badRequest('from must be earlier than to: correct one of them');
}

/** Returns null if the value is absent or empty, as in the unfilled field of a form. */
export const parseOptionalTime = (name: string, value: unknown, nowMs: number): bigint | null =>
  value === undefined || value === '' ? null : parseTime(name, value, nowMs);

/**
 * ns since the epoch, from a time in any form that has one meaning: a number in s, ms, us or ns, RFC 3339 with and without a
 * zone (UTC), `now-1h`. Throws `bad-request`.
 */
export function parseTime(name: string, value: unknown, nowMs: number | null = null): bigint {
  const text = typeof value === 'string' ? value.trim() : '';
  const ns = numberNs(text) ?? dateNs(text) ?? (nowMs === null ? null : ageNs(text, nowMs));
  // Programs send 0001-01-01 for no time.
  if (ns !== null) return ns < 0n ? 0n : ns < latestNs ? ns : latestNs;
  throw badRequest(
    `${name} ${JSON.stringify(value).slice(0, 64)} is not a time: use one of these forms, for example 2026-12-21T13:52:00Z, 1798552320 or 1798552320000000000`,
  );
}

/** The unit follows from the digits before the point: from 1973 on, seconds have 9 to 11, and each smaller unit has 3 more. */
function numberNs(text: string): bigint | null {
  const [, whole = '', fraction = '', exponent = '0'] = /^(\d{1,20})(?:\.(\d*))?(?:e\+?(\d{1,2}))?$/i.exec(text) ?? [];
  if (whole === '') return null;
  const shifted = fraction.padEnd(Number(exponent), '0');
  const digits = `${whole}${shifted.slice(0, Number(exponent))}`;
  if (/^0+$/.test(digits)) return 0n;
  const power = digits.length >= nsDigitsMin ? 0 : digits.length >= 15 ? 3 : digits.length >= 12 ? 6 : 9;
  if (digits.length < 9 || digits.length > 20) return null;
  return BigInt(digits + shifted.slice(Number(exponent)).padEnd(power, '0').slice(0, power));
}

/** A plus sign that a client did not escape arrives as a space. */
function dateNs(text: string): bigint | null {
  const [, day = '', minute = '00:00', second = ':00', fraction = '', sign = '+', hours = '00', minutes = '00'] =
    /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d)?(?:[.,](\d{1,9})\d*)?)?(?: ?(?:Z|UTC|GMT)|([+ -])(\d\d):?(\d\d)?)?$/i.exec(
      text,
    ) ?? [];
  // oxlint-disable-next-line no-restricted-globals -- It reads a text, not the clock.
  const read = (zone: string): number => Date.parse(`${day}T${minute}${second}${zone}`);
  const ms = read(`${sign === '-' ? '-' : '+'}${hours}:${minutes}`);
  // oxlint-disable-next-line no-restricted-globals -- JavaScript reads 30 February as 2 March.
  const isOnCalendar = Number.isFinite(ms) && new Date(read('Z')).toISOString().startsWith(day);
  return isOnCalendar || minute.startsWith('24') ? BigInt(ms) * nsPerMs + BigInt(fraction.padEnd(9, '0')) : null;
}

/** As Grafana writes it: `now`, `now-1h`, and `now-1h/m` or `now-7d/h` for the beginning of that minute or hour. */
function ageNs(text: string, nowMs: number): bigint | null {
  const [whole, count = '0', unit = 's', roundedTo] = /^now(?:-(\d{1,6})([smhdw]))?(?:\/([mh]))?$/.exec(text) ?? [];
  const ns = BigInt(Math.floor(nowMs)) * nsPerMs - BigInt(count) * (durationUnits.get(unit) ?? 0n);
  if (whole === undefined || ns <= 0n || /-0+[a-z]/.test(text)) return null;
  return roundedTo === undefined ? ns : ns - (ns % (durationUnits.get(roundedTo) ?? 1n));
}

/** Returns the requested length of a step in milliseconds. Throws `bad-request`. */
export function parseStepLength(step: unknown): number {
  const stepMs = typeof step === 'string' ? (lengthIn(step, nsPerMs) ?? 0n) / nsPerMs : 0n;
  if (stepMs > 0n) return Number(stepMs);
  throw badRequest(
    `step ${JSON.stringify(step).slice(0, 64)} is not a length of time: give milliseconds, for example 60000, or 1m`,
  );
}

/** Rounds a step up to whole minutes, and raises it until the range has at most `stepsMax` steps. */
function fitStep(stepMs: number | null, range: AskedRange): number {
  if (stepMs === null) return chooseDefaultStepMs(range);
  const leastMs = wholeMinutes(Number((range.toNs - range.fromNs) / nsPerMs) / (stepsMax - 1));
  return Math.max(leastMs, wholeMinutes(stepMs));
}

/** Returns the effective length of a step in milliseconds, which can exceed the requested one. Throws `bad-request`. */
export const parseStep = (step: unknown, range: AskedRange): number =>
  fitStep(step === undefined ? null : parseStepLength(step), range);

/** Divides a range into steps. A gateway aligns the steps of its cells with `stepsFrom`. Throws `bad-request`. */
export function resolveSteps(
  { step, stepsFrom: firstNs }: { readonly step: number | null; readonly stepsFrom: bigint | null },
  range: AskedRange,
): TimeSteps {
  if (step === null && firstNs === null) return createDefaultSteps(range);
  const stepMs = fitStep(step, range);
  if (firstNs === null) return createStepsWithin(range, stepMs);
  if (firstNs <= range.fromNs && firstNs + BigInt(stepMs) * nsPerMs > range.fromNs)
    return createStepsWithin(range, stepMs, Number(firstNs / nsPerMs));
  throw badRequest('stepsFrom must be before from, by less than a step: correct it, or leave it out');
}

/** In ns: a number of `unitNs`, or as the query language writes it, for example `1.5s`. null: it is none. */
function lengthIn(text: string, unitNs: bigint): bigint | null {
  if (/^\d{1,19}$/.test(text)) return BigInt(text) * unitNs;
  const [, whole = '', fraction = '', unit = ''] = /^(\d{1,15})(?:\.(\d{1,9}))?([a-zµμ]+)$/.exec(text) ?? [];
  const size = durationUnits.get(unit);
  return size === undefined ? null : (BigInt(whole + fraction) * size) / 10n ** BigInt(fraction.length);
}

const wholeMinutes = (ms: number): number => minuteMs * Math.max(1, Math.ceil(ms / minuteMs));

/** Returns nanoseconds, or null if the value is absent. Throws `bad-request`. */
export function parseDuration(value: unknown, name: string): bigint | null {
  if (value === undefined) return null;
  const ns = typeof value === 'string' ? lengthIn(value, 1n) : null;
  if (ns !== null) return ns;
  throw badRequest(`${name} must be a duration, for example 200ms, or 200000000 (nanoseconds)`);
}
