/**
 * The values of a key in the dictionary of a table. One string is stored as its UTF-8, and the markers of
 * vector-constants.ts introduce the other cases.
 */
import type { SpanGroupValues } from '../values/group-values.ts';
import { listMarker, missingMarker } from './vector-constants.ts';

const missingValue = Uint8Array.of(missingMarker);

export function encodeKeyValues(values: SpanGroupValues): Uint8Array {
  if (values === null) return missingValue;
  if (values.length === 1) return Buffer.from(values[0] as string);
  const bytes = Buffer.from(` ${JSON.stringify(values.toSorted())}`);
  bytes[0] = listMarker;
  return bytes;
}

export function decodeKeyValues(bytes: Buffer): SpanGroupValues {
  if (bytes[0] === missingMarker) return null;
  return bytes[0] === listMarker ? (JSON.parse(bytes.toString('utf8', 1)) as string[]) : [bytes.toString()];
}
