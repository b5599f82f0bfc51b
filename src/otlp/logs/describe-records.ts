/** Summarizes the log records of a joined span (record-joiner.ts) for text output. */
import { formatAttributeValue } from '../format-value.ts';
import type { DecodedEvent, DecodedSpan } from '../read-trace.ts';
import { describeException } from '../span-outcome.ts';
import { recordWriterKey } from './record-event.ts';
import { isPlaceholder } from './placeholder.ts';
import { bodyKey, severityKey } from './stored-record.ts';

export interface RecordDescription {
  /** The severity and the event name, such as `ERROR db.client.operation.exception`. */
  readonly title: string;
  /**
   * The body, followed by the exception. Can be empty or have many lines. A structured body is formatted as JSON.
   */
  readonly text: string;
}

/** Returns the events that have a body, a severity or their own writer, and all events of a placeholder, which has no other content. */
export const listRecordEvents = (span: Pick<DecodedSpan, 'attributes' | 'events'>): readonly DecodedEvent[] =>
  isPlaceholder(span)
    ? span.events
    : span.events.filter(({ attributes }) =>
        attributes.some(([key]) => key === bodyKey || key === severityKey || key === recordWriterKey),
      );

export function describeRecord(event: DecodedEvent): RecordDescription {
  const [severity, body] = [readRecordField(event, severityKey), readRecordField(event, bodyKey)];
  const exception = describeException(event, [body]);
  const writer = event.attributes.findLast(([key]) => key === recordWriterKey)?.[1];
  // The writer comes first, so that a long name cannot push it off the line.
  const prefix = typeof writer === 'string' ? `[${writer === '' ? 'no writer' : `writer ${writer}`}] ` : '';
  return {
    title: prefix + `${severity} ${event.name}`.trim(),
    text: body === '' || exception === '' ? body + exception : `${body} (${exception})`,
  };
}

/** Returns the record's body or severity. Uses the last match, because a client attribute can have the same key. */
export const readRecordField = ({ attributes }: DecodedEvent, fieldKey: typeof bodyKey | typeof severityKey): string =>
  formatAttributeValue(attributes.findLast(([key]) => key === fieldKey)?.[1] ?? null);
