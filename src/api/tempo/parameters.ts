/** The parameters of requests in the form of Tempo's API. All functions throw `bad-request`. */
import { badRequest } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { nsPerSecond } from '../../common/units.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import { parseTraceql } from '../../query/traceql/parse.ts';
import type { TraceqlQuery } from '../../query/traceql/ast.ts';
import { parseTraceqlDuration, TraceqlError, unquoteString } from '../../query/traceql/lexer.ts';
import { type RawParameters, getStringParameter } from '../query/parameters.ts';
import { parseTime } from '../query/time-range.ts';

/** Clocks of the senders may be ahead, by hours too. */
const endOfTimeNs = 2n ** 64n - 1n;
const tracesByDefault = 20;
const spansByDefault = 3;
const spansMax = 100;

export function countIn(query: RawParameters, name: string, otherwise: number): number {
  const text = getStringParameter(query, name);
  if (text === null) return otherwise;
  if (/^\d{1,12}$/.test(text)) return Number(text);
  throw badRequest(`invalid ${name}: ${JSON.stringify(text.slice(0, 64))} is not a whole number`);
}

/** ns since the Unix epoch. */
export interface AskedTime {
  readonly startNs: bigint;
  readonly endNs: bigint;
}

/** A number whose digits tell its unit, or RFC 3339. null if the parameter is absent, empty or 0. */
function momentIn(query: RawParameters, name: string): bigint | null {
  const text = getStringParameter(query, name);
  if (text === null || /^0+$/.test(text)) return null;
  return /^\d{1,8}$/.test(text) ? BigInt(text) * nsPerSecond : parseTime(name, text);
}

/** `since`: `5m`, or seconds. */
function sinceIn(query: RawParameters): bigint | null {
  const text = getStringParameter(query, 'since');
  return text === null ? null : lengthIn('since', text);
}

/** A duration in ns: `30s`, or seconds. */
export function lengthIn(name: string, text: string): bigint {
  if (/^\d{1,9}(?:\.\d{1,9})?$/.test(text)) return BigInt(Math.round(Number(text) * 1e9));
  if (/^(?:\d{1,9}(?:\.\d{1,9})?(?:ns|us|µs|ms|s|m|h|d|w|y))+$/.test(text)) return parseTraceqlDuration(text);
  throw badRequest(`invalid ${name}: ${JSON.stringify(text.slice(0, 64))} is not a duration such as 30s`);
}

/** The time of a search, or of a trace: null if nothing about it is said. */
export function askedTimeIn(query: RawParameters, nowMs: number): AskedTime | null {
  const [startNs, endNs, since] = [momentIn(query, 'start'), momentIn(query, 'end'), sinceIn(query)];
  if (since !== null) return metricTimeIn(query, nowMs);
  if (startNs === null && endNs === null) return null;
  if (startNs === null || endNs === null) throw badRequest('give both start and end, or none of them');
  return inOrder(query, { startNs, endNs });
}

/** As Tempo does it: the time ends now, and begins `since` before its end, or an hour. */
export function metricTimeIn(query: RawParameters, nowMs: number): AskedTime {
  const nowNs = BigInt(Math.floor(nowMs)) * 1_000_000n;
  const endNs = momentIn(query, 'end') ?? nowNs;
  const startNs =
    momentIn(query, 'start') ?? (endNs < nowNs ? endNs : nowNs) - (sinceIn(query) ?? 3_600n * nsPerSecond);
  // Grafana cuts both to whole seconds.
  const isOneSecond = startNs === endNs && endNs % nsPerSecond === 0n;
  return inOrder(query, { startNs: startNs < 0n ? 0n : startNs, endNs: isOneSecond ? endNs + nsPerSecond : endNs });
}

function inOrder(query: RawParameters, time: AskedTime): AskedTime {
  if (time.startNs < time.endNs) return time;
  const [start, end] = [getStringParameter(query, 'start') ?? '', getStringParameter(query, 'end') ?? ''];
  throw badRequest(`start must be before end: received start=${start} end=${end}`);
}

/** The whole last second counts, so that a span is found at once. Without `start` and `end`: everything. */
export function timeIn(query: RawParameters, nowMs: number): TimeRangeNs {
  const time = askedTimeIn(query, nowMs);
  if (time === null) return { fromNs: 0n, toNs: endOfTimeNs };
  return { fromNs: time.startNs, toNs: (time.endNs / nsPerSecond + 1n) * nsPerSecond - 1n };
}

