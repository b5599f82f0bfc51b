/**
 * Recognizes an exception that was sent both as a span event and as a log record. The two can differ: Python's span
 * event has the qualified type and `str(error)`, but its record has the bare type and the first argument, and a
 * traceback with fewer frames. The web UI shares this file, so it must not use Node.js APIs.
 */
import { readFields } from '../encoded-fields.ts';
import { eventAttributesTag, eventsTag } from '../span-tags.ts';
import { concatBytes } from '../wire.ts';
import { encodeTaggedBytes, readAttributeText, readEventAttributes } from './record-event.ts';

const [typeKey, messageKey, stackKey] = ['exception.type', 'exception.message', 'exception.stacktrace'];

/** Finds the first argument in the message of an OSError, a KeyError, a tuple of arguments or an exception group. */
const firstArgumentPattern =
  /^(?:\[Errno (-?\d+)\] |'(.*)'$|"(.*)"$|\('([^']*)', |\((-?\d+), |(.*) \(\d+ sub-exceptions?\)$)/s;

/** Returns the value that a Python log record has for an attribute of a span event. */
export function toRecordSpelling(key: string, text: string): string {
  if (key === typeKey) return text.slice(text.lastIndexOf('.') + 1);
  return (key === messageKey ? firstArgumentPattern.exec(text)?.slice(1).join('') : undefined) ?? text;
}

/** Returns the lines after the last frame of a Python traceback, which hold the type and `str(error)`, or ''. */
function readTracebackSummary(stack: string): string {
  const frameOffset = stack.lastIndexOf('\n  File "');
  return frameOffset < 0 ? '' : (/\n(\S.*)/s.exec(stack.slice(frameOffset))?.[1]?.trimEnd() ?? '');
}

const identityCount = 4;

/** Returns the keys by which events are paired, from the strictest to the loosest, or none for other events. */
function listIdentities(event: Uint8Array, source: 'span' | 'record'): readonly string[] {
  const attributes = readEventAttributes(event);
  const [type, message] = [readAttributeText(attributes.get(typeKey)), readAttributeText(attributes.get(messageKey))];
  if (type === '' && !attributes.has(messageKey)) return [];
  const bareType = source === 'span' ? toRecordSpelling(typeKey, type) : type;
  const summary = readTracebackSummary(readAttributeText(attributes.get(stackKey)));
  return [
    [type, message],
    // Without a traceback, this key must not pair anything.
    summary === '' ? [source] : [bareType, summary],
    [bareType, message],
    [bareType, source === 'span' ? toRecordSpelling(messageKey, message) : message],
  ].map((parts) => JSON.stringify(parts));
}

/**
 * Merges record events into the span's events for the same exception, which gain the attributes that they lack. Each
 * absorbs at most one record, so that an exception that recurs is not hidden. `absorbed` has positions in `events`.
 * Null events are never merged.
 */
export function mergeRepeatedExceptions(
  span: Uint8Array,
  events: readonly (Uint8Array | null)[],
): { readonly span: Uint8Array; readonly absorbed: ReadonlySet<number> } {
  const absorbed = new Set<number>();
  const ownEvents = readFields(span)
    .filter(({ tag }) => tag === eventsTag)
    .map((field) => ({ ...field, identities: listIdentities(field.value, 'span'), record: null as Uint8Array | null }))
    .filter(({ identities }) => identities.length > 0);
  if (ownEvents.length === 0) return { span, absorbed };
  const recordIdentities = events.map((event) => (event === null ? [] : listIdentities(event, 'record')));
  for (let rank = 0; rank < identityCount; rank += 1) {
    const unpaired = ownEvents.filter(({ record }) => record === null).toReversed();
    const candidates = Map.groupBy(unpaired, ({ identities }) => identities[rank]);
    for (const [position, identities] of recordIdentities.entries()) {
      const ownEvent = absorbed.has(position) ? undefined : candidates.get(identities[rank])?.pop();
      if (ownEvent === undefined) continue;
      ownEvent.record = events[position] ?? null;
      absorbed.add(position);
    }
  }
  const chunks: Uint8Array[] = [];
  let copiedBytes = 0;
  for (const { value, fieldOffset, record } of ownEvents) {
    if (record === null) continue;
    const attributes = readEventAttributes(record);
    for (const key of readEventAttributes(value).keys()) attributes.delete(key);
    const added = [...attributes.values()].map((attribute) => encodeTaggedBytes(eventAttributesTag, attribute));
    chunks.push(span.subarray(copiedBytes, fieldOffset), encodeTaggedBytes(eventsTag, concatBytes([value, ...added])));
    copiedBytes = value.byteOffset + value.length - span.byteOffset;
  }
  return { span: concatBytes([...chunks, span.subarray(copiedBytes)]), absorbed };
}
