/** Formats attribute values as strings. Shared with the web UI, so it must not use Node.js APIs. */
import type { AttributeValue } from './read-trace.ts';

/** Returns a string unchanged, an empty value as '', bytes as base64, and anything else as JSON. */
export function formatAttributeValue(value: AttributeValue): string {
  if (value instanceof Uint8Array) return toBase64(value);
  // JSON would turn NaN and the infinities into null.
  if (typeof value === 'number') return String(value);
  return typeof value === 'string' ? value : value === null ? '' : formatValueAsJson(value);
}

/** Keys are sorted, so that equal maps produce equal strings. Integers keep all their digits. */
export function formatValueAsJson(value: AttributeValue): string {
  if (typeof value === 'bigint') return String(value);
  if (value instanceof Uint8Array) return JSON.stringify(formatAttributeValue(value));
  if (value instanceof Map) {
    const entries = [...(value as ReadonlyMap<string, AttributeValue>)].toSorted(([a], [b]) => (a < b ? -1 : 1));
    return `{${entries.map(([key, entry]) => `${JSON.stringify(key)}:${formatValueAsJson(entry)}`).join(',')}}`;
  }
  if (Array.isArray(value)) return `[${(value as readonly AttributeValue[]).map(formatValueAsJson).join(',')}]`;
  return JSON.stringify(value);
}

/** A safe number of arguments to spread into a function call. */
const maxArguments = 8_192;

function toBase64(bytes: Uint8Array): string {
  let binary = '';
  for (let offset = 0; offset < bytes.length; offset += maxArguments)
    binary += String.fromCharCode(...bytes.subarray(offset, offset + maxArguments));
  return btoa(binary);
}
