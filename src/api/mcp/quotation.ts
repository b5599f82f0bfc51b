/** Marks untrusted text as a quotation in tool output, and paginates long attribute values. */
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

/** Returns one page of an attribute's value, starting at the 1-based character position `from`. */
export function formatAttributePage({ attributes, events, resource }: DecodedSpan, key: string, from: number): string {
  const allAttributes = [...attributes, ...events.flatMap((event) => event.attributes), ...resource.attributes];
  const value = allAttributes.find(([name]) => name === key)?.[1];
  if (value === undefined)
    return `The span has no attribute ${toSingleLine(key)}. Without attribute, read_trace lists all.`;
  const text = typeof value === 'string' ? value : formatValueAsJson(value);
  if (from > Math.max(1, text.length)) return `The value has only ${text.length} characters: ask with a lower from.`;
  let length = maxPageLength;
  // The line prefixes can make a text of many short lines much longer.
  while (quoteLines(text.slice(from - 1, from - 1 + length)).length > maxPageLength + 1_000) length /= 2;
  const end = Math.min(text.length, from - 1 + Math.floor(length));
  const nextPageHint = end < text.length ? [`There is more: ask again with from=${end + 1}.`] : [];
  const title = `Characters ${from} to ${end} of ${text.length}:`;
  return [title, quoteLines(text.slice(from - 1, end)), ...nextPageHint].join('\n');
}
