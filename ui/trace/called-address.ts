/** Finds the target of a call or the source of a message, as search and the service map do, but without their fallbacks. */
import { rankAddress, isAddressKeyLength } from '../../src/otlp/address-keys.ts';
import { attributesTag, keyTag, textTag, valueTag } from '../../src/otlp/span-tags.ts';
import { WireReader } from '../../src/otlp/wire.ts';
import { findLastField, scanFields } from './protobuf-fields.ts';

const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** Returns the byte range of the address, which is empty if the span has none. */
export function findCalledAddress(spanReader: WireReader, kind: number): readonly [start: number, end: number] {
  const { bytes } = spanReader;
  const decodeRange = (range: readonly [number, number]): string => decoder.decode(bytes.subarray(...range));
  let bestRange: readonly [number, number] = [0, 0];
  let bestRank = Infinity;
  for (const [start, end] of scanFields(spanReader, attributesTag)) {
    // Fast path: the key is the first field, and its length rules out most attributes.
    if (bytes[start] === keyTag && !isAddressKeyLength(bytes[start + 1] as number)) continue;
    const valueRange = findLastField(new WireReader(bytes, start, end), valueTag);
    const stringRange = findLastField(new WireReader(bytes, ...valueRange), textTag);
    const keyRange = findLastField(new WireReader(bytes, start, end), keyTag);
    const rank = rankAddress(kind, decodeRange(keyRange), decodeRange(stringRange));
    // On a tie, the last attribute wins.
    if (rank !== null && rank <= bestRank) [bestRange, bestRank] = [stringRange, rank];
  }
  return bestRange;
}
