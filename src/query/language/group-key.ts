/**
 * Group-by keys: an indexed field or any attribute. Each group has a condition that matches exactly its spans. A span
 * with several values, such as an array, belongs to the group of each.
 */
import { maxNameBytes } from '../../store/blocks/summary-constants.ts';
import { type SpanCondition, matchName, matchAttribute } from './query.ts';
import { escapes, quoteQueryString, spanKinds, statuses } from './keywords.ts';
import { parseCanonicalInteger, parseDecimal } from '../filter/value-predicates.ts';
import { hasAttribute } from './record-condition.ts';

/** A longer value could not be used in a query. */
export const maxGroupValueCharacters = 1_024;

const fieldConditions = {
  service: (text) => matchName('service', text),
  operation: (text) => ({ kind: 'operation', test: { kind: mayBeTruncated(text) ? 'prefix' : 'equals', text } }),
  version: (text) => matchName('version', text),
  to: (text) => matchName('to', text),
  kind: (text) => ({ kind: 'span-kind', value: spanKinds.findIndex((name) => name === text) }),
  status: (text) => ({ kind: 'status', value: statuses.findIndex((name) => name === text) }),
} as const satisfies Readonly<Record<string, (text: string) => SpanCondition>>;

export type GroupField = keyof typeof fieldConditions;
export type GroupKey = { readonly field: GroupField } | { readonly attribute: string };

const fieldAliases: ReadonlyMap<string, GroupField> = new Map([
  ['name', 'operation'],
  ['service.name', 'service'],
  ['service.version', 'version'],
]);

/** Parses a key like the left side of a condition. An attribute that has the name of a field must be quoted. */
export function parseGroupKey(text: string): GroupKey {
  const field = fieldAliases.get(text) ?? text;
  if (Object.hasOwn(fieldConditions, field)) return { field: field as GroupField };
  const [, quoted] = /^"(.+)"$/s.exec(text) ?? [];
  const unescaped = quoted?.replaceAll(/\\(.)/gs, (pair, character: string) => escapes.get(character) ?? pair);
  return { attribute: unescaped ?? text };
}

/** The inverse of `parseGroupKey`. */
export const formatGroupKey = (key: GroupKey): string => ('field' in key ? key.field : quoteQueryString(key.attribute));

/** Matches the spans in the group with the value `text`. */
export function buildGroupCondition(key: GroupKey, text: string): SpanCondition {
  if ('field' in key) return fieldConditions[key.field](text);
  return matchAttribute(key.attribute, { kind: 'equals', text, isString: !isCanonicalNonString(text) });
}

/** Matches spans that lack the attribute. Returns null for a field, because every span has all fields. */
export const buildMissingKeyCondition = (key: GroupKey): SpanCondition | null =>
  'field' in key ? null : { kind: 'not', operands: hasAttribute(key.attribute) };

/** Matches spans that have the key but are in none of the groups in `values`. */
export function buildOtherGroupsCondition(key: GroupKey, values: readonly string[]): SpanCondition {
  const exclusions = values.map((text): SpanCondition => ({ kind: 'not', operands: buildGroupCondition(key, text) }));
  return { kind: 'and', operands: 'field' in key ? exclusions : [hasAttribute(key.attribute), ...exclusions] };
}

/**
 * The index truncates a name at one length, and a scan at a much greater one. Truncation does not split a character, so
 * a truncated name can be slightly shorter than the limit.
 */
function mayBeTruncated(text: string): boolean {
  const bytes = Buffer.byteLength(text);
  return (bytes > maxNameBytes - 4 && bytes <= maxNameBytes) || text.length >= maxGroupValueCharacters - 1;
}

/**
 * Whether `text` is the canonical form of a number or boolean. A query cannot distinguish such a value from the
 * identical string, so both share a group. Other strings, such as `5.0`, are not grouped with the number.
 */
function isCanonicalNonString(text: string): boolean {
  if (!/^[-\dtf]/.test(text)) return false;
  if (text === 'true' || text === 'false' || String(parseDecimal(text)) === text) return true;
  const integer = parseCanonicalInteger(text);
  return integer !== null && BigInt.asIntN(64, integer) === integer;
}
