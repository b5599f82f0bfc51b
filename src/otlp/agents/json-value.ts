/** Parses JSON that senders embed in string attributes into attribute values: maps, lists, and exact integers. */
import type { AttributeValue } from '../read-trace.ts';

/** JSON that is nested more deeply is left as a string. */
const maxDepth = 100;
/** Prefix of a big integer that has been quoted to preserve its digits. */
const bigIntMarker = '\0';

/** Parses a string that contains JSON. Returns any other value unchanged. */
export function parseEmbeddedJson(value: AttributeValue): AttributeValue {
  if (typeof value !== 'string' || !/^\s*[[{"]/.test(value)) return value;
  try {
    const parsed: unknown = JSON.parse(value);
    // A Number is exact only up to 15 digits, so parse again with the big integers quoted. The first parse also
    // validates the input: `stringOrNumberPattern` can take seconds on malformed JSON.
    const parsedExactly = hasBigInteger(parsed, 0)
      ? (JSON.parse(value.replaceAll(stringOrNumberPattern, quoteBigInteger)) as unknown)
      : parsed;
    return toAttributeValue(parsedExactly);
  } catch {
    // The string only resembles JSON, is truncated, or is nested too deeply.
    return value;
  }
}

/**
 * Matches every string or number in full. With a pattern for big integers alone, the regex engine would rescan every
 * other number from each of its digits.
 */
const stringOrNumberPattern = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/gs;
const quoteBigInteger = (token: string): string =>
  /^-?\d{16,100}$/.test(token) ? JSON.stringify(bigIntMarker + token) : token;

function hasBigInteger(json: unknown, depth: number): boolean {
  if (depth > maxDepth) throw new RangeError('JSON value is nested too deeply');
  if (typeof json === 'number') return Number.isInteger(json) && !Number.isSafeInteger(json);
  if (typeof json !== 'object' || json === null) return false;
  return Object.values(json).some((child) => hasBigInteger(child, depth + 1));
}

function toAttributeValue(json: unknown): AttributeValue {
  if (Array.isArray(json)) return json.map(toAttributeValue);
  if (typeof json === 'object' && json !== null)
    return new Map(Object.entries(json).map(([key, child]) => [key, toAttributeValue(child)]));
  if (typeof json === 'string' && /^\0-?\d+$/.test(json)) return BigInt(json.slice(bigIntMarker.length));
  return json as string | number | boolean | null;
}

export type ValueMap = ReadonlyMap<string, AttributeValue>;
export const isMap = (value: AttributeValue | undefined): value is ValueMap => value instanceof Map;
export const isList = (value: AttributeValue | undefined): value is readonly AttributeValue[] => Array.isArray(value);

/** Returns the first non-empty value under one of `keys`, or null. */
export function findFirstValue(map: ValueMap, keys: readonly string[]): AttributeValue {
  for (const key of keys) {
    const value = map.get(key);
    if (value !== undefined && value !== null && value !== '') return value;
  }
  return null;
}

/**
 * Converts a scalar to a string, including a number, because IDs can be numeric. Returns null for a map, a list, bytes
 * or an absent value.
 */
export const scalarToString = (value: AttributeValue | undefined): string | null =>
  value === undefined || value === null || typeof value === 'object' ? null : String(value);
