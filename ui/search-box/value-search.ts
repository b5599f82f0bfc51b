/** Searches attribute values for text that is not a query, such as an order ID. */
import { signal } from '@preact/signals';
import { formatQueryValue, unquoteQueryString } from './query-syntax.ts';

/** The last input that looked like a trace ID. If there is no such trace, the trace view searches for the text. */
export const typedId = signal<{ readonly traceId: string; readonly text: string } | null>(null);

const spanIdPattern = /^(?!0+$)[\da-f]{16}$/i;

export const buildValueQuery = (text: string): string =>
  `*=${formatQueryValue(unquoteQueryString(text))}${spanIdPattern.test(text) ? ` or span_id:${text}` : ''}`;

/** The inverse of `buildValueQuery`. Returns null for any other query. */
export function parseValueQuery(query: string): string | null {
  const [, value] = /^\*=(.+?)(?: or span_id:\w+)?$/.exec(query) ?? [];
  return value !== undefined && buildValueQuery(value) === query ? unquoteQueryString(value) : null;
}
