/** Attributes, values and durations as a query writes them: without quotes where they are not needed. */
import type { TextTest, ValueTest } from './query.ts';
import { fields, mayBeNumber, otherName, quote, units } from './query-words.ts';

export function attributeText(key: string | null, operator: '=' | '!=', test: ValueTest): string {
  const isPlainKey =
    key !== null &&
    /^[\p{L}\p{N}_.][\p{L}\p{N}_./-]*$/u.test(key) &&
    !(fields as readonly string[]).includes(key) &&
    otherName(key) === null;
  const name = key === null ? '*' : isPlainKey ? key : quote(key);
  return test.kind === 'compare' ? `${name}${test.compare}${test.value}` : `${name}${operator}${valueText(test)}`;
}

export function valueText(test: Exclude<ValueTest, { kind: 'compare' }>): string {
  if (test.kind === 'exists') return '*';
  return test.kind === 'equals' && test.isText && mayBeNumber(test.text) ? quote(test.text) : testText(test);
}

export function testText(test: TextTest): string {
  switch (test.kind) {
    case 'equals':
      return plainText(test.text);
    case 'prefix':
      return `${plainText(test.text)}*`;
    default: {
      const text = test.pattern.replaceAll(/\\.|\//gs, (part) => (part === '/' ? String.raw`\/` : part));
      // A slash after `=` or `:` does not end a pattern with spaces.
      return `/${/\s/.test(text) ? text.replace(/(?<!\\)[=:]$/, String.raw`\$&`) : text}/`;
    }
  }
}

const plainText = (text: string): string =>
  /^[\p{L}\p{N}_.+-][\p{L}\p{N}_.+:=/@%?&,;-]*(?<![,;])$/u.test(text) && !text.includes('&&') ? text : quote(text);

export function durationText(ns: bigint): string {
  const [unit, size] = [...units].find(([, each]) => ns > 0n && ns % each === 0n) ?? ['s', 1n];
  return `${ns / size}${unit}`;
}
