/**
 * Resolves a dotted name such as `payment.account` to the entry `account` of the map attribute `payment`. At each level,
 * a key with the exact name takes precedence over the maps. Arrays add nothing to a path.
 */
import { decodeLatin1, readFields, readFieldValues } from './encoded-fields.ts';
import { arrayTag, elementTag, keyTag, valueTag } from './span-tags.ts';
import { concatBytes, encodeBytesField } from './wire.ts';

/** `kvlist_value` of AnyValue. */
export const mapTag = 0x32;
/** Each of these names costs a column or a test. */
const maxMapNames = 16;

/** Returns the names of the attributes that could hold `name` as an entry: `a` and `a.b` for `a.b.c`. */
export const listMapNames = (name: string): string[] =>
  Array.from(name.matchAll(/(?<=.)\./gs).take(maxMapNames), ({ index }) => name.slice(0, index));

/** Returns the entries of each map in an AnyValue message. */
const listMaps = (anyValue: Uint8Array): Uint8Array[][] =>
  readFields(anyValue).flatMap(({ tag, value }) => {
    if (tag === arrayTag) return readFieldValues(value, elementTag).flatMap(listMaps);
    return tag === mapTag ? [readFieldValues(value, elementTag)] : [];
  });

/** Counts the maps that are the values of KeyValue messages, or elements of those values. */
export const countMaps = (keyValues: readonly Uint8Array[]): number =>
  keyValues.flatMap((entry) => readFieldValues(entry, valueTag)).flatMap(listMaps).length;

/** Whether one of the KeyValue messages has an array with a map, however short. */
export const hasArrayOfMaps = (keyValues: readonly Uint8Array[]): boolean =>
  keyValues
    .flatMap((entry) => readFieldValues(entry, valueTag))
    .some((value) => readFieldValues(value, arrayTag).length > 0 && listMaps(value).length > 0);

/** Returns the KeyValue messages that a name selects, among `keyValues` or inside their maps. */
export const findNamedEntries = (
  keyValues: readonly Uint8Array[],
  name: Uint8Array,
  repeats: 'all' | 'last',
): Uint8Array[] => findEntries(keyValues, decodeLatin1(name), repeats);

const readKey = (entry: Uint8Array): Uint8Array => readFieldValues(entry, keyTag).at(-1) ?? entry.subarray(0, 0);

/** Returns the position of the last KeyValue message whose maps may have the name, or -1 if one has the exact name. */
export function findMapHolder(keyValues: readonly Uint8Array[], name: Uint8Array): number {
  const keys = keyValues.map((entry) => decodeLatin1(readKey(entry)));
  const mapNames = listMapNames(decodeLatin1(name));
  return keys.includes(decodeLatin1(name)) ? -1 : keys.findLastIndex((key) => mapNames.includes(key));
}

/** Returns a KeyValue message for each map in `holder` that has the name. It has no array of maps along that name. */
export function splitMapArray(holder: Uint8Array, name: Uint8Array): Uint8Array[] {
  const key = readKey(holder);
  const rest = name.subarray(key.length + 1);
  const encode = (entries: readonly Uint8Array[]): Uint8Array => {
    const map = concatBytes(entries.map((entry) => encodeBytesField(elementTag >>> 3, entry)));
    const value = encodeBytesField(valueTag >>> 3, encodeBytesField(mapTag >>> 3, map));
    return concatBytes([encodeBytesField(keyTag >>> 3, key), value]);
  };
  return readFieldValues(holder, valueTag)
    .flatMap(listMaps)
    .filter((entries) => findNamedEntries(entries, rest, 'last').length > 0)
    .flatMap((entries) => {
      const position = findMapHolder(entries, rest);
      if (position < 0) return [encode(entries)];
      return splitMapArray(entries[position] as Uint8Array, rest).map((entry) => encode(entries.with(position, entry)));
    });
}

function findEntries(keyValues: readonly Uint8Array[], name: string, repeats: 'all' | 'last'): Uint8Array[] {
  const all = keyValues.map((entry) => [decodeLatin1(readKey(entry)), entry] as const);
  const entries = repeats === 'all' ? all : [...new Map(all)];
  const exact = entries.filter(([key]) => key === name);
  if (exact.length > 0) return exact.map(([, entry]) => entry);
  const mapNames = listMapNames(name);
  return entries
    .filter(([key]) => mapNames.includes(key))
    .flatMap(([key, entry]) =>
      readFieldValues(entry, valueTag)
        .flatMap(listMaps)
        .flatMap((map) => findEntries(map, name.slice(key.length + 1), repeats)),
    );
}
