/**
 * Evaluates a query on many traces at once. It selects the same traces as `TraceMatcher`, but does not rank them, and
 * keeps only a few bytes per trace in typed arrays. Real spans may be added in any order, but must be added before any
 * placeholder spans.
 */
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { compileSpanCondition, type ScopeMatcher, type SpanMatcher } from '../filter/span-matcher.ts';
import { extendInterval } from '../filter/trace-matcher.ts';
import { applyComparison } from '../filter/value-predicates.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { SpanCondition, TraceCondition } from '../language/query.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { ensureRanked } from './ranking.ts';

/** One bit per row, initially clear. */
export class RowSet {
  readonly #bits: Uint8Array;

  constructor(rowCount: number) {
    this.#bits = new Uint8Array(Math.ceil(rowCount / 8));
  }

  has(row: number): boolean {
    return ((this.#bits[row >>> 3] as number) & (1 << (row & 7))) !== 0;
  }

  add(row: number): void {
    this.#bits[row >>> 3] = (this.#bits[row >>> 3] as number) | (1 << (row & 7));
  }

  delete(row: number): void {
    this.#bits[row >>> 3] = (this.#bits[row >>> 3] as number) & ~(1 << (row & 7));
  }
}

/** Specializes a span condition once for each scope. */
class CachedMatcher {
  readonly #matcher: SpanMatcher;
  readonly #scopeMatchers = new WeakMap<BlockScope, ScopeMatcher>();

  constructor(condition: SpanCondition) {
    this.#matcher = compileSpanCondition(condition);
  }

  matches(scope: BlockScope, bytes: Uint8Array, fields: SpanFields): boolean {
    const matcher = this.#scopeMatchers.getOrInsertComputed(scope, () => this.#matcher.forScope(scope));
    return matcher.matches(bytes, fields);
  }
}

/** A `some` or `none` node of the query. */
interface Leaf {
  readonly matcher: CachedMatcher;
  /** Whether only spans that start within the time range count. */
  readonly isTimeBounded: boolean;
  /** The traces with a span that meets the node's span condition. */
  readonly rows: RowSet;
}

type RowPredicate = (row: number) => boolean;

export class TraceTallies {
  readonly #time: TimeRangeNs;
  readonly #rowCount: number;
  readonly #primaryCondition: SpanCondition;
  readonly #primaryMatcher: CachedMatcher;
  readonly #leaves: Leaf[] = [];
  readonly #predicate: RowPredicate;
  readonly #spanCounts: Uint32Array;
  readonly #matchingSpanCounts: Uint32Array;
  /** The traces with a placeholder that meets the primary condition. Placeholders do not count as spans. */
  readonly #placeholderMatches: RowSet;
  /** The start and end time of each trace, interleaved. Null unless the query tests the duration of a trace. */
  #intervals: BigUint64Array | null = null;

  /** Throws a PatternError if the query has an invalid or oversized pattern. */
  constructor(query: TraceCondition, time: TimeRangeNs, rowCount: number) {
    this.#time = time;
    this.#rowCount = rowCount;
    this.#primaryCondition = getPrimarySpanCondition(query);
    this.#primaryMatcher = new CachedMatcher(this.#primaryCondition);
    this.#spanCounts = new Uint32Array(rowCount);
    this.#matchingSpanCounts = new Uint32Array(rowCount);
    this.#placeholderMatches = new RowSet(rowCount);
    this.#predicate = this.#compile(ensureRanked(query));
  }

  #compile(condition: TraceCondition): RowPredicate {
    switch (condition.kind) {
      case 'some':
      case 'none': {
        const isSome = condition.kind === 'some';
        if (isSome && condition.spans === this.#primaryCondition)
          return (row) => this.countMatchingSpans(row) > 0 || this.#placeholderMatches.has(row);
        const rows = new RowSet(this.#rowCount);
        this.#leaves.push({ matcher: new CachedMatcher(condition.spans), isTimeBounded: isSome, rows });
        return (row) => rows.has(row) === isSome;
      }
      case 'duration': {
        const intervals = (this.#intervals ??= new BigUint64Array(2 * this.#rowCount));
        const { operator, ns } = condition;
        return (row) =>
          applyComparison((intervals[2 * row + 1] as bigint) - (intervals[2 * row] as bigint), operator, ns);
      }
      default: {
        const operands = condition.operands.map((operand) => this.#compile(operand));
        return condition.kind === 'and'
          ? (row) => operands.every((predicate) => predicate(row))
          : (row) => operands.some((predicate) => predicate(row));
      }
    }
  }

  /** Adds a span to the trace in `row`. A span that is added twice is counted twice. */
  add(row: number, scope: BlockScope, bytes: Uint8Array, fields: SpanFields): void {
    const { startNs } = fields;
    const isInTimeRange = startNs >= this.#time.fromNs && startNs <= this.#time.toNs;
    // Log records have already been joined to their spans, so only placeholders still have a record scope.
    const isPlaceholder = isRecordScope(scope);
    if (!isPlaceholder) this.#spanCounts[row] = this.countSpans(row) + 1;
    if (isInTimeRange && this.#primaryMatcher.matches(scope, bytes, fields)) {
      if (isPlaceholder) this.#placeholderMatches.add(row);
      else this.#matchingSpanCounts[row] = this.countMatchingSpans(row) + 1;
    }
    for (const { matcher, isTimeBounded, rows } of this.#leaves)
      if ((isInTimeRange || !isTimeBounded) && !rows.has(row) && matcher.matches(scope, bytes, fields)) rows.add(row);
    const intervals = this.#intervals;
    // Placeholders come last, and give a duration only to a trace without spans.
    if (intervals === null || (isPlaceholder && this.countSpans(row) > 0)) return;
    const interval = { startNs: intervals[2 * row] as bigint, endNs: intervals[2 * row + 1] as bigint };
    extendInterval(interval, startNs, fields.endNs);
    intervals[2 * row] = interval.startNs;
    intervals[2 * row + 1] = interval.endNs;
  }

  /** Discards the spans that were added to a trace. */
  reset(row: number): void {
    this.#spanCounts[row] = 0;
    this.#matchingSpanCounts[row] = 0;
    this.#placeholderMatches.delete(row);
    for (const { rows } of this.#leaves) rows.delete(row);
    this.#intervals?.fill(0n, 2 * row, 2 * row + 2);
  }

  isMatch(row: number): boolean {
    // `ensureRanked` has made the query require at least one span or placeholder, so an empty row never matches.
    return this.#predicate(row);
  }

  countSpans(row: number): number {
    return this.#spanCounts[row] as number;
  }

  /** Counts the spans that start within the time range and meet the query's primary span condition. */
  countMatchingSpans(row: number): number {
    return this.#matchingSpanCounts[row] as number;
  }
}
