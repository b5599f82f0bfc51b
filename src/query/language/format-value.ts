/** Formats attributes, values and durations in query syntax, quoting only where necessary. */
import type { StringTest, ValueTest } from './query.ts';
import {
  fieldKeywords,
  mayBeNonString,
  resolveColumnAlias,
  resolveKeyAlias,
  quoteQueryString,
  durationUnits,
} from './keywords.ts';
import { nsPerMs } from '../../common/units.ts';

export function formatAttributeTest(key: string | null, operator: '=' | '!=', test: ValueTest): string {
  const isPlainKey =
    key !== null &&
    /^[\p{L}\p{N}_.][\p{L}\p{N}_./-]*$/u.test(key) &&
    !(fieldKeywords as readonly string[]).includes(key) &&
    resolveKeyAlias(key) === null &&
    resolveColumnAlias(key) === null;
  const name = key === null ? '*' : isPlainKey ? key : quoteQueryString(key);
  return test.kind === 'compare'
    ? `${name}${test.operator}${test.value}`
    : `${name}${operator}${formatValueTest(test)}`;
}

export function formatValueTest(test: Exclude<ValueTest, { kind: 'compare' }>): string {
  if (test.kind === 'exists') return '*';
  return test.kind === 'equals' && test.isString && mayBeNonString(test.text)
    ? quoteQueryString(test.text)
    : formatStringTest(test);
}

export function formatStringTest(test: StringTest): string {
  switch (test.kind) {
    case 'equals':
      return quoteIfNeeded(test.text);
    case 'prefix':
      return `${quoteIfNeeded(test.text)}*`;
    default: {
      const text = test.pattern.replaceAll(/\\.|\//gs, (part) => (part === '/' ? String.raw`\/` : part));
      // In a pattern that contains spaces, a slash after `=` or `:` is not a terminator, so that character is escaped.
      return `/${/\s/.test(text) ? text.replace(/(?<!\\)[=:]$/, String.raw`\$&`) : text}/`;
    }
  }
}

const quoteIfNeeded = (text: string): string =>
  /^[\p{L}\p{N}_.+-][\p{L}\p{N}_.+:=/@%?&,;-]*(?<![,;])$/u.test(text) && !text.includes('&&')
    ? text
    : quoteQueryString(text);

export function formatQueryDuration(ns: bigint): string {
  const [unit, unitNs] = [...durationUnits].find(([, candidateNs]) => ns > 0n && ns % candidateNs === 0n) ?? ['s', 1n];
  // The bounds of duration buckets must stay exact, but 6.291456ms is easier to read than 6291456ns.
  if (unit === 'ns' && ns > nsPerMs) return `${ns / nsPerMs}.${String(ns % nsPerMs).padStart(6, '0')}ms`;
  return `${ns / unitNs}${unit}`;
}
