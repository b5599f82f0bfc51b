/**
 * Separates the elements of an array of maps. A dotted name reads all of them at once, so each element gets a copy of
 * the span in which it replaces the array. Its amounts then have its keys and conditions, and inherit the others.
 */
import { MiB } from '../../../common/units.ts';
import { type EncodedField, readFields } from '../../../otlp/encoded-fields.ts';
import { encodeTaggedBytes } from '../../../otlp/logs/record-event.ts';
import { findMapHolder, findNamedEntries, splitMapArray } from '../../../otlp/map-entries.ts';
import {
  attributesTag,
  eventAttributesTag,
  eventsTag,
  linkAttributesTag,
  type SpanFields,
} from '../../../otlp/span-fields.ts';
import type { BlockScope } from '../../../store/blocks/scope-table.ts';
import { getJoinedRecords, registerJoinedSpan } from '../../records/joined-records.ts';
import type { NestedOwner } from '../../values/attribute-reader.ts';

/** Bounds the work for one span. */
const maxCopiedBytes = 64 * MiB;

/**
 * Returns a copy of the span for each element that has one of the `attributes`, in the span itself or in `owner`. The
 * offset of `owner` from the start of the span stays the same. Returns null if the value is elsewhere, or too large.
 */
export function splitByElement(
  [scope, bytes, { start, end }]: readonly [BlockScope, Buffer, SpanFields],
  owner: NestedOwner | null,
  attributes: readonly string[],
): Buffer[] | null {
  const span = bytes.subarray(start, end);
  const [ownerField] = owner === null ? [] : readFields(bytes.subarray(owner.start, owner.end));
  const message = ownerField?.value ?? span;
  const tag =
    ownerField === undefined ? attributesTag : ownerField.tag === eventsTag ? eventAttributesTag : linkAttributesTag;
  const fields = readFields(message);
  const attributeFields = fields.filter((field) => field.tag === tag);
  const keyValues = attributeFields.map(({ value }) => value);
  const name = attributes
    .map((text) => Buffer.from(text))
    .find((key) => findNamedEntries(keyValues, key, 'last').length > 0);
  if (name === undefined) return null;
  const holder = attributeFields[findMapHolder(keyValues, name)];
  const elements = holder === undefined ? [] : splitMapArray(holder.value, name);
  if (elements.length * (span.length - (holder?.value.length ?? 0)) > maxCopiedBytes) return null;

  const replaceHolder = ({ fieldOffset }: EncodedField, element: Uint8Array): Buffer => {
    const nextOffset = fields.find((field) => field.fieldOffset > fieldOffset)?.fieldOffset ?? message.length;
    const parts = [message.subarray(0, fieldOffset), encodeTaggedBytes(tag, element), message.subarray(nextOffset)];
    if (owner === null || ownerField === undefined) return Buffer.concat(parts);
    const field = encodeTaggedBytes(ownerField.tag, Buffer.concat(parts));
    return Buffer.concat([bytes.subarray(start, owner.start), field, bytes.subarray(owner.end, end)]);
  };
  const copies = holder === undefined ? [Buffer.from(span)] : elements.map((element) => replaceHolder(holder, element));
  const records = getJoinedRecords(bytes);
  if (records === undefined) return copies;
  const editOffset = owner?.start ?? holder?.fieldOffset ?? 0;
  return copies.map((copy) => {
    const shift = (offset: number): number => (offset > editOffset ? offset + copy.length - span.length : offset);
    const shifted = records.map((record) => ({ ...record, start: shift(record.start), end: shift(record.end) }));
    return registerJoinedSpan({ scope, span: copy, records: shifted });
  });
}
