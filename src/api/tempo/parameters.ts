/** Parses the query parameters of Tempo's API. All functions throw `bad-request` for invalid input. */
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { nsPerHour, nsPerMs, nsPerSecond } from '../../common/units.ts';
import { allTime, type TimeRangeNs } from '../../query/time/time-range.ts';
import { parseTraceql } from '../../query/traceql/parse.ts';
import type { TraceqlQuery } from '../../query/traceql/ast.ts';
import { parseTraceqlDuration, TraceqlError, unquoteString } from '../../query/traceql/lexer.ts';
import { type RawParameters, getStringParameter } from '../parameters/parameters.ts';
import { parseRequestTime } from '../parameters/time-range.ts';

const defaultTraceLimit = 20;
const defaultSpansPerSet = 3;
const maxSpansPerSet = 100;

export function parseCountParameter(query: RawParameters, name: string, defaultValue: number): number {
  const text = getStringParameter(query, name);
  if (text === null) return defaultValue;
  if (/^\d{1,12}$/.test(text)) return Number(text);
  throw badRequest(`invalid ${name}: ${JSON.stringify(text.slice(0, 64))} is not a non-negative integer`);
}

/** Nanoseconds since the Unix epoch. */
export interface TempoTimeRange {
  readonly startNs: bigint;
  readonly endNs: bigint;
}

/** Parses RFC 3339, or a Unix time whose unit is inferred from its length. Returns null if it is absent, empty or 0. */
function parseTimestampNs(query: RawParameters, name: string): bigint | null {
  const text = getStringParameter(query, name);
  if (text === null || /^0+$/.test(text)) return null;
  return /^\d{1,8}$/.test(text) ? BigInt(text) * nsPerSecond : parseRequestTime(name, text);
}

function parseSinceNs(query: RawParameters): bigint | null {
  const text = getStringParameter(query, 'since');
  return text === null ? null : parseTempoDurationNs('since', text);
}

/** Parses a duration such as `30s`, or a number of seconds. */
export function parseTempoDurationNs(name: string, text: string): bigint {
  if (/^\d{1,9}(?:\.\d{1,9})?$/.test(text)) return BigInt(Math.round(Number(text) * 1e9));
  if (/^(?:\d{1,9}(?:\.\d{1,9})?(?:ns|us|µs|ms|s|m|h|d|w|y))+$/.test(text)) return parseTraceqlDuration(text);
  throw badRequest(`invalid ${name}: ${JSON.stringify(text.slice(0, 64))} is not a duration such as 30s`);
}

/** Returns the time range of a search or trace lookup, or null if the request specifies none. */
export function parseOptionalTimeRange(query: RawParameters, nowMs: number): TempoTimeRange | null {
  const [startNs, endNs] = [parseTimestampNs(query, 'start'), parseTimestampNs(query, 'end')];
  if (parseSinceNs(query) !== null) return parseMetricTimeRange(query, nowMs);
  if (startNs === null && endNs === null) return null;
  if (startNs === null || endNs === null) throw badRequest('start and end must be specified together');
  return validateRange(query, { startNs, endNs });
}

/** Applies Tempo's defaults: `end` = now, `since` = 1h, and `start` = min(`end`, now) - `since`. */
export function parseMetricTimeRange(query: RawParameters, nowMs: number): TempoTimeRange {
  const nowNs = BigInt(Math.floor(nowMs)) * nsPerMs;
  const endNs = parseTimestampNs(query, 'end') ?? nowNs;
  const startNs =
    parseTimestampNs(query, 'start') ?? (endNs < nowNs ? endNs : nowNs) - (parseSinceNs(query) ?? nsPerHour);
  // Grafana truncates both bounds to whole seconds, which can make them equal.
  const isWithinOneSecond = startNs === endNs && endNs % nsPerSecond === 0n;
  return validateRange(query, {
    startNs: startNs < 0n ? 0n : startNs,
    endNs: isWithinOneSecond ? endNs + nsPerSecond : endNs,
  });
}

function validateRange(query: RawParameters, time: TempoTimeRange): TempoTimeRange {
  if (time.startNs < time.endNs) return time;
  const [start, end] = [getStringParameter(query, 'start') ?? '', getStringParameter(query, 'end') ?? ''];
  throw badRequest(`start must be before end: received start=${start} end=${end}`);
}

/**
 * Extends the range to the end of its last second, so that a new span is found immediately. Without `start` and `end`,
 * the range is unbounded.
 */
export function parseSearchTimeRange(query: RawParameters, nowMs: number): TimeRangeNs {
  const time = parseOptionalTimeRange(query, nowMs);
  // The range must not end at the current time, because a sender's clock can be hours ahead.
  if (time === null) return allTime;
  return { fromNs: time.startNs, toNs: (time.endNs / nsPerSecond + 1n) * nsPerSecond - 1n };
}

