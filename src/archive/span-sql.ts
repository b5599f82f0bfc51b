/**
 * Conditions on spans as SQL over the columns of the archive (docs/archive.md). SQL only proposes: a span that meets the
 * condition always passes, and others may (rule S1). The code of live searches then checks the whole traces.
 *
 * `may` holds for every span that meets the condition, and `must` for none that does not. `not` needs both.
 */
import type { LeafCondition, SpanCondition, StringTest, ValueTest } from '../query/language/query.ts';
import type { TimeRangeNs } from '../query/time-range.ts';
import { parseCanonicalInteger, parseDecimal, canEqualNonString } from '../query/filter/value-predicates.ts';

interface Bounds {
  readonly may: string;
  readonly must: string;
}

const kinds = ['Unspecified', 'Internal', 'Server', 'Client', 'Producer', 'Consumer'];
const statuses = ['Unset', 'Ok', 'Error'];
/** What the columns have in place of bytes that are no UTF-8. */
const undecodable = '\ufffd';
/** Longer durations do not fit into the column. */
const durationNsMax = 1n << 62n;
const usOf = (ns: bigint): bigint => ns / 1_000n;

const unknown: Bounds = { may: 'true', must: 'false' };
const exactly = (sql: string): Bounds => ({ may: sql, must: sql });
const only = (may: string): Bounds => ({ may, must: 'false' });

/** Passes every span that meets the condition and starts in the time. */
export const spanSql = (condition: SpanCondition, { fromNs, toNs }: TimeRangeNs): string =>
  all([`Timestamp >= ${timeText(fromNs)}`, `Timestamp <= ${timeText(toNs)}`, boundsOf(condition).may]);

/** DuckDB has no shorter form that works without its extension for time zones. */
function timeText(ns: bigint): string {
  const us = usOf(ns);
  const text = new Date(Number(us / 1_000n)).toISOString();
  return `TIMESTAMPTZ '${text.slice(0, -1)}${String(us % 1_000n).padStart(3, '0')}+00'`;
}

const all = (parts: readonly string[]): string => joined(parts, 'true', ' AND ');
const some = (parts: readonly string[]): string => joined(parts, 'false', ' OR ');

/** `neutral` changes nothing, and its opposite decides. */
function joined(parts: readonly string[], neutral: 'true' | 'false', word: string): string {
  const decisive = neutral === 'true' ? 'false' : 'true';
  if (parts.includes(decisive)) return decisive;
  const left = parts.filter((part) => part !== neutral);
  return left.length < 2 ? (left[0] ?? neutral) : `(${left.join(word)})`;
}

const opposite = (sql: string): string => (sql === 'true' ? 'false' : sql === 'false' ? 'true' : `NOT ${sql}`);

function boundsOf(condition: SpanCondition): Bounds {
  switch (condition.kind) {
    case 'and':
    case 'or': {
      const join = condition.kind === 'and' ? all : some;
      const parts = condition.of.map(boundsOf);
      return { may: join(parts.map(({ may }) => may)), must: join(parts.map(({ must }) => must)) };
    }
    case 'not': {
      const { may, must } = boundsOf(condition.of);
      return { may: opposite(must), must: opposite(may) };
    }
    case 'checked':
      return only(boundsOf(condition.of).may);
    default:
      return singleBounds(condition);
  }
}

function singleBounds(condition: LeafCondition): Bounds {
  switch (condition.kind) {
    case 'service':
      return textBounds('ServiceName', condition.test);
    case 'operation':
      return textBounds('SpanName', condition.test);
    case 'version':
      // Without a text, the attribute can be missing.
      return hasText(condition.test) ? only(hasAttribute('service.version', condition.test)) : unknown;
    case 'span-kind':
      return codeBounds('SpanKind', kinds[condition.value]);
    case 'status':
      return codeBounds('StatusCode', statuses[condition.value]);
    case 'trace-id':
      return exactly(`(TraceId = ${textSql(condition.id)})`);
    case 'root':
      return exactly("(replace(ParentSpanId, '0', '') = '')");
    case 'duration': {
      const { compare, ns } = condition;
      if (ns >= durationNsMax) return unknown;
      return {
        may: `(Duration ${compare} ${ns} OR Duration < 0)`,
        must: `(Duration ${compare} ${ns} AND Duration >= 0)`,
      };
    }
    case 'attribute':
      return only(hasAttribute(condition.key, condition.test));
    default:
      return unknown;
  }
}

const codeBounds = (column: string, name: string | undefined): Bounds =>
  name === undefined ? unknown : exactly(`(${column} = '${name}')`);

const hasText = (test: StringTest): boolean => test.kind !== 'pattern' && test.text !== '';

