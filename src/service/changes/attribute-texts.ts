/** Attributes that may tell calls apart: short texts, numbers and truth values. */
import { formatCanonicalValue } from '../../query/aggregate/attribute-values.ts';
import { getCanonicalType, valueTypes } from '../../store/blocks/canonical-value.ts';

/** Longer values are no names. */
const valueBytesMax = 64;

/** Whether the KeyValue message in bytes[start, end) is one of them. It has less than 256 bytes then. */
export const isShort = (bytes: Uint8Array, start: number, end: number): boolean =>
  getCanonicalType(bytes, start, end) !== 0 && end - start - (bytes[start + 1] as number) <= valueBytesMax;

/** Adds one that is short. */
export function addText(texts: Map<string, string>, bytes: Buffer, start: number, end: number): void {
  const keyEnd = start + 2 + (bytes[start + 1] as number);
  const type = getCanonicalType(bytes, start, end);
  const isText = type === valueTypes.text;
  // Nearly all are texts. Before the text are two tags, each with a length.
  const value = isText
    ? bytes.toString('utf8', keyEnd + 4, end)
    : formatCanonicalValue(type, bytes.subarray(start, end));
  texts.set(bytes.toString('utf8', start + 2, keyEnd), value);
}