/** Returns `limit`, the maximum number of traces. Its upper bound depends on the number of spans per span set. */
export function parseTraceLimit(query: RawParameters): number {
  const limit = parseCountParameter(query, 'limit', defaultTraceLimit);
  const maxLimit = Math.floor(limits.tempoSpansMax / parseSpansPerSet(query));
  if (limit >= 1 && limit <= maxLimit) return limit;
  throw badRequest(`invalid limit: must be between 1 and ${maxLimit} (a smaller spss allows a higher limit)`);
}

/** Returns `spss`, the maximum number of spans per span set. */
export function parseSpansPerSet(query: RawParameters): number {
  const spanCount = parseCountParameter(query, 'spss', 0);
  if (spanCount <= maxSpansPerSet) return spanCount === 0 ? defaultSpansPerSet : spanCount;
  throw badRequest(`spss must be at most ${maxSpansPerSet}, got ${spanCount}`);
}

export function parseTraceqlParameter(text: string): TraceqlQuery {
  try {
    return parseTraceql(text);
  } catch (error) {
    if (error instanceof TraceqlError) throw badRequest(`invalid TraceQL query: ${error.message}`);
    throw error;
  }
}

/**
 * Translates the pre-TraceQL parameters `tags=key=value`, `minDuration` and `maxDuration` into a TraceQL query. Returns
 * null if there are none.
 */
export function translateLegacySearch(query: RawParameters): string | null {
  const tags = getStringParameter(query, 'tags');
  const conditions = tags === null ? translateTagParameters(query) : translateTags(tags);
  for (const [name, operator] of [['minDuration', '>='] as const, ['maxDuration', '<='] as const]) {
    const text = getStringParameter(query, name);
    if (text === null) continue;
    if (!/^(?:\d+(?:\.\d+)?(?:ns|us|µs|ms|s|m|h))+$/.test(text))
      throw badRequest(`invalid ${name}: ${JSON.stringify(text.slice(0, 64))} is not a duration such as 100ms`);
    conditions.push(`traceDuration ${operator} ${parseTraceqlDuration(text)}`);
  }
  return conditions.length === 0 ? null : `{ ${conditions.join(' && ')} }`;
}

const reservedParameters = 'q tags minDuration maxDuration limit spss start end since consistency'.split(' ');

/** Early Grafana versions send each tag as a separate parameter, and never send a time range. */
export function listTagParameters(query: RawParameters): string[] {
  if (['q', 'tags', 'start', 'end', 'since'].some((name) => (query[name] ?? '') !== '')) return [];
  return Object.keys(query).filter((name) => !reservedParameters.includes(name));
}

function translateTagParameters(query: RawParameters): string[] {
  return listTagParameters(query).flatMap((name) => {
    const value = getStringParameter(query, name);
    return value === null ? [] : [translateTag(name, value)];
  });
}

function translateTags(text: string): string[] {
  const conditions = new Map<string, string>();
  for (const [pair, key = '', quotedValue, bareValue = ''] of text.matchAll(
    /([^\s=]+)=(?:"((?:\\.|[^"\\])*)"|(\S*))|\S+/g,
  )) {
    if (key === '') throw badRequest(`invalid tags: ${JSON.stringify(pair.slice(0, 64))} must have the form key=value`);
    if (conditions.has(key)) throw badRequest(`invalid tags: duplicate key ${key}`);
    conditions.set(key, translateTag(key, quotedValue === undefined ? bareValue : unescapeTagValue(quotedValue)));
  }
  return [...conditions.values()];
}

/** Keeps a value with an invalid escape as is, because users often type Windows paths with single backslashes. */
function unescapeTagValue(quotedValue: string): string {
  try {
    return unquoteString(`"${quotedValue}"`, 0);
  } catch (error) {
    if (error instanceof TraceqlError) return quotedValue;
    throw error;
  }
}

/** As in Tempo, span and service names match by substring, and attributes match exactly. */
function translateTag(key: string, value: string): string {
  const literal = JSON.stringify(value);
  const substringPattern = JSON.stringify(`(?:.|\n)*${value.replaceAll(/[\\.+*?()[\]{}^$|]/g, '\\$&')}(?:.|\n)*`);
  switch (key) {
    case 'name':
      return `name =~ ${substringPattern}`;
    case 'service.name':
      return `resource.service.name =~ ${substringPattern}`;
    case 'root.name':
      return `rootName =~ ${substringPattern}`;
    case 'root.service.name':
      return `rootServiceName =~ ${substringPattern}`;
    case 'status.code':
      return /^(?:ok|error|unset)$/.test(value) ? `status = ${value}` : 'false';
    case 'error':
      return value === 'true' ? 'status = error' : 'status != error';
    default: {
      const name = `.${JSON.stringify(key)}`;
      const isNumberOrBoolean = /^-?\d+(?:\.\d+)?$/.test(value) || value === 'true' || value === 'false';
      return isNumberOrBoolean ? `(${name} = ${literal} || ${name} = ${value})` : `${name} = ${literal}`;
    }
  }
}
