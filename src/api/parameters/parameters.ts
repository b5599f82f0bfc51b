/** Parsers for request parameters. All of them throw `bad-request` on invalid input. */
import { badRequest } from '../../common/errors.ts';
import { invalidTraceIdMessage, extractTraceId } from '../../otlp/trace-id.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { durationUnits } from '../../query/language/keywords.ts';
import type { Consistency } from '../../service/views/consistency.ts';

export type RawParameters = Readonly<Record<string, unknown>>;

/** The Fastify request types of a compatibility API route. Which of `Params` are present depends on the route. */
export interface CompatibilityRequest {
  Params: { traceId: string; '*': string };
  Querystring: RawParameters;
}

/** Returns null if the parameter is absent. */
export function getRawParameter(query: RawParameters, name: string): string | null {
  const value = query[name];
  if (value === undefined) return null;
  if (typeof value === 'string') return value;
  throw badRequest(`${name} must be specified only once`);
}

/** Returns null if the parameter is absent or empty, because forms also submit their empty fields. */
export const getStringParameter = (query: RawParameters, name: string): string | null =>
  getRawParameter(query, name) || null;

/** `hint` describes the expected value in the error message. */
export function getRequiredParameter(query: RawParameters, name: string, hint?: string): string {
  const text = getStringParameter(query, name);
  if (text === null) throw badRequest(`parameter ${name} is required${hint === undefined ? '' : `: specify ${hint}`}`);
  return text;
}

/** Returns all values of a parameter that may be repeated. */
export const getRepeatedParameter = (query: RawParameters, name: string): string[] =>
  [query[name]].flat().filter((value) => typeof value === 'string');

export function getIntegerParameter(query: RawParameters, name: string): number | null {
  const text = getStringParameter(query, name);
  if (text === null) return null;
  if (/^(?:-?\d{1,15}|\d{16})$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  throw badRequest(`${name} must be an integer, got ${quote(text)}`);
}

export function getPositiveParameter(query: RawParameters, name: string): number | null {
  const number = getIntegerParameter(query, name);
  if (number === null || number > 0) return number;
  throw badRequest(`${name} must be greater than 0, got ${number}`);
}

export function getBooleanParameter(query: RawParameters, name: string): boolean {
  const text = getStringParameter(query, name);
  if (text === null || text === 'false' || text === '0') return false;
  if (text === 'true' || text === '1') return true;
  throw badRequest(`${name} must be true or false, got ${quote(text)}`);
}

/** Sticky, so that a number without a unit is not rescanned from each of its digits. */
const durationPartPattern = /(\d+(?:\.\d*)?|\.\d+)([a-zµμ]+)/gy;

/** Parses a Go duration, such as 1.5s or 1h30m, into nanoseconds. */
export function getDurationParameter(query: RawParameters, name: string): bigint | null {
  const text = getStringParameter(query, name);
  if (text === null) return null;
  let durationNs = 0;
  let parsedLength = 0;
  for (const [match, amount, unit = ''] of text.matchAll(durationPartPattern)) {
    parsedLength += match.length;
    durationNs += Number(amount) * Number(durationUnits.get(unit) ?? Number.NaN);
  }
  if (parsedLength !== text.length || !Number.isFinite(durationNs))
    throw badRequest(`${name} must be a duration with a unit, such as 1.5s or 200ms, got ${quote(text)}`);
  return BigInt(Math.round(durationNs));
}

/** Parses a JSON object whose values are strings. */
export function getStringMapParameter(query: RawParameters, name: string): [key: string, value: string][] {
  const text = getStringParameter(query, name);
  if (text === null) return [];
  const entries = Object.entries(parseJsonObject(text) ?? { '': null });
  if (entries.some(([, value]) => typeof value !== 'string'))
    throw badRequest(
      `${name} must be a JSON object of strings, such as {"http.status_code":"500"}, got ${quote(text)}`,
    );
  return entries as [string, string][];
}

function parseJsonObject(text: string): object | null {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && !Array.isArray(value) ? value : null;
  } catch {
    return null;
  }
}

/** Returns the ID as 32 hexadecimal digits. */
export function parseTraceId(text: string): string {
  const traceId = extractTraceId(text);
  if (traceId === null) throw badRequest(`"${text.slice(0, 64)}" ${invalidTraceIdMessage}`);
  return traceId;
}

export function parseLogIndex(value: unknown, errorMessage: string): LogIndex {
  if (typeof value === 'string' && /^\d{1,15}$/.test(value)) return asIndex(Number(value));
  throw badRequest(errorMessage);
}

const quote = (text: string): string => JSON.stringify(text.slice(0, 64));

/** Returns null if the parameter is absent, so that the cluster's mode determines the default. Throws `bad-request`. */
export function parseConsistency(consistency: unknown): Consistency | null {
  if (consistency === undefined) return null;
  if (consistency === 'linearizable' || consistency === 'stale') return consistency;
  throw badRequest(`consistency must be linearizable or stale, got ${JSON.stringify(consistency).slice(0, 64)}`);
}
