/**
 * Translates span conditions to SQL over the archive's columns (docs/retention.md). The SQL is only a prefilter: every
 * span that meets the condition passes, and others may too (rule S1 in docs/protocol.md). The regular search code
 * then evaluates the complete traces.
 *
 * Each condition has two bounds. `may` over-approximates it (no false negatives), and `must` under-approximates it (no
 * false positives). Negation swaps the two.
 */
import { nsPerUs } from '../common/units.ts';
import { eventNameKey } from '../otlp/constants.ts';
import { bodyKey, severityKey } from '../otlp/logs/stored-record.ts';
import { listMapNames } from '../otlp/map-entries.ts';
import { toStoredRecordCondition } from '../query/filter/stored-record-condition.ts';
import type { LeafCondition, SpanCondition, StringTest, ValueTest } from '../query/language/query.ts';
import type { TimeRangeNs } from '../query/time/time-range.ts';
import {
  parseCanonicalInteger,
  parseDecimal,
  canEqualNonString,
  isNumericPrefix,
} from '../query/filter/value-predicates.ts';
import { stampPrefix, type StampTest } from '../otlp/redaction/redaction-stamp.ts';
import { stampTag } from '../otlp/provenance.ts';

interface SqlBounds {
  readonly may: string;
  readonly must: string;
}

/** The values of the `SpanKind` and `StatusCode` columns, indexed by their OTLP numbers. */
export const kindNames = ['Unspecified', 'Internal', 'Server', 'Client', 'Producer', 'Consumer'];
export const statusNames = ['Unset', 'Ok', 'Error'];
/** The columns contain this character in place of invalid UTF-8. */
const replacementCharacter = '\ufffd';
/** The `Duration` column is clamped at 2^63 - 1 ns. Thresholds from this value up are not translated to SQL. */
const maxDurationNs = 1n << 62n;

const trivialBounds: SqlBounds = { may: 'true', must: 'false' };
const createExactBounds = (sql: string): SqlBounds => ({ may: sql, must: sql });
const createUpperBound = (may: string): SqlBounds => ({ may, must: 'false' });

/** Returns a SQL predicate that passes every span that meets the condition and starts in the time range. */
export const buildSpanSql = (condition: SpanCondition, time: TimeRangeNs): string =>
  sqlAnd([...buildTimeSql(time), computeBounds(condition, computeSpanBounds).may]);

/** Like `buildSpanSql`, for a file of log records. The condition comes from `toRecordCondition`. */
export const buildRecordSql = (condition: SpanCondition, time: TimeRangeNs): string =>
  sqlAnd([...buildTimeSql(time), computeBounds(toStoredRecordCondition(condition), computeRecordBounds).may]);

/** Restricts a predicate to the rows of these tenants. Null selects all tenants. */
export function restrictSqlToTenants(sql: string, tenants: ReadonlySet<string> | null): string {
  if (tenants === null) return sql;
  return sqlAnd([tenants.size === 0 ? 'false' : `Tenant IN (${Array.from(tenants, quoteString).join(', ')})`, sql]);
}

const buildTimeSql = ({ fromNs, toNs }: TimeRangeNs): readonly string[] => [
  `Timestamp >= ${formatTimestamp(fromNs)}`,
  `Timestamp <= ${formatTimestamp(toNs)}`,
];

/**
 * Formats a TIMESTAMPTZ literal with an explicit offset. DuckDB has no shorter literal that works without its time zone
 * extension.
 */
function formatTimestamp(ns: bigint): string {
  const us = ns / nsPerUs;
  const text = new Date(Number(us / 1_000n)).toISOString();
  return `TIMESTAMPTZ '${text.slice(0, -1)}${String(us % 1_000n).padStart(3, '0')}+00'`;
}

const sqlAnd = (parts: readonly string[]): string => joinPredicates(parts, 'true', ' AND ');
const sqlOr = (parts: readonly string[]): string => joinPredicates(parts, 'false', ' OR ');

