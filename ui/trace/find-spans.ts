/**
 * Finds spans that contain a string anywhere in their encoded bytes: names, attributes, events or resource. ASCII case
 * is ignored. `key=value` also matches that attribute, including numbers and arrays.
 */
import { anyValue } from '../../src/otlp/schema.ts';
import {
  attributesTag,
  eventAttributesTag,
  eventsTag,
  keyTag,
  linkAttributesTag,
  linksTag,
  resourceAttributesTag,
  valueTag,
} from '../../src/otlp/span-tags.ts';
import { WireReader } from '../../src/otlp/wire.ts';
import { formatAnyValue } from './span-details.ts';
import { findLastField, scanFields } from './protobuf-fields.ts';
import { readMessage } from './protobuf-message.ts';
import type { SpanEnvelope, SpanColumnTable } from './span-columns.ts';

/** Returns one flag per span, set to 1 if the span matches. */
export function findSpans(columns: SpanColumnTable, text: string): Uint8Array {
  const matches = new Uint8Array(columns.count);
  const term = text.trim();
  if (term === '') return matches;
  const termBytes = encodeLowercase(term);
  const equalsIndex = term.indexOf('=');
  const attribute =
    equalsIndex < 1
      ? null
      : { key: encodeLowercase(term.slice(0, equalsIndex)), value: normalizeValue(term.slice(equalsIndex + 1)) };
  // Search for the key first, which rules out most spans.
  const requiredBytes = attribute?.key ?? termBytes;
  const matchesMessage = (page: Uint8Array, start: number, end: number, tag: number): boolean =>
    containsIgnoreCase(requiredBytes, page, start, end) &&
    (attribute === null ||
      containsIgnoreCase(termBytes, page, start, end) ||
      hasAttribute(new WireReader(page, start, end), tag, attribute));
  // Scan each resource once for all of its spans.
  const resourceMatches = columns.envelopes.map(({ page, resource }) =>
    matchesMessage(page, ...resource, resourceAttributesTag),
  );
  for (let span = 0; span < columns.count; span += 1) {
    const envelopeIndex = columns.arrays.envelope[span] as number;
    const { page } = columns.envelopes[envelopeIndex] as SpanEnvelope;
    const [start, end] = [columns.arrays.start[span] as number, columns.arrays.end[span] as number];
    if (resourceMatches[envelopeIndex] === true || matchesMessage(page, start, end, attributesTag)) matches[span] = 1;
  }
  return matches;
}

/** The tags of a span's events and links, each paired with the tag of its attributes. */
const nestedTags = [
  [eventsTag, eventAttributesTag],
  [linksTag, linkAttributesTag],
] as const;

/** Arrays and maps are compared without quotes or whitespace, so that `[a, b]` matches. */
const normalizeValue = (value: string): string =>
  (/^\s*[[{]/.test(value) ? value.replaceAll(/["\\\s]/g, '') : value.trim()).toLowerCase();

/** Whether the message, or one of its events or links, has the attribute. An empty `value` matches any value. */
function hasAttribute(message: WireReader, tag: number, { key, value }: { key: Uint8Array; value: string }): boolean {
  const { bytes } = message;
  if (tag === attributesTag)
    for (const [fieldTag, nestedTag] of nestedTags)
      for (const range of scanFields(new WireReader(bytes, message.offset, message.end), fieldTag))
        if (hasAttribute(new WireReader(bytes, ...range), nestedTag, { key, value })) return true;
  for (const [start, end] of scanFields(message, tag)) {
    // Fast path: the key is the first field, and its length rules out nearly all attributes.
    if (bytes[start] === keyTag && bytes[start + 1] !== key.length && key.length < 0x80) continue;
    const [keyStart, keyEnd] = findLastField(new WireReader(bytes, start, end), keyTag);
    if (keyEnd - keyStart !== key.length || !containsIgnoreCase(key, bytes, keyStart, keyEnd)) continue;
    if (value === '') return true;
    const valueRange = findLastField(new WireReader(bytes, start, end), valueTag);
    if (normalizeValue(formatAnyValue(readMessage(anyValue, new WireReader(bytes, ...valueRange)))) === value)
      return true;
  }
  return false;
}

const toLowerAscii = (byte: number): number => (byte >= 0x41 && byte <= 0x5a ? byte + 0x20 : byte);
const encodeLowercase = (text: string): Uint8Array => new TextEncoder().encode(text).map(toLowerAscii);

function containsIgnoreCase(substring: Uint8Array, bytes: Uint8Array, start: number, end: number): boolean {
  const [firstByte = 0] = substring;
  const firstByteUpper = firstByte >= 0x61 && firstByte <= 0x7a ? firstByte - 0x20 : firstByte;
  const lastOffset = end - substring.length;
  for (let offset = start; offset <= lastOffset; offset += 1) {
    const byte = bytes[offset];
    if (byte !== firstByte && byte !== firstByteUpper) continue;
    let matchedLength = 1;
    while (
      matchedLength < substring.length &&
      toLowerAscii(bytes[offset + matchedLength] as number) === substring[matchedLength]
    )
      matchedLength += 1;
    if (matchedLength === substring.length) return true;
  }
  return false;
}
