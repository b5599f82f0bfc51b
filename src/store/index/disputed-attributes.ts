/**
 * Finds the attributes on whose numbers two versions of a span may disagree. False positives are harmless, because an
 * aggregation of such an attribute reads the versions and compares their amounts itself.
 */
import { decodeLatin1, readFields, readFieldValues } from '../../otlp/encoded-fields.ts';
import {
  boolTag,
  doubleTag,
  getResourceAttributes,
  getScopeAttributes,
  integerTag,
  keyTag,
  SpanFields,
  textTag,
  valueTag,
} from '../../otlp/span-fields.ts';
import { WireReader } from '../../otlp/wire.ts';
import { crc32 } from '../../platform/digest.ts';
import { toDataView } from '../record.ts';
import type { KeyedSpan } from '../segments/span-keys.ts';

/** The hash is stored in duplicate marks, so it must not change. */
export const hashAttributeName = (name: Uint8Array): number => crc32(name) & 0xffff;

/** Returns the hashes of their names. */
export function listDisputedAttributes(first: KeyedSpan, second: KeyedSpan): number[] {
  const firstValues = formatNumbers(first);
  const secondValues = formatNumbers(second);
  const names = new Set([...firstValues.keys(), ...secondValues.keys()]);
  return [...names].filter((name) => firstValues.get(name) !== secondValues.get(name));
}

/** Returns the values that may hold numbers, by the hash of their name. */
function formatNumbers({ scope: { scopeBytes, resourceBytes }, bytes }: KeyedSpan): Map<number, string> {
  const fields = new SpanFields();
  fields.read(bytes, 0, bytes.length);
  const owners = [
    [bytes, fields.attributes],
    [scopeBytes, getScopeAttributes(scopeBytes)],
    [resourceBytes, getResourceAttributes(resourceBytes)],
  ] as const;
  const values = new Map<number, string>();
  for (const [owner, { length, start, end }] of owners)
    for (let index = 0; index < length; index += 1) {
      const attribute = owner.subarray(start[index], end[index]);
      const text = readFieldValues(attribute, valueTag).flatMap(readFields).map(formatNumber).join('');
      if (text === '') continue;
      const name = hashAttributeName(readFieldValues(attribute, keyTag).at(-1) ?? new Uint8Array(0));
      values.set(name, `${values.get(name) ?? ''}${text};`);
    }
  return values;
}

/** Other formats store a number as text, which must not make every imported span look different. */
function formatNumber({ tag, value }: { readonly tag: number; readonly value: Uint8Array }): string {
  if (tag === boolTag) return '';
  if (tag === doubleTag) return String(toDataView(value).getFloat64(0, true));
  if (tag === integerTag) {
    const reader = new WireReader(value);
    reader.readVarint64();
    return String((BigInt(reader.high | 0) << 32n) + BigInt(reader.low >>> 0));
  }
  const text = decodeLatin1(value);
  return tag !== textTag || /^\s*[-+.\d]/.test(text) ? text : '';
}
