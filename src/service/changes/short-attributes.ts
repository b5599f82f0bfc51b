/** Decodes the attributes that are suitable for grouping calls: short strings, numbers and booleans. */
import { formatCanonicalValue } from '../../query/statistics/attribute-names.ts';
import { getCanonicalType, valueTypes } from '../../store/blocks/canonical-value.ts';

/** A longer value is unlikely to be a label. */
const maxValueBytes = 64;

/**
 * Whether the KeyValue message in bytes[start, end) is a short attribute, which implies that it is smaller than 256
 * bytes.
 */
export const isShortAttribute = (bytes: Uint8Array, start: number, end: number): boolean =>
  getCanonicalType(bytes, start, end) !== 0 && end - start - (bytes[start + 1] as number) <= maxValueBytes;

/** The KeyValue message must pass `isShortAttribute`. */
export function addShortAttribute(attributes: Map<string, string>, bytes: Buffer, start: number, end: number): void {
  const keyEnd = start + 2 + (bytes[start + 1] as number);
  const type = getCanonicalType(bytes, start, end);
  const isString = type === valueTypes.text;
  // Fast path for strings, whose content follows two tags and two one-byte lengths.
  const value = isString
    ? bytes.toString('utf8', keyEnd + 4, end)
    : formatCanonicalValue(type, bytes.subarray(start, end));
  attributes.set(bytes.toString('utf8', start + 2, keyEnd), value);
}