/** Joins predicates with AND or OR, and folds constants. `identity` is the operator's identity element. */
function joinPredicates(parts: readonly string[], identity: 'true' | 'false', operator: string): string {
  const absorbingElement = identity === 'true' ? 'false' : 'true';
  if (parts.includes(absorbingElement)) return absorbingElement;
  const remainingParts = parts.filter((part) => part !== identity);
  return remainingParts.length < 2 ? (remainingParts[0] ?? identity) : `(${remainingParts.join(operator)})`;
}

const sqlNot = (sql: string): string => (sql === 'true' ? 'false' : sql === 'false' ? 'true' : `NOT ${sql}`);

function computeBounds(condition: SpanCondition, computeLeafBounds: (leaf: LeafCondition) => SqlBounds): SqlBounds {
  switch (condition.kind) {
    case 'and':
    case 'or': {
      const join = condition.kind === 'and' ? sqlAnd : sqlOr;
      const parts = condition.operands.map((operand) => computeBounds(operand, computeLeafBounds));
      return { may: join(parts.map(({ may }) => may)), must: join(parts.map(({ must }) => must)) };
    }
    case 'not': {
      const { may, must } = computeBounds(condition.operands, computeLeafBounds);
      return { may: sqlNot(must), must: sqlNot(may) };
    }
    case 'predicate':
      return createUpperBound(computeBounds(condition.operands, computeLeafBounds).may);
    default:
      return computeLeafBounds(condition);
  }
}

function computeRecordBounds(condition: LeafCondition): SqlBounds {
  switch (condition.kind) {
    case 'service':
    case 'tenant':
    case 'tenant-set':
    case 'writer':
    case 'redaction':
      return computeSpanBounds(condition);
    case 'span-kind':
      return createUpperBound(`(SeverityNumber = ${condition.value})`);
    case 'attribute': {
      const { key, entry, test } = condition;
      return createUpperBound(
        entry === undefined
          ? sqlOr([buildRecordAttributeSql(key, test), ...buildMapSql(key, test, 'records')])
          : buildBodyEntrySql(entry, test),
      );
    }
    default:
      return trivialBounds;
  }
}

function computeSpanBounds(condition: LeafCondition): SqlBounds {
  switch (condition.kind) {
    case 'service':
      return computeStringBounds('ServiceName', condition.test);
    case 'tenant':
      return computeStringBounds('Tenant', condition.test);
    case 'tenant-set':
      return createExactBounds(restrictSqlToTenants('true', condition.tenants));
    case 'writer':
      return computeStringBounds('Writer', condition.test);
    case 'redaction':
      return createUpperBound(buildStampSql(condition.stamp, condition.includesUnstamped === true));
    case 'operation':
      return computeStringBounds('SpanName', condition.test);
    case 'version':
      // A span without the attribute can match a pattern or an empty string.
      return hasNonEmptyLiteral(condition.test)
        ? createUpperBound(buildAttributeSql('service.version', condition.test))
        : trivialBounds;
    case 'span-kind':
      return computeEnumBounds('SpanKind', kindNames, condition.value);
    case 'status':
      return computeEnumBounds('StatusCode', statusNames, condition.value);
    case 'trace-id':
      return createExactBounds(`(TraceId = ${quoteString(condition.id)})`);
    case 'span-id':
      return createUpperBound(
        `(${condition.field === 'span_id' ? 'SpanId' : 'ParentSpanId'} = ${quoteString(condition.id)})`,
      );
    case 'root':
      return createExactBounds("(replace(ParentSpanId, '0', '') = '')");
    case 'duration': {
      const { operator, ns } = condition;
      if (ns >= maxDurationNs) return trivialBounds;
      return {
        may: `(Duration ${operator} ${ns} OR Duration < 0)`,
        must: `(Duration ${operator} ${ns} AND Duration >= 0)`,
      };
    }
    case 'attribute':
      return createUpperBound(
        sqlOr([
          buildAttributeSql(condition.key, condition.test),
          ...buildMapSql(condition.key, condition.test, 'spans'),
        ]),
      );
    default:
      return trivialBounds;
  }
}

