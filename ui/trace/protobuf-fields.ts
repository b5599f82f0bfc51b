/** Locates fields in an encoded protobuf message without decoding the rest. */
import type { WireReader } from '../../src/otlp/wire.ts';

/** Yields the byte range of each length-delimited field with the given tag, starting at the reader's position. */
export function* scanFields(
  reader: WireReader,
  fieldTag: number,
): Generator<readonly [start: number, end: number], void> {
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    if (tag !== fieldTag) {
      reader.skip(tag);
      continue;
    }
    const length = reader.readLength();
    const start = reader.offset;
    reader.advance(length);
    yield [start, start + length];
  }
}

/** Returns the byte range of the last field with the given tag, or an empty range if there is none. */
export function findLastField(reader: WireReader, fieldTag: number): readonly [start: number, end: number] {
  let lastRange: readonly [number, number] = [reader.offset, reader.offset];
  for (const range of scanFields(reader, fieldTag)) lastRange = range;
  return lastRange;
}
