/**
 * Keeps a deletion from selecting a trace by the outcome of a superseded version of a span (otlp/span-versions.ts). A
 * span that was sent in progress has no error and no duration, so it meets `-error` even if it then failed.
 *
 * An *outcome test* is a negation, or a test of the status or the duration. A superseded version meets one only if the
 * version that counts does too. It still matches by the values that it holds, because those must be erased.
 */
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { formatVersionId } from '../../otlp/span-versions.ts';
import { compileSpanCondition } from '../../query/filter/span-matcher.ts';
import { TraceMatcher } from '../../query/filter/trace-matcher.ts';
import { everySpan, type SpanCondition, type SpanPredicate, type TraceCondition } from '../../query/language/query.ts';
import { ensureRanked } from '../../query/search/ranking.ts';
import { omitSuperseded, type SpanSlice, visitEachSpan } from '../../query/spans/span-slice.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';

export class SupersededMatchFilter {
  readonly #traces: TraceCondition;
  readonly #time: TimeRangeNs;
  /** The spans of the current trace that count, by `formatVersionId`. */
  readonly #countedSpans = new Map<string, SpanSlice>();
  /** Compiled on demand, because most traces have no superseded span. */
  #matcher: TraceMatcher | null = null;

  constructor(traces: TraceCondition, time: TimeRangeNs) {
    this.#traces = traces;
    this.#time = time;
  }

  /** `spans` are those of a matching trace. Calls must not interleave. */
  *isUndecided(spans: readonly SpanSlice[]): Generator<void, boolean, void> {
    if (spans.every(({ isSuperseded }) => isSuperseded !== true)) return false;
    this.#countedSpans.clear();
    yield* visitEachSpan(omitSuperseded(spans), (scope, bytes, fields, slice) => {
      if (!isRecordScope(scope)) this.#countedSpans.set(formatVersionId(scope, bytes, fields), slice);
    });
    this.#matcher ??= new TraceMatcher(ensureRanked(this.#restrictTraces(this.#traces)), this.#time);
    yield* this.#matcher.evaluate(spans);
    return this.#matcher.rank === null;
  }

  #restrictTraces(condition: TraceCondition): TraceCondition {
    if ('operands' in condition)
      return { ...condition, operands: condition.operands.map((operand) => this.#restrictTraces(operand)) };
    return condition.kind === 'some' ? { ...condition, spans: this.#restrictSpans(condition.spans) } : condition;
  }

  #restrictSpans(condition: SpanCondition): SpanCondition {
    if (condition.kind === 'and' || condition.kind === 'or')
      return { ...condition, operands: condition.operands.map((operand) => this.#restrictSpans(operand)) };
    if (condition.kind === 'predicate') return { ...condition, operands: this.#restrictSpans(condition.operands) };
    if (!isOutcomeTest(condition)) return condition;
    const matcher = compileSpanCondition(condition);
    const countedFields = new SpanFields();
    const passes: SpanPredicate = (scope, bytes, fields) => {
      const counted = this.#countedSpans.get(formatVersionId(scope, bytes, fields));
      if (counted === undefined) return true;
      countedFields.read(counted.bytes, counted.start, counted.end);
      return matcher.forScope(counted.scope).matches(counted.bytes, countedFields);
    };
    return { kind: 'and', operands: [condition, { kind: 'predicate', operands: everySpan, passes }] };
  }
}

const isOutcomeTest = (condition: SpanCondition): boolean =>
  condition.kind === 'not' ? condition.isGuard !== true : condition.kind === 'status' || condition.kind === 'duration';