/** Traces in the answer, each with `spansIn` spans. */
export function tracesIn(query: RawParameters): number {
  const limit = countIn(query, 'limit', tracesByDefault);
  const most = Math.floor(limits.tempoSpansMax / spansIn(query));
  if (limit >= 1 && limit <= most) return limit;
  throw badRequest(`invalid limit: it must be a number from 1 to ${most}, or more with a smaller spss`);
}

/** Spans in each set. */
export function spansIn(query: RawParameters): number {
  const spans = countIn(query, 'spss', 0);
  if (spans <= spansMax) return spans === 0 ? spansByDefault : spans;
  throw badRequest(`spss is at most ${spansMax}, not ${spans}`);
}

export function traceqlIn(text: string): TraceqlQuery {
  try {
    return parseTraceql(text);
  } catch (error) {
    if (error instanceof TraceqlError) throw badRequest(`invalid TraceQL query: ${error.message}`);
    throw error;
  }
}

/** The form of requests before TraceQL: `tags=key=value`, `minDuration` and `maxDuration`. null: they are absent. */
export function oldFormIn(query: RawParameters): string | null {
  const tags = getStringParameter(query, 'tags');
  const conditions = tags === null ? plainTagsIn(query) : tagsIn(tags);
  for (const [name, sign] of [['minDuration', '>='] as const, ['maxDuration', '<='] as const]) {
    const text = getStringParameter(query, name);
    if (text === null) continue;
    if (!/^(?:\d+(?:\.\d+)?(?:ns|us|µs|ms|s|m|h))+$/.test(text))
      throw badRequest(`invalid ${name}: ${JSON.stringify(text.slice(0, 64))} is not a duration such as 100ms`);
    conditions.push(`traceDuration ${sign} ${parseTraceqlDuration(text)}`);
  }
  return conditions.length === 0 ? null : `{ ${conditions.join(' && ')} }`;
}

const ownNames = ['q', 'tags', 'minDuration', 'maxDuration', 'limit', 'spss', 'start', 'end', 'since', 'consistency'];

/** The first versions of Grafana sent each tag as a parameter, and never a time. */
function plainTagsIn(query: RawParameters): string[] {
  if (['start', 'end', 'since'].some((name) => getStringParameter(query, name) !== null)) return [];
  return Object.keys(query).flatMap((name) => {
    const value = ownNames.includes(name) ? null : getStringParameter(query, name);
    return value === null ? [] : [conditionFor(name, value)];
  });
}

function tagsIn(text: string): string[] {
  const conditions = new Map<string, string>();
  for (const [whole, key = '', quoted, plain = ''] of text.matchAll(/([^\s=]+)=(?:"((?:\\.|[^"\\])*)"|(\S*))|\S+/g)) {
    if (key === '') throw badRequest(`invalid tags: ${JSON.stringify(whole.slice(0, 64))} has no "=": write key=value`);
    if (conditions.has(key)) throw badRequest(`invalid tags: ${key} is there twice`);
    conditions.set(key, conditionFor(key, quoted === undefined ? plain : unescaped(quoted)));
  }
  return [...conditions.values()];
}

/** People write `C:\\Windows` without a second backslash, too. */
function unescaped(quoted: string): string {
  try {
    return unquoteString(`"${quoted}"`, 0);
  } catch (error) {
    if (error instanceof TraceqlError) return quoted;
    throw error;
  }
}

/** As Tempo does it, a part of a name is enough, and attributes are compared whole. */
function conditionFor(key: string, value: string): string {
  const text = JSON.stringify(value);
  const part = JSON.stringify(`(?:.|\n)*${value.replaceAll(/[\\.+*?()[\]{}^$|]/g, '\\$&')}(?:.|\n)*`);
  switch (key) {
    case 'name':
      return `name =~ ${part}`;
    case 'service.name':
      return `resource.service.name =~ ${part}`;
    case 'root.name':
      return `rootName =~ ${part}`;
    case 'root.service.name':
      return `rootServiceName =~ ${part}`;
    case 'status.code':
      return /^(?:ok|error|unset)$/.test(value) ? `status = ${value}` : 'false';
    case 'error':
      return value === 'true' ? 'status = error' : 'status != error';
    default: {
      const name = `.${JSON.stringify(key)}`;
      const isNumber = /^-?\d+(?:\.\d+)?$/.test(value) || value === 'true' || value === 'false';
      return isNumber ? `(${name} = ${text} || ${name} = ${value})` : `${name} = ${text}`;
    }
  }
}
