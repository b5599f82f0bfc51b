/** Extra columns in a list of traces: the values of attributes, or of fields such as `version`. */
import { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { parseGroupKey } from '../language/group-key.ts';
import { type GroupValueReader, createGroupValueReader } from '../aggregate/group-values.ts';
import type { SpanSlice } from '../scan/span-slice.ts';

/** The distinct values of each column, in span order. Columns without values are omitted. */
export type ValuesByColumn = Readonly<Record<string, readonly string[]>>;

/** Without a limit, a trace with a different value on every span would fill the page. */
const maxValuesPerColumn = 5;
const spansPerYield = 64;

/** `names` have the syntax of `parseGroupKey`. */
const createColumnReaders = (
  names: readonly string[],
): { readonly name: string; readonly reader: GroupValueReader }[] =>
  names.map((name) => ({ name, reader: createGroupValueReader(parseGroupKey(name)) }));

export function createSpanColumnReader(
  names: readonly string[],
): (scope: BlockScope, bytes: Buffer, fields: SpanFields) => ValuesByColumn {
  const readers = createColumnReaders(names);
  return (scope, bytes, fields) => {
    const columns = readers.map(({ name, reader }) => [name, reader.read(scope, bytes, fields) ?? []] as const);
    return Object.fromEntries(
      columns
        .filter(([, values]) => values.length > 0)
        .map(([name, values]) => [name, values.slice(0, maxValuesPerColumn)]),
    );
  };
}

export class TraceColumnCollector {
  readonly #columns;
  readonly #valuesByTrace = new Map<string, ValuesByColumn>();
  readonly #fields = new SpanFields();

  constructor(names: readonly string[]) {
    this.#columns = createColumnReaders(names);
  }

  /** The `visit` callback of `SearchOptions`. */
  readonly visit = (traceId: string, spans: readonly SpanSlice[]): Iterable<void, void> =>
    this.#collect(traceId, spans);

  *#collect(traceId: string, spans: readonly SpanSlice[]): Generator<void, void, void> {
    const columns = this.#columns.map(({ name, reader }) => ({ name, reader, values: new Set<string>() }));
    for (const [index, { scope, bytes, start, end }] of spans.entries()) {
      if (index % spansPerYield === 0) yield;
      this.#fields.read(bytes, start, end);
      for (const { reader, values } of columns)
        if (values.size < maxValuesPerColumn)
          for (const value of reader.read(scope, bytes, this.#fields) ?? []) values.add(value);
    }
    const nonEmptyColumns = columns.filter(({ values }) => values.size > 0);
    this.#valuesByTrace.set(
      traceId,
      Object.fromEntries(nonEmptyColumns.map(({ name, values }) => [name, [...values].slice(0, maxValuesPerColumn)])),
    );
  }

  get(traceId: string): ValuesByColumn {
    return this.#valuesByTrace.get(traceId) ?? {};
  }
}
