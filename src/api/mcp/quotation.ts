/** Marks untrusted text as a quotation in tool output, and paginates long attribute values. */
import { pluralize } from '../../common/format.ts';
import { readRecordField } from '../../otlp/logs/describe-records.ts';
import { bodyKey } from '../../otlp/logs/stored-record.ts';
import type { DecodedSpan } from '../../otlp/read-trace.ts';
import { formatValueAsJson } from '../../otlp/format-value.ts';
import { toSingleLine } from './outline.ts';

/** Prefixes every line with `| `, so that the text cannot be mistaken for the tool's own output. */
export const quoteLines = (text: string): string =>
  text
    .split(/\r\n|[\n\r\v\f\u0085\u2028\u2029]/)
    .map((line) => `| ${line}`)
    .join('\n');

const maxPageLength = 10_000;

/** Returns one page of an attribute's value. `startPosition` is the 1-based position of the first character. */
export function formatAttributePage(
  { attributes, events, resource }: DecodedSpan,
  key: string,
  startPosition: number,
): string {
  const allAttributes = [...attributes, ...events.flatMap((event) => event.attributes), ...resource.attributes];
  // All log records of a span store their body under the same key. Join the bodies, or only the first could be read.
  const bodies =
    key === bodyKey ? events.map((event) => readRecordField(event, key)).filter((body) => body !== '') : [];
  const value = bodies.length > 0 ? bodies.join('\n\n') : allAttributes.find(([name]) => name === key)?.[1];
  if (value === undefined)
    return `The span has no attribute ${toSingleLine(key)}. Call read_trace without "attribute" to list them all.`;
  const text = typeof value === 'string' ? value : formatValueAsJson(value);
  if (startPosition > Math.max(1, text.length))
    return `"from" is out of range: the value has only ${pluralize(text.length, 'character')}.`;
  let length = maxPageLength;
  // The line prefixes can make a text of many short lines much longer.
  while (quoteLines(text.slice(startPosition - 1, startPosition - 1 + length)).length > maxPageLength + 1_000)
    length /= 2;
  const endPosition = Math.min(text.length, startPosition - 1 + Math.floor(length));
  const nextPageHint = endPosition < text.length ? [`To continue, call again with from=${endPosition + 1}.`] : [];
  const title = `Characters ${startPosition} to ${endPosition} of ${text.length}:`;
  return [title, quoteLines(text.slice(startPosition - 1, endPosition)), ...nextPageHint].join('\n');
}
