/**
 * Encodes a span as rows of CSV, such that the sum of a column equals `sum` of that attribute in an aggregation.
 *
 * A span is one row, unless several of its events, links or log records have a column. Each of those then has a row, if
 * it meets the condition (see amount-conditions.ts). It inherits text from the span, but the numbers of the span appear
 * only once, and never beside text that an event has overridden. A number may be an identifier rather than an amount, so
 * a warning names each column in which one is left out.
 */
import { type CsvCell, formatCsv } from '../../common/csv.ts';
import { formatZonedIsoTime } from '../../common/time-zone.ts';
import { nsPerMs, nsPerMsNumber } from '../../common/units.ts';
import { spanIdBytes, statusCode, traceIdBytes } from '../../otlp/constants.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { AttributeReader, type NestedOwner, type OwnerValues } from '../aggregate/attribute-reader.ts';
import { createGroupValueReader } from '../aggregate/group-values.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { foreignRootWarning, RootValues } from '../join/root-values.ts';
import {
  getRootKey,
  type GroupKey,
  listKeyAttributes,
  parseGroupKey,
  selectKeyRecords,
} from '../language/group-key.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import { combineOperands, type TraceCondition } from '../language/query.ts';
import { compileAmountTest, listAttributeTests, widenQuery } from '../measure/amount-conditions.ts';
import type { SpanEncoding } from './span-page.ts';

type Span = readonly [scope: BlockScope, bytes: Buffer, fields: SpanFields];

/** The values that a span has for one column. */
interface ColumnValues {
  /** Those of the span as a whole. */
  readonly shared: OwnerValues;
  /**
   * An aggregation prefers the span's `own` amounts to those of its events, and those to `inherited` ones. It sums the
   * `duration` of every span that a search finds, and never a `label`.
   */
  readonly origin: 'own' | 'inherited' | 'duration' | 'label';
  readonly owners?: readonly NestedOwner[];
}

type FieldColumn = (bytes: Buffer, fields: SpanFields, timeZone: string) => string | number;

const formatId = (bytes: Buffer, offset: number, length: number): string =>
  bytes.toString('hex', offset, offset + length);

/** The columns that are not grouping keys. An attribute with one of these names must be quoted. */
const fieldColumns: ReadonlyMap<string, FieldColumn> = new Map<string, FieldColumn>([
  ['start', (_, { startNs }, timeZone) => formatZonedIsoTime(timeZone, Number(startNs / nsPerMs))],
  ['end', (_, { endNs }, timeZone) => formatZonedIsoTime(timeZone, Number(endNs / nsPerMs))],
  ['duration', (_, { durationNs }) => durationNs],
  ['duration_ms', (_, { durationNs }) => durationNs / nsPerMsNumber],
  ['failed', (_, fields) => String(fields.statusCode === statusCode.error)],
  ['trace_id', (bytes, { traceIdOffset }) => formatId(bytes, traceIdOffset, traceIdBytes)],
  ['span_id', (bytes, { spanIdOffset }) => formatId(bytes, spanIdOffset, spanIdBytes)],
  ['parent_span_id', (bytes, fields) => formatId(bytes, fields.parentSpanIdOffset, fields.parentSpanIdLength)],
]);

/** Reads attributes itself, because a group omits long and repeated values. */
function createKeyColumn(key: GroupKey, roots: RootValues | undefined): (...span: Span) => ColumnValues {
  const attributes = listKeyAttributes(key).map((name) => new AttributeReader(name));
  const fallback = createGroupValueReader(key, roots?.read);
  return (scope, bytes, fields) => {
    for (const attribute of attributes) {
      const own = attribute.readOwn(bytes, fields);
      const [shared, owners] = [own ?? attribute.readInherited(scope), attribute.readNested(bytes, fields)];
      if (shared !== null || owners.length > 0)
        return { shared: shared ?? [], origin: own === null ? 'inherited' : 'own', owners };
    }
    return { shared: fallback.read(scope, bytes, fields) ?? [], origin: 'label' };
  };
}

