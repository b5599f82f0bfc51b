/** Extra columns in a list of traces: the values of attributes, or of fields such as `version`. */
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { parseGroupKey } from '../language/group-key.ts';
import { createGroupValueReader } from '../aggregate/group-values.ts';
import { type SpanSlice, visitEachSpan } from '../scan/span-slice.ts';

/** The distinct values of each column, in span order. Columns without values are omitted. */
export type ValuesByColumn = Readonly<Record<string, readonly string[]>>;

/** Without a limit, a trace with a different value on every span would fill the page. */
const maxValuesPerColumn = 5;

/** `names` have the syntax of `parseGroupKey`. */
const createColumnReaders = (names: readonly string[]) =>
  names.map((name) => ({ name, reader: createGroupValueReader(parseGroupKey(name)) }));

const toValuesByColumn = (columns: readonly (readonly [name: string, values: readonly string[]])[]): ValuesByColumn =>
  Object.fromEntries(
    columns
      .filter(([, values]) => values.length > 0)
      .map(([name, values]) => [name, values.slice(0, maxValuesPerColumn)]),
  );

export function createSpanColumnReader(
  names: readonly string[],
): (scope: BlockScope, bytes: Buffer, fields: SpanFields) => ValuesByColumn {
  const readers = createColumnReaders(names);
  return (...span) => toValuesByColumn(readers.map(({ name, reader }) => [name, reader.read(...span) ?? []]));
}

export class TraceColumnCollector {
  readonly #columns;
  readonly #valuesByTrace = new Map<string, ValuesByColumn>();

  constructor(names: readonly string[]) {
    this.#columns = createColumnReaders(names);
  }

  *visit(traceId: string, spans: readonly SpanSlice[]): Generator<void, void, void> {
    const columns = this.#columns.map(({ name, reader }) => ({ name, reader, values: new Set<string>() }));
    yield* visitEachSpan(spans, (scope, bytes, fields) => {
      for (const { reader, values } of columns)
        if (values.size < maxValuesPerColumn)
          for (const value of reader.read(scope, bytes, fields) ?? []) values.add(value);
    });
    this.#valuesByTrace.set(traceId, toValuesByColumn(columns.map(({ name, values }) => [name, [...values]])));
  }

  get(traceId: string): ValuesByColumn {
    return this.#valuesByTrace.get(traceId) ?? {};
  }
}
