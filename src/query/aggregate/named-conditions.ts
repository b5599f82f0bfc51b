/**
 * What a text could mean in a query: a service or an operation with such a name, or an attribute with such a value. People
 * know the name of a customer, and not which attribute has it.
 */
import type { AttributeRanges } from '../../otlp/span-fields.ts';
import { canonicalType, valueTypes } from '../../store/blocks/canonical-value.ts';
import type { Labels } from '../../store/blocks/series-labels.ts';
import { decodeUtf8Range } from '../filter/string-predicates.ts';
import { formatQuery } from '../language/format-query.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import type { BlockSpans, Sample } from '../scan/sample.ts';
import { readLabels, sampleListing } from '../scan/summaries.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { textOf, visitAttributes } from './attribute-values.ts';
import { mergeByKey, mergeMore, mergeOptionalSamples, type More, moreIf } from './merge.ts';

export interface NamedCondition {
  /** In the query language. */
  readonly condition: string;
  /** The whole name or value is the text, but for upper and lower case. */
  readonly isExact: boolean;
}

interface Found {
  readonly condition: SpanCondition;
  /** 0: it is the text, 1: it begins with it, 2: it has it. */
  readonly rank: number;
  count: number;
}

/** Different conditions that are counted. */
const foundMax = 5_000;
/** A shorter text is in too many values to say anything. */
const valueCharactersMin = 2;
const labelsPerStep = 256;
const kinds = ['service', 'operation', 'attribute'];

export interface ConditionList extends More {
  readonly conditions: readonly NamedCondition[];
  readonly sample?: Sample;
}

/** Services and operations come from the index, and attribute values from a sample. */
export async function suggestConditions(
  view: ReadView,
  time: TimeRangeNs,
  text: string,
  limit: number,
): Promise<ConditionList> {
  const found = new NamedConditions(text);
  for (const window of await view.rollupWindows(time))
    await view.executor.run(found.addNames(await readLabels(view, window)));
  const sample = found.hasValues
    ? await sampleListing(view, { time, service: null }, (spans) => found.addValues(spans))
    : null;
  return { conditions: found.top(limit), ...(sample && { sample }), ...moreIf(found.hasMore(limit)) };
}

/** Exact matches come first, then the others by their best rank in any cell. */
export function mergeConditions(results: readonly ConditionList[], limit: number): ConditionList {
  const merged = mergeByKey(
    results.flatMap(({ conditions }) => conditions.map((condition, rank) => ({ ...condition, rank }))),
    ({ condition }) => condition,
    (a, b) => ({ ...a, rank: Math.min(a.rank, b.rank) }),
  ).toSorted((a, b) => Number(b.isExact) - Number(a.isExact) || a.rank - b.rank);
  return {
    conditions: merged.slice(0, limit).map(({ condition, isExact }) => ({ condition, isExact })),
    ...mergeOptionalSamples(results),
    ...mergeMore(results, merged.length > limit),
  };
}

class NamedConditions {
  readonly #text: string;
  readonly #found = new Map<string, Found>();

  constructor(text: string) {
    this.#text = text.toLowerCase();
  }

  get hasValues(): boolean {
    return this.#text.length >= valueCharactersMin;
  }

  /** Looks at services and operations. A job that can pause. */
  *addNames(labels: readonly Labels[]): Generator<void, void, void> {
    for (const [at, label] of labels.entries()) {
      if (at % labelsPerStep === 0) yield;
      const { service, operation, isCut } = label;
      this.#note(`s${service}`, service, () => ({ kind: 'service', test: { kind: 'equals', text: service } }));
      this.#note(`o${operation}`, operation, () => ({
        kind: 'operation',
        test: { kind: isCut ? 'prefix' : 'equals', text: operation },
      }));
    }
  }

  /** Looks at the values of attributes. A job that can pause. */
  addValues(spans: BlockSpans): Generator<void, void, void> {
    return visitAttributes(spans, (bytes, attributes) => this.#look(bytes, attributes));
  }

  #look(bytes: Uint8Array, { length, start, end }: AttributeRanges): void {
    for (let at = 0; at < length; at += 1) {
      const [from, to] = [start[at] as number, end[at] as number];
      const type = canonicalType(bytes, from, to);
      // Long values are no names.
      if (type === 0) continue;
      const keyEnd = from + 2 + (bytes[from + 1] as number);
      const text = textOf(type, bytes.subarray(from, to));
      if (!text.toLowerCase().startsWith(this.#text)) continue;
      const key = decodeUtf8Range(bytes, from + 2, keyEnd);
      // The service is found by its name.
      if (key === 'service.name') continue;
      const isString = type === valueTypes.text;
      this.#note(`a${type}${key}=${text}`, text, () => ({
        kind: 'attribute',
        key,
        test: { kind: 'equals', text, isString },
      }));
    }
  }

  #note(id: string, name: string, condition: () => SpanCondition): void {
    const known = this.#found.get(id);
    if (known !== undefined) {
      known.count += 1;
      return;
    }
    const lower = name.toLowerCase();
    const at = lower.indexOf(this.#text);
    if (at === -1 || name === '' || name.includes('\uFFFD') || this.#found.size >= foundMax) return;
    const rank = lower === this.#text ? 0 : at === 0 ? 1 : 2;
    this.#found.set(id, { condition: condition(), rank, count: 1 });
  }

  /** Whether `top` leaves some out. */
  hasMore(limit: number): boolean {
    return this.#found.size > limit || this.#found.size >= foundMax;
  }

  /** The nearest first: services before operations, and these before attributes. */
  top(limit: number): NamedCondition[] {
    const kindOf = ({ condition }: Found): number => kinds.indexOf(condition.kind);
    return [...this.#found.values()]
      .toSorted((a, b) => a.rank - b.rank || kindOf(a) - kindOf(b) || b.count - a.count)
      .slice(0, limit)
      .map(({ condition, rank }) => ({
        condition: formatQuery({ traces: { kind: 'some', spans: condition }, lastMs: null }),
        isExact: rank === 0,
      }));
  }
}
