/** Texts from outside, marked as such in answers to agents, and long ones in pieces. */
import type { DecodedSpan } from '../../otlp/read-trace.ts';
import { formatValueAsJson } from '../../otlp/format-value.ts';
import { textOf } from './outline.ts';

/** Each line begins with `| `, so no text can pass for words of the tool. */
export const quotationOf = (text: string): string =>
  text
    .split(/\r\n|[\n\r\v\f\u0085\u2028\u2029]/)
    .map((line) => `| ${line}`)
    .join('\n');

const pieceCharactersMax = 10_000;

/** A part of the value of an attribute, from this character on. The first one is 1. */
export function pieceOf({ attributes, events, resource }: DecodedSpan, key: string, from: number): string {
  const all = [...attributes, ...events.flatMap((event) => event.attributes), ...resource.attributes];
  const value = all.find(([name]) => name === key)?.[1];
  if (value === undefined) return `The span has no attribute ${textOf(key)}. Without attribute, read_trace lists all.`;
  const text = typeof value === 'string' ? value : formatValueAsJson(value);
  if (from > Math.max(1, text.length)) return `The value has only ${text.length} characters: ask with a lower from.`;
  let length = pieceCharactersMax;
  // Many short lines become longer.
  while (quotationOf(text.slice(from - 1, from - 1 + length)).length > pieceCharactersMax + 1_000) length /= 2;
  const end = Math.min(text.length, from - 1 + Math.floor(length));
  const more = end < text.length ? [`There is more: ask again with from=${end + 1}.`] : [];
  const title = `Characters ${from} to ${end} of ${text.length}:`;
  return [title, quotationOf(text.slice(from - 1, end)), ...more].join('\n');
}