/** A resource without a stamp can imitate one in a bytes value, so this is only an upper bound. */
function buildStampSql({ facts, unless = [] }: StampTest, includesUnstamped: boolean): string {
  // When casting bytes to a string, DuckDB escapes non-ASCII bytes as \xFF.
  const tagPattern = formatHex(stampTag).replaceAll(/../g, String.raw`\\x$&`);
  const stampSql = String.raw`regexp_extract(CAST(ResourcePart AS VARCHAR), '${tagPattern}.*?${stampPrefix}(\w*\.)', 1)`;
  const buildAnySql = (patterns: readonly string[]): string =>
    patterns.length === 0 ? 'false' : `regexp_matches(${stampSql}, '${patterns.join('|')}')`;
  return sqlAnd([buildAnySql(includesUnstamped ? ['^$', ...facts] : facts), sqlNot(buildAnySql(unless))]);
}

function computeEnumBounds(column: string, names: readonly string[], value: number): SqlBounds {
  const name = names[value];
  if (name === undefined) return trivialBounds;
  const sql = `(${column} = '${name}')`;
  // An unknown value is stored under the name of value 0, and its span has an empty `Form` column (span-form.ts).
  return value === 0 ? { may: sql, must: sqlAnd([sql, "Form <> ''"]) } : createExactBounds(sql);
}

const hasNonEmptyLiteral = (test: StringTest): boolean => test.kind !== 'pattern' && test.text !== '';

function computeStringBounds(column: string, test: StringTest): SqlBounds {
  if (test.kind === 'pattern' || !canQuoteInSql(test.text)) return trivialBounds;
  const literal = quoteString(test.text);
  const sql = test.kind === 'equals' ? `(${column} = ${literal})` : `starts_with(${column}, ${literal})`;
  return test.text.includes(replacementCharacter) ? createUpperBound(sql) : createExactBounds(sql);
}

/** A NUL character would terminate the SQL statement. */
const canQuoteInSql = (text: string): boolean => !text.includes('\0');
const quoteString = (text: string): string => `'${text.replaceAll("'", "''")}'`;

function canFilterByAttribute(key: string | null, test: ValueTest | StringTest): boolean {
  const literals = [key ?? '', 'text' in test ? test.text : ''];
  return literals.every(canQuoteInSql) && !(key === null && test.kind === 'exists');
}

/** Returns SQL that is true if one of the map entries has the key, and a value `e.value` that passes `valueSql`. */
function buildMapEntrySql(key: string | null, entriesSql: string, valueSql: string): string {
  // A repeated key is stored as `KEY#2`.
  const keySql =
    key === null ? 'true' : `(e.key = ${quoteString(key)} OR starts_with(e.key, ${quoteString(`${key}#`)}))`;
  return `len([e FOR e IN ${entriesSql} IF ${sqlAnd([keySql, valueSql])}]) > 0`;
}

const buildResourceSql = (key: string | null, test: ValueTest | StringTest): string =>
  buildMapEntrySql(
    key,
    'map_entries(ResourceAttributes)',
    sqlOr([buildScalarSql(test), buildNestedSql(test, 'ResourcePart')]),
  );

/** The key of an entry ends with the last part of each of its names. */
const buildBodyEntrySql = (name: string, test: ValueTest): string =>
  buildMapEntrySql(
    null,
    "[{'value': Body}]",
    sqlAnd([
      buildNestedSql(test, 'Exact'),
      buildNestedSql({ kind: 'equals', text: name.slice(name.lastIndexOf('.') + 1) }, 'Exact'),
    ]),
  );

/** `entriesSql` lists the names of events, each as the field `value`. */
const buildEventNameSql = (key: string | null, test: ValueTest | StringTest, entriesSql: string): string =>
  key === eventNameKey ? buildMapEntrySql(null, entriesSql, buildScalarSql(test)) : 'false';

/** A record without an event name is shown under one of two default names. */
const recordNamesSql =
  "[{'value': one} FOR one IN CASE WHEN EventName = '' THEN ['exception', 'log'] ELSE [EventName] END]";

