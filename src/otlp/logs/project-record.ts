/** Reduces a stored log record to the attributes that a query reads, so that many records fit in memory. */
import { readFields, readFieldValues } from '../encoded-fields.ts';
import { eventAttributesTag, eventsTag, keyTag } from '../span-tags.ts';
import { concatBytes } from '../wire.ts';
import { findEncodedBodyEntries } from './body-entries.ts';
import { encodeTaggedBytes } from './record-event.ts';
import { bodyKey, storedRecordTags } from './stored-record.ts';

/**
 * A record is stored as a span with one event. Returns a copy that keeps the span fields before that event, and reduces
 * the event to its name, the attributes in `keys`, and the body if it has such an entry. Copies the whole record if
 * `keys` is null.
 */
export function projectRecord(record: Uint8Array, keys: ReadonlySet<string> | null): Uint8Array {
  const event = keys === null ? undefined : readFields(record).find(({ tag }) => tag === eventsTag);
  if (keys === null || event === undefined) return new Uint8Array(record);
  const isRead = (attribute: Uint8Array): boolean => {
    const key = Buffer.from(readFieldValues(attribute, keyTag).at(-1) ?? []).toString();
    const hasEntry = (name: string): boolean => findEncodedBodyEntries(attribute, Buffer.from(name)).length > 0;
    return keys.has(key) || (key === bodyKey && keys.values().some(hasEntry));
  };
  const fields = readFields(event.value)
    .filter(({ tag, value }) => tag === storedRecordTags.eventName || (tag === eventAttributesTag && isRead(value)))
    .map(({ tag, value }) => encodeTaggedBytes(tag, value));
  return concatBytes([record.subarray(0, event.fieldOffset), encodeTaggedBytes(eventsTag, concatBytes(fields))]);
}
