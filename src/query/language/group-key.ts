/**
 * What spans are grouped by: a field that the index knows, or any attribute. Each group has a condition that exactly its spans
 * meet. A span with several values, in a list for example, is in the group of each.
 */
import { nameBytesMax } from '../../store/blocks/summary-numbers.ts';
import type { SpanCondition } from './query.ts';
import { escapes, quote, spanKinds, statuses } from './query-words.ts';
import { integerIn, numberIn } from '../filter/value-check.ts';

const fieldConditions = {
  service: (text) => ({ kind: 'service', test: { kind: 'equals', text } }),
  // The index has only the beginning of a long name.
  operation: (text) => ({ kind: 'operation', test: { kind: isCut(text) ? 'prefix' : 'equals', text } }),
  version: (text) => ({ kind: 'version', test: { kind: 'equals', text } }),
  to: (text) => ({ kind: 'to', test: { kind: 'equals', text } }),
  kind: (text) => ({ kind: 'span-kind', value: spanKinds.findIndex((one) => one === text) }),
  status: (text) => ({ kind: 'status', value: statuses.findIndex((one) => one === text) }),
} as const satisfies Readonly<Record<string, (text: string) => SpanCondition>>;

export type GroupField = keyof typeof fieldConditions;
export type GroupKey = { readonly field: GroupField } | { readonly attribute: string };

const otherNames: ReadonlyMap<string, GroupField> = new Map([
  ['name', 'operation'],
  ['service.name', 'service'],
  ['service.version', 'version'],
]);

/** Reads it as the left side of a condition. An attribute with the name of a field stands in quotes. */
export function groupKeyOf(text: string): GroupKey {
  const field = otherNames.get(text) ?? text;
  if (Object.hasOwn(fieldConditions, field)) return { field: field as GroupField };
  const [, quoted] = /^"(.+)"$/s.exec(text) ?? [];
  const plain = quoted?.replaceAll(/\\(.)/gs, (pair, character: string) => escapes.get(character) ?? pair);
  return { attribute: plain ?? text };
}

/** The text that `groupKeyOf` reads as this key. */
export const groupKeyText = (key: GroupKey): string => ('field' in key ? key.field : quote(key.attribute));

/** The spans of one group. */
export function hasValue(key: GroupKey, text: string): SpanCondition {
  if ('field' in key) return fieldConditions[key.field](text);
  return { kind: 'attribute', key: key.attribute, test: { kind: 'equals', text, isText: !standsForOther(text) } };
}

/** Spans without the attribute. Every span has the fields. */
export const hasNone = (key: GroupKey): SpanCondition | null =>
  'field' in key ? null : { kind: 'not', of: { kind: 'attribute', key: key.attribute, test: { kind: 'exists' } } };

/** Spans that are in none of these groups, and have the attribute. */
export function hasOthers(key: GroupKey, texts: readonly string[]): SpanCondition {
  const exists: readonly SpanCondition[] =
    'field' in key ? [] : [{ kind: 'attribute', key: key.attribute, test: { kind: 'exists' } }];
  return { kind: 'and', of: [...exists, ...texts.map((text) => ({ kind: 'not', of: hasValue(key, text) }) as const)] };
}

/** Some bytes can be missing at the end, because a character is not cut. */
const isCut = (text: string): boolean => Buffer.byteLength(text) > nameBytesMax - 4;

/**
 * Whether a number or a boolean is written so. A query cannot tell it from the string with the same text, so both are in one
 * group. Other strings, such as `5.0`, are not in the group of the number.
 */
function standsForOther(text: string): boolean {
  if (!/^[-\dtf]/.test(text)) return false;
  if (text === 'true' || text === 'false' || String(numberIn(text)) === text) return true;
  const integer = integerIn(text);
  return integer !== null && BigInt.asIntN(64, integer) === integer;
}
