/**
 * The attributes that a read adds to the event of a log record. They are derived rather than stored, so that they also
 * cover the records of earlier releases. The web UI shares this file, so it must not use Node.js APIs.
 */
import { readFieldValues } from '../encoded-fields.ts';
import { eventAttributesTag, keyTag, textTag, valueTag } from '../span-tags.ts';
import { concatBytes, encodeBytesField } from '../wire.ts';
import { severityKey, severityLevelKey } from './stored-record.ts';

/** The writer of a record, if it is not the writer of its span. */
export const recordWriterKey = 'quorate.writer';

const severityLevels = ['TRACE', 'DEBUG', 'INFO', 'WARN', 'ERROR', 'FATAL'];
export const maxSeverityNumber = 24;

const [encoder, decoder] = [/* @__PURE__ */ new TextEncoder(), /* @__PURE__ */ new TextDecoder()];

export const encodeTaggedBytes = (tag: number, value: Uint8Array): Uint8Array => encodeBytesField(tag >>> 3, value);

/** Returns an `attributes` field of a Span.Event message. */
export const encodeEventAttribute = (key: string, text: string): Uint8Array =>
  encodeTaggedBytes(
    eventAttributesTag,
    concatBytes([
      encodeTaggedBytes(keyTag, encoder.encode(key)),
      encodeTaggedBytes(valueTag, encodeTaggedBytes(textTag, encoder.encode(text))),
    ]),
  );

/** Returns the KeyValue messages of an event by key. The last occurrence of a key wins. */
export const readEventAttributes = (event: Uint8Array): Map<string, Uint8Array> =>
  new Map(
    readFieldValues(event, eventAttributesTag).map((attribute) => [
      decoder.decode(readFieldValues(attribute, keyTag).at(-1)),
      attribute,
    ]),
  );

/** Returns '' unless the KeyValue message has a string value. */
export function readAttributeText(attribute: Uint8Array | undefined): string {
  const value = attribute && readFieldValues(attribute, valueTag).at(-1);
  return decoder.decode(value && readFieldValues(value, textTag).at(-1));
}

/**
 * Adds the names of a severity number to an event. The last `severityKey` is always the one to show: the sender's text,
 * or else the short name of the number. For matching, the key also occurs with the other names.
 */
export function addSeverityNames(
  event: Uint8Array,
  severityNumber: number,
  purpose: 'display' | 'matching',
): Uint8Array {
  const level = severityLevels[(severityNumber - 1) >> 2];
  if (level === undefined) return event;
  const shortName = severityNumber % 4 === 1 ? level : `${level}${severityNumber % 4 || 4}`;
  const text = readAttributeText(readEventAttributes(event).get(severityKey));
  const shownName = text || shortName;
  const aliases = purpose === 'display' ? [] : [...new Set([level, shortName])].filter((name) => name !== shownName);
  const isLevelRedundant = purpose === 'display' && shownName.toUpperCase().startsWith(level);
  return concatBytes([
    ...aliases.map((name) => encodeEventAttribute(severityKey, name)),
    event,
    ...(text === '' ? [encodeEventAttribute(severityKey, shortName)] : []),
    ...(isLevelRedundant ? [] : [encodeEventAttribute(severityLevelKey, level)]),
  ]);
}
