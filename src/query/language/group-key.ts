/**
 * Group-by keys and columns, which have the names that conditions have. Each group has a condition that matches its
 * spans. A span with several values, such as an array, belongs to the group of each.
 */
import { genAiKeys } from '../../otlp/agents/genai-keys.ts';
import { maxNameBytes } from '../../store/blocks/summary-constants.ts';
import { type AgentKeyword, agentKeywords, buildAgentCondition } from './agent-keywords.ts';
import { combineOperands, type SpanCondition, matchName, matchAttribute, negateIf } from './query.ts';
import {
  escapes,
  fieldKeywords,
  isForeignToSpan,
  labelKeywords,
  primaryAddressKeyword,
  quoteQueryString,
  resolveColumnAlias,
  resolveKeyAlias,
  spanKinds,
  statuses,
} from './keywords.ts';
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

export type GroupKey =
  | { readonly field: GroupField }
  | { readonly provenance: 'tenant' | 'writer' }
  /** `fallback` applies to the spans that lack the attribute, so a name never hides an attribute. */
  | { readonly attribute: string; readonly fallback?: KeyFallback };

export type KeyFallback =
  | GroupKey
  | { readonly keyword: AgentKeyword }
  | { readonly property: (typeof properties)[number] | 'span_id' | 'parent_span_id' | 'status_message' | 'primary_to' }
  /** The value of another key on the trace's root span. */
  | { readonly root: GroupKey };

const properties = ['error', 'root', 'trace'] as const;
const rootPrefix = 'root.';

const fieldAliases: ReadonlyMap<string, GroupField> = new Map([
  ['name', 'operation'],
  ['service.name', 'service'],
  ['service.version', 'version'],
]);

/** Parses a key like the left side of a condition. An attribute that has the name of a field must be quoted. */
export function parseGroupKey(text: string): GroupKey {
  const isRootKey = text.startsWith(rootPrefix) && text.length > rootPrefix.length;
  if (!isRootKey) return parseColumnKey(text) ?? parseSpanKey(text);
  const name = text.slice(rootPrefix.length);
  const columnKey = parseColumnKey(name);
  // The values of roots are read from columns, which have no span IDs.
  const root = columnKey === null || readsSpanId(columnKey) ? parseSpanKey(name) : columnKey;
  return { attribute: text, fallback: { root } };
}

function parseColumnKey(text: string): GroupKey | null {
  if (text === primaryAddressKeyword) return { attribute: text, fallback: { property: 'primary_to' } };
  const column = resolveColumnAlias(text);
  if (column === null || column === 'duration_ms') return null;
  return { attribute: text, fallback: { property: column === 'failed' ? 'error' : column } };
}

export function readsSpanId(key: GroupKey): boolean {
  const last = getLastFallback(key);
  return 'property' in last && (last.property === 'span_id' || last.property === 'parent_span_id');
}

/** Bounds the recursion for a name such as `span.span.span.x`. */
const maxAliasDepth = 3;

function parseSpanKey(text: string, depth = 0): GroupKey {
  const field = fieldAliases.get(text) ?? text;
  if (Object.hasOwn(fieldConditions, field)) return { field: field as GroupField };
  const label = labelKeywords.get(text);
  if (label === 'tenant' || label === 'writer') return { provenance: label };
  const [, quoted] = /^"(.+)"$/s.exec(text) ?? [];
  if (quoted !== undefined)
    return { attribute: quoted.replaceAll(/\\(.)/gs, (pair, character: string) => escapes.get(character) ?? pair) };
  const fallback = depth < maxAliasDepth ? parseFallback(text, depth) : null;
  return fallback === null ? { attribute: text } : { attribute: text, fallback };
}

function parseFallback(text: string, depth: number): KeyFallback | null {
  const keyword = agentKeywords.find((candidate) => candidate === text);
  if (keyword !== undefined) return { keyword };
  const alias = resolveKeyAlias(text);
  const isField = fieldKeywords.some((field) => field === alias);
  if (isField && isForeignToSpan(text)) return null;
  const property = properties.find((candidate) => candidate === (alias ?? text));
  if (property !== undefined) return { property };
  if (alias === null) return null;
  // With `=`, these names are attributes.
  return labelKeywords.has(alias) ? { attribute: alias } : parseSpanKey(alias, depth + 1);
}