/** Matches the body or severity text of a log record, or an attribute of the record, its resource or its scope. */
function buildRecordAttributeSql(key: string | null, test: ValueTest | StringTest): string {
  if (!canFilterByAttribute(key, test)) return 'true';
  const fieldEntries = Object.entries({ [bodyKey]: 'Body', [severityKey]: 'SeverityText' })
    .filter(([fieldKey]) => key === null || key === fieldKey)
    .map(([fieldKey, column]) => `[{'key': ${quoteString(fieldKey)}, 'value': ${column}}]`);
  const valueSql = sqlOr([buildScalarSql(test), buildNestedSql(test, 'Exact')]);
  return sqlOr([
    buildResourceSql(key, test),
    buildEventNameSql(key, test, recordNamesSql),
    ...['map_entries(LogAttributes)', ...fieldEntries].map((entries) => buildMapEntrySql(key, entries, valueSql)),
    buildScopeSql(key, test),
  ]);
}

/** Matches an attribute of the span, its resource, its scope, its events or its links. */
function buildAttributeSql(key: string | null, test: ValueTest | StringTest): string {
  if (!canFilterByAttribute(key, test)) return 'true';
  const scalarSql = buildScalarSql(test);
  const nestedSql = buildNestedSql(test, 'Exact');
  const scalarOrNestedSql = sqlOr([scalarSql, nestedSql]);
  const buildHasKeySql = (column: string): string =>
    key === null ? 'true' : `list_contains(map_keys(${column}), ${quoteString(key)})`;
  const buildEventOrLinkSql = (column: string): string =>
    sqlAnd([
      `len(${column}) > 0`,
      buildMapEntrySql(key, `flatten([map_entries(one.Attributes) FOR one IN ${column}])`, scalarOrNestedSql),
    ]);
  return sqlOr([
    sqlAnd([
      buildHasKeySql('SpanAttributes'),
      buildValuePrefilter(test),
      buildMapEntrySql(key, 'map_entries(SpanAttributes)', scalarSql),
    ]),
    // A span with an array or map value is always stored as raw bytes, so its `Form` column is empty (span-form.ts).
    sqlAnd([
      "Form = ''",
      buildHasKeySql('SpanAttributes'),
      buildMapEntrySql(key, 'map_entries(SpanAttributes)', nestedSql),
    ]),
    sqlAnd([buildHasKeySql('ResourceAttributes'), buildResourceSql(key, test)]),
    buildEventOrLinkSql('Events'),
    buildEventNameSql(key, test, "[{'value': one.Name} FOR one IN Events]"),
    buildEventOrLinkSql('Links'),
    buildScopeSql(key, test),
  ]);
}

/** Returns alternatives that are true if a dotted name may select a matching entry of a map attribute. */
function buildMapSql(name: string | null, test: ValueTest, contents: 'spans' | 'records'): string[] {
  if (name === null || !canFilterByAttribute(name, test)) return [];
  const inMap = (key: string, column: string, rawColumn: 'Exact' | 'ResourcePart'): string =>
    sqlAnd([
      `list_contains(map_keys(${column}), ${quoteString(key)})`,
      buildMapEntrySql(key, `map_entries(${column})`, buildNestedSql(test, rawColumn)),
    ]);
  const inOwners = (key: string, column: string): string =>
    sqlAnd([
      `len(${column}) > 0`,
      buildMapEntrySql(
        key,
        `flatten([map_entries(one.Attributes) FOR one IN ${column}])`,
        buildNestedSql(test, 'Exact'),
      ),
    ]);
  return listMapNames(name).flatMap((key) => [
    inMap(key, contents === 'spans' ? 'SpanAttributes' : 'LogAttributes', 'Exact'),
    inMap(key, 'ResourceAttributes', 'ResourcePart'),
    ...(contents === 'spans' ? [inOwners(key, 'Events'), inOwners(key, 'Links')] : []),
    sqlAnd([buildScopeSql(key, test), buildScopeSql(name.slice(name.lastIndexOf('.') + 1), test)]),
  ]);
}

