/** Reduces a stored log record to the attributes that a query reads, so that many records fit in memory. */
import { readFields, readFieldValues } from '../encoded-fields.ts';
import { eventAttributesTag, eventsTag, keyTag } from '../span-tags.ts';
import { concatBytes, encodeBytesField } from '../wire.ts';

/**
 * A record is stored as a span with one event. Returns a copy that keeps the span fields before that event, and reduces
 * the event to the attributes in `keys`. Copies the whole record if `keys` is null.
 */
export function projectRecord(record: Uint8Array, keys: ReadonlySet<string> | null): Uint8Array {
  if (keys === null) return Uint8Array.from(record);
  const event = readFields(record).find(({ tag }) => tag === eventsTag);
  if (event === undefined) return Uint8Array.from(record);
  const attributes = readFieldValues(event.value, eventAttributesTag).filter((attribute) =>
    keys.has(Buffer.from(readFieldValues(attribute, keyTag).at(-1) ?? []).toString()),
  );
  const projectedEvent = concatBytes(
    attributes.map((attribute) => encodeBytesField(eventAttributesTag >>> 3, attribute)),
  );
  return concatBytes([record.subarray(0, event.fieldOffset), encodeBytesField(eventsTag >>> 3, projectedEvent)]);
}
