/** Reduces a stored log record to the attributes that a query reads, so that many records fit in memory. */
import { readFields, readFieldValues } from '../encoded-fields.ts';
import { eventAttributesTag, eventsTag, keyTag, startTimeTag } from '../span-tags.ts';
import { computeSpanIdentity } from '../trace-merge.ts';
import type { Scope } from '../walk.ts';
import { concatBytes } from '../wire.ts';
import { findEncodedBodyEntries } from './body-entries.ts';
import { encodeTaggedBytes } from './record-event.ts';
import { bodyKey, storedRecordTags } from './stored-record.ts';

const timeFieldBytes = 9;
const digestBytes = 16;

/**
 * A record is stored as a span with one event. Returns a copy that keeps the span fields before that event, and reduces
 * the event to its name, the attributes in `keys`, and the maps and the body that may have such an entry. Keeps the
 * whole record if `keys` is null.
 *
 * The copy ends with a digest of the record and its scope, so two copies are equal only if one record is a retry of the
 * other (rule C4 in docs/protocol.md). The start time is omitted from it, because it may be the time of receipt.
 */
export function projectRecord(scope: Scope, record: Uint8Array, keys: ReadonlySet<string> | null): Uint8Array {
  const recordFields = readFields(record);
  const timeOffset = recordFields.find(({ tag }) => tag === startTimeTag)?.fieldOffset ?? record.length;
  const content = concatBytes([record.subarray(0, timeOffset), record.subarray(timeOffset + timeFieldBytes)]);
  const digest = encodeTaggedBytes(
    storedRecordTags.unknownFields,
    computeSpanIdentity(scope, content).subarray(0, digestBytes),
  );
  const event = recordFields.find(({ tag }) => tag === eventsTag);
  if (keys === null || event === undefined) return concatBytes([record, digest]);
  const isRead = (attribute: Uint8Array): boolean => {
    const key = Buffer.from(readFieldValues(attribute, keyTag).at(-1) ?? []).toString();
    const hasEntry = (name: string): boolean => findEncodedBodyEntries(attribute, Buffer.from(name)).length > 0;
    const mayBeMap = keys.values().some((name) => name[key.length] === '.' && name.startsWith(key));
    return keys.has(key) || mayBeMap || (key === bodyKey && keys.values().some(hasEntry));
  };
  const fields = readFields(event.value)
    .filter(({ tag, value }) => tag === storedRecordTags.eventName || (tag === eventAttributesTag && isRead(value)))
    .map(({ tag, value }) => encodeTaggedBytes(tag, value));
  return concatBytes([
    record.subarray(0, event.fieldOffset),
    encodeTaggedBytes(eventsTag, concatBytes(fields)),
    digest,
  ]);
}