/** Returns the stored spellings of all scalars that equal this literal: `1.50` is a string, and also the number 1.5. */
function listEqualSpellings({ text, isString = true }: { text: string; isString?: boolean }): readonly string[] {
  const number = isString ? Number.NaN : parseDecimal(text);
  return Number.isNaN(number) ? [text] : [...new Set([text, String(number)])];
}

/** Returns SQL that is true if the scalar `e.value` may match. */
function buildScalarSql(test: ValueTest | StringTest): string {
  switch (test.kind) {
    case 'equals':
      return `e.value IN (${listEqualSpellings(test).map(quoteString).join(', ')})`;
    case 'prefix':
      return `starts_with(e.value, ${quoteString(test.text)})`;
    case 'compare':
      // The comparison is inclusive, because a large integer can round to the operand when it is cast to a double.
      return `TRY_CAST(e.value AS DOUBLE) ${test.operator[0]}= ${formatDouble(Number(test.value))}`;
    default:
      return 'true';
  }
}

const formatDouble = (value: number): string => `CAST('${value}' AS DOUBLE)`;

/** Returns SQL that rejects most spans cheaply: `list_contains` is faster than iterating over keys and values. */
function buildValuePrefilter(test: ValueTest | StringTest): string {
  if (test.kind !== 'equals') return 'true';
  const spellings = listEqualSpellings(test);
  return sqlOr(spellings.map((text) => `list_contains(map_values(SpanAttributes), ${quoteString(text)})`));
}

/**
 * Returns SQL that is true if `e.value` is an array or map that may contain a matching value. Its JSON is lossy: a map
 * keeps only the last entry of a repeated key, for example. The value is therefore sought in the protobuf bytes.
 */
function buildNestedSql(test: ValueTest | StringTest, rawColumn: 'Exact' | 'ResourcePart'): string {
  const checks = listEncodings(test)?.map((bytes) => `contains(hex(${rawColumn}), '${formatHex(bytes)}')`);
  // Unlike AND, CASE short-circuits.
  return `CASE WHEN e.value[1] IN ('[', '{') THEN ${sqlOr(checks ?? ['true'])} ELSE false END`;
}

const formatHex = (bytes: Uint8Array): string => bytes.toHex().toUpperCase();

/** Returns byte sequences of which every matching protobuf value contains one, or null if none are known. */
function listEncodings(test: ValueTest | StringTest): readonly Uint8Array[] | null {
  if (!('text' in test)) return null;
  const text = Buffer.from(test.text);
  if (test.kind === 'prefix') return isNumericPrefix(test) ? null : [text];
  if (!('isString' in test) || test.isString || !canEqualNonString(test.text)) return [text];
  const integer = parseCanonicalInteger(test.text);
  if (integer === null || integer <= 0n) return null;
  const double = Buffer.alloc(8);
  double.writeDoubleLE(Number(integer));
  // A varint may be padded, in which case its last significant byte has the continuation bit too.
  const padded: number[] = [];
  for (let rest = integer; rest > 0n; rest >>= 7n) padded.push(Number(rest & 0x7fn) | 0x80);
  return [text, double, Buffer.from(padded), Buffer.from([...padded.slice(0, -1), (padded.at(-1) as number) & 0x7f])];
}

/** Scope attributes have no column, so this searches the scope's raw bytes. Almost no scope has attributes. */
function buildScopeSql(key: string | null, test: ValueTest | StringTest): string {
  const isStringOnly =
    test.kind === 'equals' && !canEqualNonString(test.text) && parseCanonicalInteger(test.text) === null;
  const text = key ?? (isStringOnly ? test.text : null);
  // When casting bytes to a string, DuckDB escapes non-ASCII bytes as \xFF. 0x1A is the protobuf tag of an attribute.
  const pattern = text === null ? String.raw`'\x1A'` : `CAST(encode(${quoteString(text)}) AS VARCHAR)`;
  return `contains(CAST(ScopePart AS VARCHAR), ${pattern})`;
}
