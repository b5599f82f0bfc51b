/** The parameters `from`, `to`, `step`, `over` and `upTo` of requests that ask about a time, or about durations. */
import { badRequest } from '../../common/errors.ts';
import type { DurationRange } from '../../query/language/counted-spans.ts';
import { units } from '../../query/language/query-words.ts';
import { stepsWithin, type TimeSteps, usualStepMs, usualSteps } from '../../query/scan/time-steps.ts';

/** ns since the Unix epoch; `fromNs < toNs`. */
export interface AskedRange {
  readonly fromNs: bigint;
  readonly toNs: bigint;
}

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
const nsPerMs = 1_000_000n;
/** The most steps in one answer: a day by the minute. */
export const stepsMax = 1_440;
/** Times in ns have 17 digits or more from April 1970 on. */
const nsDigitsMin = 17;
/** OTLP has no later time. */
export const latestNs = (1n << 64n) - 1n;

/**
 * Without `from` and `to`: the last hour. It ends a minute from now, because the clocks of the senders may be ahead.
 * `lastMs` is what `last:1h` in a query says. With `from`, both hold. Throws `bad-request`.
 */
export function parseRange(
  given: { readonly from?: unknown; readonly to?: unknown },
  nowMs: number,
  lastMs: number | null = null,
): AskedRange {
  // Forms send all their fields.
  const [from, to] = [given.from, given.to].map((time) => (time === '' ? undefined : time));
  const nowNs = BigInt(Math.floor(nowMs)) * nsPerMs;
  const toNs = to === undefined ? nowNs + BigInt(minuteMs) * nsPerMs : parseTime('to', to, nowMs);
  const endNs = toNs < nowNs ? toNs : nowNs;
  const beforeEnd = (ms: number): bigint => {
    const ns = endNs - BigInt(Math.round(ms)) * nsPerMs;
    return ns > 0n ? ns : 0n;
  };
  const givenNs = from === undefined ? 0n : parseTime('from', from, nowMs);
  const lastNs = from === undefined || lastMs !== null ? beforeEnd(lastMs ?? hourMs) : 0n;
  const fromNs = givenNs > lastNs ? givenNs : lastNs;
  if (fromNs < toNs) return { fromNs, toNs };
  throw badRequest('from must be earlier than to: correct one of them');
}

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
  const ns = BigInt(Math.floor(nowMs)) * nsPerMs - BigInt(count) * (units.get(unit) ?? 0n);
  if (whole === undefined || ns <= 0n || /-0+[a-z]/.test(text)) return null;
  return roundedTo === undefined ? ns : ns - (ns % (units.get(roundedTo) ?? 1n));
}

/**
 * The length of a step in ms: a whole number of minutes, and so long that the range has at most `stepsMax` steps. So it can
 * be longer than the request asks. Throws `bad-request`.
 */
export function parseStep(step: unknown, range: AskedRange): number {
  if (step === undefined) return usualStepMs(range);
  const leastMs = wholeMinutes(Number((range.toNs - range.fromNs) / nsPerMs) / (stepsMax - 1));
  const askedMs = typeof step === 'string' ? (lengthIn(step, nsPerMs) ?? 0n) / nsPerMs : 0n;
  if (askedMs > 0n) return Math.max(leastMs, wholeMinutes(Number(askedMs)));
  throw badRequest(
    `step ${JSON.stringify(step).slice(0, 64)} is not a length of time: give milliseconds, for example 60000, or 1m`,
  );
}

/**
 * The steps of an answer. `stepsFrom` says when the first one begins, if that is before `from`: a gateway asks all cells for the
 * same steps. Throws `bad-request`.
 */
export function stepsIn(
  { step, stepsFrom }: { readonly step?: unknown; readonly stepsFrom?: unknown },
  range: AskedRange,
): TimeSteps {
  if (step === undefined && stepsFrom === undefined) return usualSteps(range);
  const stepMs = parseStep(step, range);
  if (stepsFrom === undefined) return stepsWithin(range, stepMs);
  const firstNs = parseTime('stepsFrom', stepsFrom);
  if (firstNs <= range.fromNs && firstNs + BigInt(stepMs) * nsPerMs > range.fromNs)
    return stepsWithin(range, stepMs, Number(firstNs / nsPerMs));
  throw badRequest('stepsFrom must be before from, by less than a step: correct it, or leave it out');
}

/** In ns: a number of `unitNs`, or as the query language writes it, for example `1.5s`. null: it is none. */
function lengthIn(text: string, unitNs: bigint): bigint | null {
  if (/^\d{1,19}$/.test(text)) return BigInt(text) * unitNs;
  const [, whole = '', fraction = '', unit = ''] = /^(\d{1,15})(?:\.(\d{1,9}))?([a-zµμ]+)$/.exec(text) ?? [];
  const size = units.get(unit);
  return size === undefined ? null : (BigInt(whole + fraction) * size) / 10n ** BigInt(fraction.length);
}

const wholeMinutes = (ms: number): number => minuteMs * Math.max(1, Math.ceil(ms / minuteMs));

/** Throws `bad-request`. */
export function parseDurations({ over, upTo }: { readonly over?: unknown; readonly upTo?: unknown }): DurationRange {
  const parse = (name: string, value: unknown): bigint | null => {
    if (value === undefined) return null;
    const ns = typeof value === 'string' ? lengthIn(value, 1n) : null;
    if (ns !== null) return ns;
    throw badRequest(`${name} must be a duration, for example 200ms, or 200000000 (nanoseconds)`);
  };
  return { overNs: parse('over', over), upToNs: parse('upTo', upTo) };
}
