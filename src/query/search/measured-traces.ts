/** Traces that match, each with a number that orders them: a search alone gives them by time, the newest first. */
import { SpanFields } from '../../otlp/span-fields.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { FoundSpan } from '../scan/trace-spans.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { type RankedSummary, search, type SearchOptions, type SearchRequest } from './search.ts';

export interface MeasuredTraces {
  /** Those with the highest numbers first. */
  readonly traces: readonly RankedSummary[];
  /** Everything that ranks above this time was found (ranking.ts); null: everything. */
  readonly searchedToNs: bigint | null;
  /** The time was up. */
  readonly isCut: boolean;
}

const spansPerStep = 64;

/** A trace counts with the highest `measure` of its spans that the query is about. `visit` is asked, too. */
export async function measuredTraces(
  { traces, time, limit }: Pick<SearchRequest, 'traces' | 'time' | 'limit'>,
  measure: (span: SpanFields) => number,
  options: SearchOptions,
): Promise<MeasuredTraces> {
  const measured = new Map<string, number>();
  const matcher = compileSpanCondition(getPrimarySpanCondition(traces));
  const fields = new SpanFields();
  const visit = function* (
    traceId: string,
    spans: readonly FoundSpan[],
    rankNs: bigint,
    searched: TimeRangeNs,
  ): Generator<void, boolean | void, void> {
    let most = -Infinity;
    for (const [at, { scope, bytes, start, end }] of spans.entries()) {
      if (at % spansPerStep === 0) yield;
      fields.read(bytes, start, end);
      const { startNs } = fields;
      const value = measure(fields);
      if (value > most && startNs >= time.fromNs && startNs <= time.toNs)
        if (matcher.forScope(scope).matches(bytes, fields)) most = value;
    }
    measured.set(traceId, most);
    return yield* options.visit?.(traceId, spans, rankNs, searched) ?? [];
  };
  const results = search({ traces, time, limit, after: null }, { ...options, visit });
  const found: RankedSummary[] = [];
  const numberOf = ({ traceId }: RankedSummary): number => measured.get(traceId) ?? -Infinity;
  for (;;) {
    const step = await results.next();
    if (step.done !== true) {
      found.push(step.value);
      continue;
    }
    const { searchedToNs, isCut } = step.value;
    return { traces: found.sort((one, other) => numberOf(other) - numberOf(one)), searchedToNs, isCut };
  }
}
