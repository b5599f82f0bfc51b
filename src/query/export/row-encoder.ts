/**
 * Encodes a span as rows of a table, such that the sum of a column equals `sum` of that attribute in an aggregation.
 *
 * A span is one row, unless several of its events, links or log records have a column. Each of those then has a row, if
 * it meets the condition (see amount-conditions.ts). It inherits text from the span, but the numbers of the span appear
 * only once, and never beside text that an event has overridden. A number may be an identifier rather than an amount, so
 * a warning names each column in which one is left out.
 */
import { kindTag } from '../../otlp/span-fields.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { foreignRootWarning, RootValues } from '../join/root-values.ts';
import { getRootKey, parseGroupKey } from '../language/group-key.ts';
import type { SpanCondition } from '../language/query.ts';
import {
  type AmountTest,
  type AttributeTest,
  compileAmountTest,
  listAttributeTests,
} from '../measure/amounts/amount-conditions.ts';
import type { OwnerValues } from '../values/attribute-reader.ts';
import { findConditionContents, mergeSpanContents, type SpanContents } from '../vector/partial-spans.ts';
import {
  type ColumnReader,
  type ColumnValues,
  createColumnReader,
  createRootReader,
  getColumnContents,
  getKeyColumnContents,
  selectKeyColumns,
  type Span,
} from './column-reader.ts';
import { createPartialSpanSink } from './partial-span-task.ts';
import type { SpanEncoder } from './span-list.ts';
import { isFilled, type TableEncoder, type TableRow } from './table-encoder.ts';

export interface RowRules {
  /** The result of `keepAmountConditions`. */
  readonly condition: SpanCondition;
  /** Whether the scan also selects spans that fail the condition (see `widenQuery`). */
  readonly isWidened: boolean;
}

const toText = (values: OwnerValues): string => JSON.stringify(values.map(String));

const isSpanOrigin = ({ origin, owners = [] }: ColumnValues): boolean =>
  origin === 'own' || origin === 'duration' || (origin === 'inherited' && owners.length === 0);

const isOverridden = (shared: OwnerValues, owned: OwnerValues | undefined): boolean =>
  owned !== undefined && shared.length > 0 && toText(owned) !== toText(shared);

const describeOmittedNumbers = (column: string): string =>
  `The column ${column} is empty in some rows of spans that have several, so that its sum counts each number once. If it is an identifier, add the column span_id to relate those rows.`;

const describeExcludedNumbers = (column: string): string =>
  `The column ${column} is empty for some spans whose own values do not meet the condition, so that its sum omits them. They match only through an event, a link, a log record or a value that they override.`;

export class RowEncoder {
  /** The columns in which an encoded span has had a value. */
  readonly filledColumns = new Set<string>();
  /** Absent unless a column is a key of the root span. The scan must fill it. */
  readonly roots: RootValues | undefined;
  /** What a partial span must have to be encoded and listed. Null if the condition needs whole spans. */
  readonly contents: SpanContents | null;
  readonly #encoder: TableEncoder;
  readonly #columns: readonly string[];
  readonly #readers: readonly ColumnReader[];
  readonly #matcher: SpanMatcher | null;
  readonly #bindTest: AmountTest;
  readonly #attributeTests: readonly AttributeTest[];
  /** Those of the span that is being encoded. */
  readonly #warnings = new Set<string>();

  constructor(encoder: TableEncoder, { condition, isWidened }: RowRules) {
    const columns = encoder.columns.map(({ name }) => name);
    this.#encoder = encoder;
    this.#columns = columns;
    this.roots = this.#createRoots();
    this.#readers = columns.map((name) => createColumnReader(name, this.roots));
    this.#matcher = isWidened ? compileSpanCondition(condition) : null;
    this.#bindTest = compileAmountTest(condition);
    this.#attributeTests = listAttributeTests(condition);
    const tested = findConditionContents(condition);
    this.contents = tested && mergeSpanContents([tested, { fieldTags: [kindTag] }, ...columns.map(getColumnContents)]);
  }

  #createRoots(): RootValues | undefined {
    const keys = selectKeyColumns(this.#columns).flatMap((name) => getRootKey(parseGroupKey(name)) ?? []);
    if (keys.length === 0) return undefined;
    const contents = mergeSpanContents([{ readsRoot: true }, ...keys.map(getKeyColumnContents)]);
    return new RootValues(keys, {
      onForeignRoot: () => void this.#warnings.add(foreignRootWarning),
      createReader: createRootReader,
      createColumnSink: (time, addSpan) => createPartialSpanSink(time, contents, addSpan),
    });
  }

  readonly encode: SpanEncoder = (...span) => {
    const columns = this.#columns;
    this.#warnings.clear();
    const rows = this.#listRows(...span);
    for (const row of this.filledColumns.size < columns.length ? rows : [])
      for (const [column, values] of row.entries())
        if (isFilled(values)) this.filledColumns.add(columns[column] as string);
    const { text, notes } = this.#encoder.encode(rows);
    return { content: Buffer.from(text), rows: rows.length, notes, warnings: [...this.#warnings] };
  };

  #listRows(...span: Span): TableRow[] {
    const [scope, bytes, fields] = span;
    const values = this.#readers.map((reader) => reader.read(...span));
    const isMatch = this.#matcher?.forScope(scope).matches(bytes, fields) ?? true;
    if (
      fields.spanAttributeCount === fields.attributes.length &&
      values.every(({ owners = [] }) => owners.length === 0) &&
      !this.#attributeTests.some((test) => test.isOverridden(...span))
    )
      return isMatch ? [values.map(({ shared }) => shared)] : [];
    const passes = this.#bindTest(...span);
    const valuesByOwner = values.map(({ owners = [] }) => new Map(owners.map((owner) => [owner.start, owner.values])));
    const owners = new Map(values.flatMap((column) => (column.owners ?? []).map((owner) => [owner.start, owner])));
    const starts = [...owners.values()]
      .filter(passes)
      .map(({ start }) => start)
      .toSorted((a, b) => a - b);
    const hasOwnAmounts = passes(null);
    if (starts.length === 0 && !isMatch && !hasOwnAmounts) return [];
    const [firstStart] = starts;
    const isAmount = values.map(({ shared }, column) => this.#encoder.hasAmount(shared, column));
    const needsOwnRow =
      firstStart === undefined ||
      (hasOwnAmounts &&
        values.some((value, column) => isAmount[column] === true && isSpanOrigin(value)) &&
        values.some(
          ({ shared }, column) =>
            isAmount[column] !== true && isOverridden(shared, valuesByOwner[column]?.get(firstStart)),
        ));
    return (needsOwnRow ? [-1, ...starts] : starts).map((start, row) =>
      values.map(({ shared, origin, owners: nested = [] }, column) => {
        const owned = valuesByOwner[column]?.get(start);
        if (origin === 'label' || isAmount[column] !== true) return owned ?? shared;
        if (origin === 'duration') return row === 0 && isMatch ? shared : null;
        const ownCell = row === 0 && hasOwnAmounts ? shared : null;
        const cell = origin === 'inherited' && nested.length > 0 ? (owned ?? null) : ownCell;
        const describe = hasOwnAmounts ? describeOmittedNumbers : describeExcludedNumbers;
        if (cell === null) this.#warnings.add(describe(this.#columns[column] as string));
        return cell;
      }),
    );
  }
}
