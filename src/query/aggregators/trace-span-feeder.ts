/** Aggregates the spans of whole traces, for queries whose conditions involve several spans. */
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { TraceCondition } from '../language/query.ts';
import { omitSuperseded, type SpanSlice, type SpanVisitor, visitEachSpan } from '../spans/span-slice.ts';
import type { TimeRangeNs } from '../time/time-range.ts';

/** Passes spans to a sink if they meet the primary span condition and start in the time range. */
export class TraceSpanFeeder {
  readonly #matcher: SpanMatcher;
  readonly #time: TimeRangeNs;
  readonly #sink: { readonly addSpan: SpanVisitor };

  /** Throws a PatternError if the query has an invalid or oversized pattern. */
  constructor(query: TraceCondition, time: TimeRangeNs, sink: { readonly addSpan: SpanVisitor }) {
    this.#matcher = compileSpanCondition(getPrimarySpanCondition(query));
    this.#time = time;
    this.#sink = sink;
  }

  add(spans: readonly SpanSlice[], { keepsVersions = false } = {}): Generator<void, void, void> {
    const { fromNs, toNs } = this.#time;
    return visitEachSpan(keepsVersions ? spans : omitSuperseded(spans), (scope, bytes, fields) => {
      // Skip placeholders, which only hold the log records of missing spans.
      if (isRecordScope(scope)) return;
      const { startNs } = fields;
      if (startNs >= fromNs && startNs <= toNs && this.#matcher.forScope(scope).matches(bytes, fields))
        this.#sink.addSpan(scope, bytes, fields);
    });
  }
}
