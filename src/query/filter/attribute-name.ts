/** Compares the name in a query with the keys of encoded attributes, without decoding them. */
import { findNamedEntries } from '../../otlp/map-entries.ts';
import { type AttributeRanges, peekKeyLength } from '../../otlp/span-fields.ts';

export type AttributeList = Pick<AttributeRanges, 'length' | 'start' | 'end'>;

const dot = 0x2e;

/** `indirect` means that only `findEntries` can decide: the key may be that of a map, or has an unusual encoding. */
export type KeyRelation = 'equal' | 'indirect' | 'unrelated';

/** Relates the KeyValue message in bytes[start, end) to a name. */
export function relateKey(name: Uint8Array, bytes: Uint8Array, start: number, end: number): KeyRelation {
  const length = peekKeyLength(bytes, start, end);
  if (length < 0) return 'indirect';
  if (length !== name.length && name[length] !== dot) return 'unrelated';
  for (let offset = 0; offset < length; offset += 1) if (bytes[start + 2 + offset] !== name[offset]) return 'unrelated';
  return length === name.length ? 'equal' : 'indirect';
}

/** Returns the attributes with this name or, if there are none, the entries of maps that it names. */
export function findEntries(
  name: Uint8Array,
  bytes: Uint8Array,
  { length, start, end }: AttributeList,
  repeats: 'all' | 'last',
): Uint8Array[] {
  const candidates: Uint8Array[] = [];
  for (let index = 0; index < length; index += 1)
    if (relateKey(name, bytes, start[index] as number, end[index] as number) !== 'unrelated')
      candidates.push(bytes.subarray(start[index], end[index]));
  return candidates.length === 0 ? candidates : findNamedEntries(candidates, name, repeats);
}
