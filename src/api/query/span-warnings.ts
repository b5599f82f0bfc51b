/** Reports in a span attribute that a trace may be incomplete, for protocols that have no trace-level warnings. */
import { decodeLatin1, readFields, readFieldValues } from '../../otlp/encoded-fields.ts';
import { encodeScopedSpans, splitByScope } from '../../otlp/logs/scoped-spans.ts';
import { attributesTag, keyTag, valueTag } from '../../otlp/span-tags.ts';
import { concatBytes, encodeBytesField, makeTag, wireTypes } from '../../otlp/wire.ts';

/** Protobuf field numbers of AnyValue.string_value, AnyValue.array_value and ArrayValue.values. */
const [stringField, arrayField, elementField] = [1, 5, 1];

/**
 * Appends `warnings` to the array attribute `key` of the first span in a TracesData message. Returns null if there is
 * no span. Yields periodically.
 */
export function* addSpanWarnings(
  tracesData: Uint8Array,
  key: string,
  warnings: readonly string[],
): Generator<void, Uint8Array | null, void> {
  const [group, ...otherGroups] = [...splitByScope(tracesData)].filter(({ spans }) => spans.length > 0);
  if (group?.spans[0] === undefined) return null;
  const spans = group.spans.with(0, appendToAttribute(group.spans[0], key, warnings));
  return yield* encodeScopedSpans([{ ...group, spans }, ...otherGroups]);
}

/**
 * Merges `texts` into any existing array under `key`, because keys must be unique, and a span that was imported from
 * Jaeger may already have warnings. A value that is not an array is replaced.
 */
function appendToAttribute(span: Uint8Array, key: string, texts: readonly string[]): Uint8Array {
  const fields = readFields(span);
  const otherFields: Uint8Array[] = [];
  const elements: Uint8Array[] = [];
  for (const [index, { tag, value, fieldOffset }] of fields.entries()) {
    if (tag === attributesTag && readFieldValues(value, keyTag).map(decodeLatin1).at(-1) === key) {
      const storedValue = concatBytes(readFieldValues(value, valueTag));
      elements.push(concatBytes(readFieldValues(storedValue, makeTag(arrayField, wireTypes.bytes))));
    } else otherFields.push(span.subarray(fieldOffset, fields[index + 1]?.fieldOffset));
  }
  for (const text of texts)
    elements.push(encodeBytesField(elementField, encodeBytesField(stringField, Buffer.from(text))));
  const attribute = concatBytes([
    encodeBytesField(keyTag >>> 3, Buffer.from(key)),
    encodeBytesField(valueTag >>> 3, encodeBytesField(arrayField, concatBytes(elements))),
  ]);
  return concatBytes([...otherFields, encodeBytesField(attributesTag >>> 3, attribute)]);
}