function textBounds(column: string, test: StringTest): Bounds {
  if (test.kind === 'pattern' || !isSpoken(test.text)) return unknown;
  const text = textSql(test.text);
  const sql = test.kind === 'equals' ? `(${column} = ${text})` : `starts_with(${column}, ${text})`;
  return test.text.includes(undecodable) ? only(sql) : exactly(sql);
}

/** SQL ends at a zero. */
const isSpoken = (text: string): boolean => !text.includes('\0');
const textSql = (text: string): string => `'${text.replaceAll("'", "''")}'`;

/** An attribute of the span, its resource, its scope, its events or its links. */
function hasAttribute(key: string | null, test: ValueTest | StringTest): string {
  const texts = [key ?? '', 'text' in test ? test.text : ''];
  if (!texts.every(isSpoken) || (key === null && test.kind === 'exists')) return 'true';
  const value = valueSql(test);
  const inner = innerSql(test);
  const passes = (entries: string, check: string): string => {
    // A repeated key is stored as `KEY#2`.
    const isNamed = key === null ? 'true' : `(e.key = ${textSql(key)} OR starts_with(e.key, ${textSql(`${key}#`)}))`;
    return `len([e FOR e IN ${entries} IF ${all([isNamed, check])}]) > 0`;
  };
  const anyForm = some([value, inner]);
  const isNamedIn = (column: string): string =>
    key === null ? 'true' : `list_contains(map_keys(${column}), ${textSql(key)})`;
  const below = (column: string): string =>
    all([`len(${column}) > 0`, passes(`flatten([map_entries(one.Attributes) FOR one IN ${column}])`, anyForm)]);
  return some([
    all([isNamedIn('SpanAttributes'), equalValue(test), passes('map_entries(SpanAttributes)', value)]),
    // Only spans without a form have lists and maps.
    all(["Form = ''", isNamedIn('SpanAttributes'), passes('map_entries(SpanAttributes)', inner)]),
    all([isNamedIn('ResourceAttributes'), passes('map_entries(ResourceAttributes)', anyForm)]),
    below('Events'),
    below('Links'),
    inScope(key, test),
  ]);
}

/** The texts of all plain values that equal this one: `1.50` is a text, and also the number 1.5. */
function equalTexts(text: string, isText: boolean): readonly string[] {
  const number = isText ? Number.NaN : parseDecimal(text);
  return Number.isNaN(number) ? [text] : [...new Set([text, String(number)])];
}

/** Whether the plain value `e.value` may pass. */
function valueSql(test: ValueTest | StringTest): string {
  switch (test.kind) {
    case 'equals':
      return `e.value IN (${equalTexts(test.text, 'isString' in test ? test.isString : true)
        .map(textSql)
        .join(', ')})`;
    case 'prefix':
      return `starts_with(e.value, ${textSql(test.text)})`;
    case 'compare':
      // As a double, a large integer can be rounded to the number that it is compared with.
      return `TRY_CAST(e.value AS DOUBLE) ${test.compare[0]}= ${numberSql(Number(test.value))}`;
    default:
      return 'true';
  }
}

const numberSql = (value: number): string => `CAST('${value}' AS DOUBLE)`;

/** Most spans end here: to look for a value in a list is quicker than to walk through keys and values. */
function equalValue(test: ValueTest | StringTest): string {
  if (test.kind !== 'equals') return 'true';
  const texts = equalTexts(test.text, 'isString' in test ? test.isString : true);
  return some(texts.map((text) => `list_contains(map_values(SpanAttributes), ${textSql(text)})`));
}

/** Whether `e.value` is a list or a map, as JSON, with a value that may pass. */
function innerSql(test: ValueTest | StringTest): string {
  const isNested = "e.value[1] IN ('[', '{')";
  if (test.kind !== 'equals' && test.kind !== 'prefix') return isNested;
  const texts = test.kind === 'prefix' ? [test.text] : equalTexts(test.text, 'isString' in test ? test.isString : true);
  const written = texts.map((text) => `contains(e.value, ${textSql(JSON.stringify(text).slice(1, -1))})`);
  return all([isNested, some(written)]);
}

/** The scope has no column for its attributes, only its bytes. Nearly all scopes have none. */
function inScope(key: string | null, test: ValueTest | StringTest): string {
  const isOnlyText =
    test.kind === 'equals' && !canEqualNonString(test.text) && parseCanonicalInteger(test.text) === null;
  const text = key ?? (isOnlyText ? test.text : null);
  // In bytes as text, DuckDB writes what is no ASCII as \xFF. 1A is the tag of an attribute.
  const sought = text === null ? String.raw`'\x1A'` : `CAST(encode(${textSql(text)}) AS VARCHAR)`;
  return `contains(CAST(ScopePart AS VARCHAR), ${sought})`;
}