/** The inverse of `parseGroupKey`. */
export function formatGroupKey(key: GroupKey): string {
  if ('attribute' in key) return key.fallback === undefined ? quoteQueryString(key.attribute) : key.attribute;
  return 'field' in key ? key.field : `quorate.${key.provenance}`;
}

/** Returns the attributes that can give a span its value, in order of precedence. */
export function listKeyAttributes(key: KeyFallback): string[] {
  if ('keyword' in key) return [...genAiKeys[key.keyword]];
  return 'attribute' in key ? [key.attribute, ...(key.fallback ? listKeyAttributes(key.fallback) : [])] : [];
}

/** Returns what gives a span its value if no attribute does. */
export const getLastFallback = (key: KeyFallback): KeyFallback =>
  'attribute' in key && key.fallback !== undefined ? getLastFallback(key.fallback) : key;

/** Returns the key that is read from the root span, if any. */
export function getRootKey(key: GroupKey): GroupKey | null {
  const last = getLastFallback(key);
  return 'root' in last ? last.root : null;
}

/** Selects the log records that can give a span a value. */
export function selectKeyRecords(keys: readonly GroupKey[]): SpanCondition | undefined {
  const attributes = keys.flatMap(listKeyAttributes);
  return attributes.length === 0 ? undefined : combineOperands('or', attributes.map(hasAttribute));
}

/** Matches the spans in the group with the value `text`. For a key of the root span, it tests only the attribute. */
export function buildGroupCondition(key: KeyFallback, text: string): SpanCondition {
  const test = { kind: 'equals', text, isString: !isCanonicalNonString(text) } as const;
  if ('field' in key) return fieldConditions[key.field](text);
  if ('provenance' in key) return { kind: key.provenance, test: { kind: 'equals', text } };
  if ('keyword' in key) return buildAgentCondition(key.keyword, test);
  if ('root' in key) return { kind: 'or', operands: [] };
  if ('property' in key) {
    if (key.property === 'primary_to') return { kind: 'to', isPrimary: true, test: { kind: 'equals', text } };
    if (key.property === 'status_message') return { kind: 'status-message', test: { kind: 'equals', text } };
    if (key.property === 'span_id' || key.property === 'parent_span_id') {
      if (/^[\da-f]{16}$/.test(text)) return { kind: 'span-id', field: key.property, id: text };
      return key.property === 'parent_span_id' && text === '' ? { kind: 'root' } : { kind: 'or', operands: [] };
    }
    if (key.property === 'trace')
      return /^[\da-f]{32}$/.test(text) ? { kind: 'trace-id', id: text } : { kind: 'or', operands: [] };
    return negateIf(text !== 'true', key.property === 'root' ? { kind: 'root' } : fieldConditions.status('error'));
  }
  const { attribute, fallback } = key;
  if (fallback === undefined || 'root' in fallback) return matchAttribute(attribute, test);
  const operands = [negateIf(true, hasAttribute(attribute)), buildGroupCondition(fallback, text)];
  return { kind: 'or', operands: [matchAttribute(attribute, test), { kind: 'and', operands }] };
}

/** Matches spans that have a value. Returns null if every span has one. */
function buildPresenceCondition(key: KeyFallback): SpanCondition | null {
  if ('keyword' in key) return buildAgentCondition(key.keyword, { kind: 'exists' });
  if (!('attribute' in key)) return null;
  if (key.fallback === undefined || 'root' in key.fallback) return hasAttribute(key.attribute);
  const fallback = buildPresenceCondition(key.fallback);
  return fallback && { kind: 'or', operands: [hasAttribute(key.attribute), fallback] };
}

/** Matches spans that lack the attribute. Returns null for a field, because every span has all fields. */
export function buildMissingKeyCondition(key: GroupKey): SpanCondition | null {
  const presence = buildPresenceCondition(key);
  return presence && negateIf(true, presence);
}

/** Matches spans that have the key but are in none of the groups in `values`. */
export function buildOtherGroupsCondition(key: GroupKey, values: readonly string[]): SpanCondition {
  const exclusions = values.map((text) => negateIf(true, buildGroupCondition(key, text)));
  return { kind: 'and', operands: [buildPresenceCondition(key) ?? [], exclusions].flat() };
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
