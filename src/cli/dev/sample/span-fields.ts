/** Protobuf encodings of span attributes and span kinds in OTLP. */
import { bytesField, doubleField, type EncodedProtobuf, messageField, varintField } from './protobuf-writer.ts';

/** The values of opentelemetry.proto.trace.v1.Span.SpanKind. */
export const spanKindCodes = { internal: 1, server: 2, client: 3, producer: 4, consumer: 5 } as const;

export type AttributeValue = string | number | boolean | { readonly double: number };

const encodedAttributes = new Map<string, EncodedProtobuf>();

/** Encodes a KeyValue as field `fieldNumber` of the enclosing message. Set `shouldCache` only for values that recur. */
export function encodeAttribute(
  fieldNumber: number,
  key: string,
  value: AttributeValue,
  shouldCache = false,
): EncodedProtobuf {
  const cacheKey = shouldCache ? `${fieldNumber} ${key} ${typeof value} ${JSON.stringify(value)}` : '';
  const cached = encodedAttributes.get(cacheKey);
  if (cached !== undefined) return cached;
  const encoded = messageField(fieldNumber, [bytesField(1, key), messageField(2, [encodeAnyValue(value)])]);
  if (shouldCache) encodedAttributes.set(cacheKey, encoded);
  return encoded;
}

function encodeAnyValue(value: AttributeValue): EncodedProtobuf {
  switch (typeof value) {
    case 'string':
      return bytesField(1, value);
    case 'boolean':
      return varintField(2, value ? 1 : 0);
    case 'number':
      return varintField(3, value);
    default:
      return doubleField(4, value.double);
  }
}
