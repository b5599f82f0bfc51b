/** The parameters of requests. All functions throw `bad-request`. */
import { badRequest } from '../../common/errors.ts';
import { invalidTraceIdMessage, extractTraceId } from '../../otlp/trace-id.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { durationUnits } from '../../query/language/keywords.ts';

export type Parameters = Readonly<Record<string, unknown>>;

/** A request to the API of another tool. Which of `Params` it has depends on the route. */
export interface Asked {
  Params: { traceId: string; '*': string };
  Querystring: Parameters;
}

/** null if the parameter is absent. */
export function givenIn(query: Parameters, name: string): string | null {
  const value = query[name];
  if (value === undefined) return null;
  if (typeof value === 'string') return value;
  throw badRequest(`${name} is there more than once: give it once`);
}

/** null if the parameter is absent or empty: forms send all their fields. */
export const textIn = (query: Parameters, name: string): string | null => givenIn(query, name) || null;

/** `what`: what to give. */
export function requiredIn(query: Parameters, name: string, what?: string): string {
  const text = textIn(query, name);
  if (text === null) throw badRequest(`the parameter ${name} is missing${what === undefined ? '' : `: give ${what}`}`);
  return text;
}

/** A parameter that can be there more than once. */
export const allIn = (query: Parameters, name: string): string[] =>
  [query[name]].flat().filter((value) => typeof value === 'string');

export function integerIn(query: Parameters, name: string): number | null {
  const text = textIn(query, name);
  if (text === null) return null;
  if (/^-?\d{1,15}$/.test(text)) return Number(text);
  if (/^\d{16}$/.test(text) && Number.isSafeInteger(Number(text))) return Number(text);
  throw badRequest(`${name} must be a whole number, not ${shown(text)}`);
}

export function positiveIn(query: Parameters, name: string): number | null {
  const number = integerIn(query, name);
  if (number === null || number > 0) return number;
  throw badRequest(`${name} must be a number above 0`);
}

export function booleanIn(query: Parameters, name: string): boolean {
  const text = textIn(query, name);
  if (text === null || text === 'false' || text === '0') return false;
  if (text === 'true' || text === '1') return true;
  throw badRequest(`${name} must be true or false, not ${shown(text)}`);
}

const part = /(\d+(?:\.\d*)?|\.\d+)([a-zµμ]+)/g;

/** A duration as Go writes it, such as 1.5s or 1h30m, in ns. */
export function durationIn(query: Parameters, name: string): bigint | null {
  const text = textIn(query, name);
  if (text === null) return null;
  let ns = 0;
  let length = 0;
  for (const [all, amount, unit = ''] of text.matchAll(part)) {
    length += all.length;
    ns += Number(amount) * Number(durationUnits.get(unit) ?? Number.NaN);
  }
  if (length !== text.length || !Number.isFinite(ns))
    throw badRequest(`${name} must be a duration with a unit, such as 1.5s or 200ms, not ${shown(text)}`);
  return BigInt(Math.round(ns));
}

/** A JSON object of texts. */
export function textsIn(query: Parameters, name: string): [key: string, value: string][] {
  const text = textIn(query, name);
  if (text === null) return [];
  const entries = Object.entries(objectIn(text) ?? { '': null });
  if (entries.some(([, value]) => typeof value !== 'string'))
    throw badRequest(
      `${name} must be a JSON object of strings, such as {"http.status_code":"500"}, not ${shown(text)}`,
    );
  return entries as [string, string][];
}

function objectIn(text: string): object | null {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === 'object' && !Array.isArray(value) ? value : null;
  } catch {
    return null;
  }
}

/** 32 hex digits. */
export function parseTraceId(text: string): string {
  const traceId = extractTraceId(text);
  if (traceId === null) throw badRequest(`"${text.slice(0, 64)}" ${invalidTraceIdMessage}`);
  return traceId;
}

/** The index of a log entry. `refusal`: what to say of anything else. */
export function parseLogIndex(value: unknown, refusal: string): LogIndex {
  if (typeof value === 'string' && /^\d{1,15}$/.test(value)) return asIndex(Number(value));
  throw badRequest(refusal);
}

const shown = (text: string): string => JSON.stringify(text.slice(0, 64));
