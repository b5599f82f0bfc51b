/** Extra columns in a list of traces: the values of attributes, or of fields such as `version`. */
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { RootValues } from '../join/root-values.ts';
import { getRootKey, parseGroupKey } from '../language/group-key.ts';
import { createGroupValueReader, type GroupValueReader } from '../values/group-values.ts';
import { type SpanSlice, visitEachSpan } from '../spans/span-slice.ts';

/** The distinct values of each column, in span order. Columns without values are omitted. */
export type ValuesByColumn = Readonly<Record<string, readonly string[]>>;

/** Without a limit, a trace with a different value on every span would fill the page. */
const maxValuesPerColumn = 5;

type ColumnReaders = readonly { readonly name: string; readonly reader: GroupValueReader }[];

/** `names` have the syntax of `parseGroupKey`. The result is a job that returns the readers for the spans of a trace. */
function compileColumns(
  names: readonly string[],
): (trace: readonly SpanSlice[]) => Generator<void, ColumnReaders, void> {
  const columns = names.map((name) => ({ name, key: parseGroupKey(name) }));
  const rootKeys = columns.flatMap(({ key }) => getRootKey(key) ?? []);
  const createReaders = (roots?: RootValues): ColumnReaders =>
    columns.map(({ name, key }) => ({ name, reader: createGroupValueReader(key, roots?.read) }));
  const sharedReaders = createReaders();
  return function* (trace) {
    if (rootKeys.length === 0) return sharedReaders;
    // The jobs of several traces can interleave.
    const roots = new RootValues(rootKeys);
    yield* roots.useTrace(trace);
    return createReaders(roots);
  };
}

const toValuesByColumn = (columns: readonly (readonly [name: string, values: readonly string[]])[]): ValuesByColumn =>
  Object.fromEntries(
    columns
      .filter(([, values]) => values.length > 0)
      .map(([name, values]) => [name, values.slice(0, maxValuesPerColumn)]),
  );

export type SpanColumnReader = (scope: BlockScope, bytes: Buffer, fields: SpanFields) => ValuesByColumn;

/** The result is a job that returns the reader for the spans of a trace. */
export function compileSpanColumns(
  names: readonly string[],
): (trace: readonly SpanSlice[]) => Generator<void, SpanColumnReader, void> {
  const getReaders = compileColumns(names);
  return function* (trace) {
    const readers = yield* getReaders(trace);
    return (...span) => toValuesByColumn(readers.map(({ name, reader }) => [name, reader.read(...span) ?? []]));
  };
}

export class TraceColumnCollector {
  readonly #getReaders;
  readonly #valuesByTrace = new Map<string, ValuesByColumn>();

  constructor(names: readonly string[]) {
    this.#getReaders = compileColumns(names);
  }

  *visit(traceId: string, spans: readonly SpanSlice[]): Generator<void, void, void> {
    const columns = (yield* this.#getReaders(spans)).map(({ name, reader }) => ({
      name,
      reader,
      values: new Set<string>(),
    }));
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