const isAmount = (values: OwnerValues): boolean =>
  values.some((value) => typeof value !== 'boolean' && /^[+-]?(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?$/i.test(String(value)));

const toCell = (values: OwnerValues): CsvCell =>
  values.length > 1 ? JSON.stringify(values.map(String)) : values.length === 0 ? null : String(values[0]);

const isSpanAmount = ({ shared, origin, owners = [] }: ColumnValues): boolean =>
  isAmount(shared) && (origin === 'own' || origin === 'duration' || (origin === 'inherited' && owners.length === 0));

const isOverriddenText = (shared: OwnerValues, owned: OwnerValues | undefined): boolean =>
  owned !== undefined && shared.length > 0 && !isAmount(shared) && toCell(owned) !== toCell(shared);

const describeOmittedNumbers = (column: string): string =>
  `The column ${column} is empty in some rows of spans that have several, so that its sum counts each number once. If it is an identifier, add the column span_id to relate those rows.`;

const describeExcludedNumbers = (column: string): string =>
  `The column ${column} is empty for some spans whose own values do not meet the condition, so that its sum omits them. They match only through an event, a link, a log record or a value that they override.`;

/** The result keeps state, so it serves one page. */
export function createCsvEncoding(query: TraceCondition, columns: readonly string[], timeZone: string): SpanEncoding {
  const keys = columns.filter((name) => !fieldColumns.has(name)).map(parseGroupKey);
  const rootKeys = keys.flatMap((key) => getRootKey(key) ?? []);
  /** Those of the span that is being encoded. */
  const warnings = new Set<string>();
  const onForeignRoot = (): void => void warnings.add(foreignRootWarning);
  const roots = rootKeys.length === 0 ? undefined : new RootValues(rootKeys, { onForeignRoot });
  const readers = columns.map((name): ((...span: Span) => ColumnValues) => {
    const readField = fieldColumns.get(name);
    if (readField === undefined) return createKeyColumn(parseGroupKey(name), roots);
    return (_, bytes, fields) => ({
      shared: [readField(bytes, fields, timeZone)],
      origin: name.startsWith('duration') ? 'duration' : 'label',
    });
  });
  const [condition, columnRecords] = [getPrimarySpanCondition(query), selectKeyRecords(keys)];
  const traces = columnRecords === undefined ? query : widenQuery(query);
  const [matcher, bindTest] = [traces === query ? null : compileSpanCondition(condition), compileAmountTest(condition)];
  const attributeTests = listAttributeTests(condition);

  function listRows(...span: Span): CsvCell[][] {
    const [scope, bytes, fields] = span;
    const values = readers.map((read) => read(...span));
    const isMatch = matcher?.forScope(scope).matches(bytes, fields) ?? true;
    if (
      fields.spanAttributeCount === fields.attributes.length &&
      values.every(({ owners = [] }) => owners.length === 0) &&
      !attributeTests.some((test) => test.isOverridden(...span))
    )
      return isMatch ? [values.map(({ shared }) => toCell(shared))] : [];
    const passes = bindTest(...span);
    const valuesByOwner = values.map(({ owners = [] }) => new Map(owners.map((owner) => [owner.start, owner.values])));
    const owners = new Map(values.flatMap((column) => (column.owners ?? []).map((owner) => [owner.start, owner])));
    const starts = [...owners.values()]
      .filter(passes)
      .map(({ start }) => start)
      .toSorted((a, b) => a - b);
    const hasOwnAmounts = passes(null);
    if (starts.length === 0 && !isMatch && !hasOwnAmounts) return [];
    const [firstStart] = starts;
    const needsOwnRow =
      firstStart === undefined ||
      (hasOwnAmounts &&
        values.some(isSpanAmount) &&
        values.some(({ shared }, column) => isOverriddenText(shared, valuesByOwner[column]?.get(firstStart))));
    return (needsOwnRow ? [-1, ...starts] : starts).map((start, row) =>
      values.map(({ shared, origin, owners: nested = [] }, column) => {
        const owned = valuesByOwner[column]?.get(start);
        if (origin === 'label' || !isAmount(shared)) return toCell(owned ?? shared);
        if (origin === 'duration') return row === 0 && isMatch ? toCell(shared) : null;
        const ownCell = row === 0 && hasOwnAmounts ? toCell(shared) : null;
        const cell = origin === 'inherited' && nested.length > 0 ? toCell(owned ?? []) : ownCell;
        const describe = hasOwnAmounts ? describeOmittedNumbers : describeExcludedNumbers;
        if (cell === null) warnings.add(describe(columns[column] as string));
        return cell;
      }),
    );
  }

  return {
    traces,
    roots,
    // `matcher` tests the original condition, and needs its records too.
    visitedRecords: columnRecords && matcher ? combineOperands('or', [columnRecords, condition]) : columnRecords,
    encode(...span) {
      warnings.clear();
      const rows = listRows(...span);
      return {
        content: Buffer.from(formatCsv(rows)),
        rows: rows.length,
        ...(warnings.size > 0 && { warnings: [...warnings] }),
      };
    },
  };
}
