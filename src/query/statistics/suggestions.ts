/**
 * Suggests conditions for a search term: services and operations whose name contains it, and attributes whose value
 * starts with it. Users often know a value, such as a customer's name, but not which attribute holds it.
 */
import type { AttributeRanges } from '../../otlp/span-fields.ts';
import { getCanonicalType, valueTypes } from '../../store/blocks/canonical-value.ts';
import type { SeriesLabels } from '../../store/blocks/series-labels.ts';
import { formatSpanQuery } from '../language/format-query.ts';
import { type SpanCondition, matchName, matchAttribute } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { sampleRecordAttributes } from '../records/record-sample.ts';
import type { BlockSpans, Sample } from '../scan/sample.ts';
import { readLabels, sampleSpansForListing, visitListedWindows } from '../scan/summaries.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { formatCanonicalValue, readCanonicalKey, visitAttributes } from './attribute-names.ts';
import { mergeByKey, mergeMoreFlags, mergeOptionalSamples, type MoreFlag, toMoreFlag } from '../merge.ts';

export interface SuggestedCondition {
  /** In query syntax. */
  readonly condition: string;
  /** Whether the whole name or value equals the term, ignoring case. */
  readonly isExact: boolean;
}

interface Candidate {
  readonly condition: SpanCondition;
  /** 0 for an exact match, 1 for a prefix match, 2 for a substring match. */
  readonly rank: number;
  count: number;
}

const maxCandidates = 5_000;
/** A shorter term matches too many values to be useful. */
const minValueSearchCharacters = 2;
const labelsPerYield = 256;
const kindOrder = ['service', 'operation', 'attribute'];

export interface ConditionList extends MoreFlag {
  readonly conditions: readonly SuggestedCondition[];
  readonly sample?: Sample;
}

/** Services and operations come from the index, and attribute values from a sample. */
export async function suggestConditions(
  view: ReadView,
  time: TimeRangeNs,
  text: string,
  limit: number,
): Promise<ConditionList> {
  const collector = new SuggestionCollector(text);
  const skippedWindows = await visitListedWindows(view, time, async (window) =>
    view.executor.run(collector.addNames(await readLabels(view, window))),
  );
  const sample = collector.canSearchValues
    ? await sampleSpansForListing(view, { time, service: null }, (spans) => collector.addValues(spans))
    : null;
  const hasMoreRecords =
    collector.canSearchValues &&
    (await sampleRecordAttributes(view, { time, service: null }, (bytes, attributes) =>
      collector.addAttributes(bytes, attributes),
    ));
  return {
    conditions: collector.getTopSuggestions(limit),
    ...(sample && { sample }),
    ...toMoreFlag(skippedWindows.length > 0 || hasMoreRecords || collector.hasMore(limit)),
  };
}

/** Exact matches come first, then the others by their best rank in any cell. */
export function mergeConditions(results: readonly ConditionList[], limit: number): ConditionList {
  const mergedConditions = mergeByKey(
    results.flatMap(({ conditions }) => conditions.map((condition, rank) => ({ ...condition, rank }))),
    ({ condition }) => condition,
    (a, b) => ({ ...a, rank: Math.min(a.rank, b.rank) }),
  ).toSorted((a, b) => Number(b.isExact) - Number(a.isExact) || a.rank - b.rank);
  return {
    conditions: mergedConditions.slice(0, limit).map(({ condition, isExact }) => ({ condition, isExact })),
    ...mergeOptionalSamples(results),
    ...mergeMoreFlags(results, mergedConditions.length > limit),
  };
}

class SuggestionCollector {
  readonly #term: string;
  readonly #candidates = new Map<string, Candidate>();

  constructor(text: string) {
    this.#term = text.toLowerCase();
  }

  get canSearchValues(): boolean {
    return this.#term.length >= minValueSearchCharacters;
  }

  /** Adds matching services and operations. */
  *addNames(labels: readonly SeriesLabels[]): Generator<void, void, void> {
    for (const [index, label] of labels.entries()) {
      if (index % labelsPerYield === 0) yield;
      const { service, operation, isTruncated } = label;
      this.#addCandidate(`s${service}`, service, () => matchName('service', service));
      this.#addCandidate(`o${operation}`, operation, () => ({
        kind: 'operation',
        test: { kind: isTruncated ? 'prefix' : 'equals', text: operation },
      }));
    }
  }

  /** Adds matching attribute values. */
  addValues(spans: BlockSpans): Generator<void, void, void> {
    return visitAttributes(spans, (bytes, attributes) => this.addAttributes(bytes, attributes));
  }

  addAttributes(bytes: Uint8Array, { length, start, end }: AttributeRanges): void {
    for (let index = 0; index < length; index += 1) {
      const [attributeStart, attributeEnd] = [start[index] as number, end[index] as number];
      const type = getCanonicalType(bytes, attributeStart, attributeEnd);
      // Skip values that are not in canonical form, such as long strings.
      if (type === 0) continue;
      const text = formatCanonicalValue(type, bytes.subarray(attributeStart, attributeEnd));
      if (!text.toLowerCase().startsWith(this.#term)) continue;
      const key = readCanonicalKey(bytes, attributeStart);
      // `addNames` already covers services.
      if (key === 'service.name') continue;
      const isString = type === valueTypes.text;
      this.#addCandidate(`a${type}${key}=${text}`, text, () => matchAttribute(key, { kind: 'equals', text, isString }));
    }
  }

  #addCandidate(id: string, name: string, createCondition: () => SpanCondition): void {
    const existing = this.#candidates.get(id);
    if (existing !== undefined) {
      existing.count += 1;
      return;
    }
    const lowercaseName = name.toLowerCase();
    const position = lowercaseName.indexOf(this.#term);
    if (position === -1 || name === '' || name.includes('\uFFFD') || this.#candidates.size >= maxCandidates) return;
    const rank = lowercaseName === this.#term ? 0 : position === 0 ? 1 : 2;
    this.#candidates.set(id, { condition: createCondition(), rank, count: 1 });
  }

  /** Whether `getTopSuggestions(limit)` omits some candidates. */
  hasMore(limit: number): boolean {
    return this.#candidates.size > limit || this.#candidates.size >= maxCandidates;
  }

  /** Returns the closest matches first. Ties are ordered by kind: services, operations, then attributes. */
  getTopSuggestions(limit: number): SuggestedCondition[] {
    const getKindRank = ({ condition }: Candidate): number => kindOrder.indexOf(condition.kind);
    return [...this.#candidates.values()]
      .toSorted((a, b) => a.rank - b.rank || getKindRank(a) - getKindRank(b) || b.count - a.count)
      .slice(0, limit)
      .map(({ condition, rank }) => ({ condition: formatSpanQuery(condition), isExact: rank === 0 }));
  }
}
