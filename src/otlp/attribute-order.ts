/**
 * Canonicalizes the order of attributes in a message. Some SDKs keep the attributes of a resource in a hash map, so a
 * retried export may have them in a different order.
 */
import { keyValue, type MessageSchema } from './schema.ts';
import { WireReader } from './wire.ts';

/**
 * Returns the message with its attributes sorted, at every depth except inside attribute values. All other fields keep
 * their order but follow the attributes, so the result is only suitable for comparison. Throws WireError if the message
 * is malformed.
 */
export function sortAttributes({ fields }: MessageSchema, bytes: Uint8Array): Uint8Array {
  const reader = new WireReader(bytes);
  const attributes: Uint8Array[] = [];
  const otherFields: Uint8Array[] = [];
  while (reader.offset < reader.end) {
    const start = reader.offset;
    const tag = reader.readTag();
    const nestedSchema = fields.find(({ number }) => number === tag >>> 3)?.message ?? null;
    if (nestedSchema === null || nestedSchema === keyValue) {
      reader.skip(tag);
      (nestedSchema === null ? otherFields : attributes).push(bytes.subarray(start, reader.offset));
    } else {
      const value = reader.readBytes();
      otherFields.push(bytes.subarray(start, reader.offset - value.length), sortAttributes(nestedSchema, value));
    }
  }
  return Buffer.concat([...attributes.toSorted((a, b) => Buffer.compare(a, b)), ...otherFields]);
}
