/** What a list shows of each trace besides its summary: the values of some attributes, or of fields such as `version`. */
import { SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { parseGroupKey } from '../language/group-key.ts';
import { type GroupValues, groupValues } from '../aggregate/group-values.ts';
import type { FoundSpan } from '../scan/trace-spans.ts';

/** By column: different values, those of the first spans first. Columns without any are left out. */
export type ColumnValues = Readonly<Record<string, readonly string[]>>;

/** A trace with a value for each span would fill the page. */
const valuesMax = 5;
const spansPerStep = 64;

/** As `parseGroupKey` reads them. */
const readersOf = (names: readonly string[]): { readonly name: string; readonly values: GroupValues }[] =>
  names.map((name) => ({ name, values: groupValues(parseGroupKey(name)) }));

/** The same of single spans. */
export function columnsOfSpan(
  names: readonly string[],
): (scope: Scope, bytes: Buffer, fields: SpanFields) => ColumnValues {
  const readers = readersOf(names);
  return (scope, bytes, fields) => {
    const found = readers.map(({ name, values }) => [name, values.ofSpan(scope, bytes, fields) ?? []] as const);
    return Object.fromEntries(
      found.filter(([, texts]) => texts.length > 0).map(([name, texts]) => [name, texts.slice(0, valuesMax)]),
    );
  };
}

export class TraceColumns {
  readonly #columns;
  readonly #found = new Map<string, ColumnValues>();
  readonly #fields = new SpanFields();

  constructor(names: readonly string[]) {
    this.#columns = readersOf(names);
  }

  /** Takes the spans of a trace that a search has found: see `SearchOptions`. */
  readonly visit = (traceId: string, spans: readonly FoundSpan[]): Iterable<void, void> =>
    this.#reading(traceId, spans);

  *#reading(traceId: string, spans: readonly FoundSpan[]): Generator<void, void, void> {
    const found = this.#columns.map(({ name, values }) => ({ name, values, texts: new Set<string>() }));
    for (const [at, { scope, bytes, start, end }] of spans.entries()) {
      if (at % spansPerStep === 0) yield;
      this.#fields.read(bytes, start, end);
      for (const { values, texts } of found)
        if (texts.size < valuesMax) for (const text of values.ofSpan(scope, bytes, this.#fields) ?? []) texts.add(text);
    }
    const given = found.filter(({ texts }) => texts.size > 0);
    this.#found.set(
      traceId,
      Object.fromEntries(given.map(({ name, texts }) => [name, [...texts].slice(0, valuesMax)])),
    );
  }

  of(traceId: string): ColumnValues {
    return this.#found.get(traceId) ?? {};
  }
}
