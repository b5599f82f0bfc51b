/** Evaluates a query on a whole trace, and summarizes the trace: its services, duration and errors. */
import { statusCode } from '../../otlp/constants.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { findRequestPath, requestPathKeys } from '../../otlp/request-path.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { AttributeReader } from '../values/attribute-reader.ts';
import { listConjuncts, type TraceCondition } from '../language/query.ts';
import { isPlaceholderTest, toRecordCondition } from '../language/record-condition.ts';
import type { SpanSlice } from '../spans/span-slice.ts';
import { assertRecordsJoined, getJoinedRecords, type OmittedRecordsHandler } from '../records/joined-records.ts';
import { recordSkewNs, type TimeRangeNs } from '../time/time-range.ts';
import { compileSpanCondition, type ScopeMatcher, type SpanMatcher } from './span-matcher.ts';
import { decodeSpanName, decodeServiceName } from './string-predicates.ts';
import { applyComparison } from './value-predicates.ts';
import { testsRelatives } from '../language/relatives.ts';
import { isLinkedScope } from './linked-scope.ts';
import { SpanLinker } from '../service-map/span-relatives.ts';

/** A trace as it appears in search results. */
export interface TraceSummary {
  /** 32 hex digits. */
  readonly traceId: string;
  readonly startNs: bigint;
  /** The time from the earliest start to the latest end. */
  readonly durationNs: bigint;
  /** The earliest span without a parent, or null if there is none. */
  readonly root: RootSummary | null;
  /** The longest span, which stands in for a missing root. Absent if the trace has a root, or no spans. */
  readonly longestSpan?: Omit<RootSummary, 'durationNs'>;
  /** 0 if the trace has only log records. */
  readonly spans: number;
  /** The number of spans with status error. */
  readonly errors: number;
  /** Ordered by start time. The duration of a service runs from the earliest start to the latest end of its spans. */
  readonly services: readonly ServiceSummary[];
}

export interface RootSummary {
  readonly service: string;
  readonly name: string;
  readonly durationNs: bigint;
  /** The path of the request, if `name` is generic, such as `GET`. */
  readonly path?: string;
}

export interface ServiceSummary {
  readonly name: string;
  readonly startNs: bigint;
  readonly durationNs: bigint;
  readonly spans: number;
  /** The number of spans with status error. */
  readonly errors: number;
}

/** A `some` or `none` node of the query, with its state for the current trace. */
interface Leaf {
  readonly matcher: SpanMatcher;
  /** Whether only spans that start within the search's time range count. */
  readonly isTimeBounded: boolean;
  /** The start time of the newest matching span, or null if none has matched. */
  newestNs: bigint | null;
}

interface CachedScope {
  readonly service: string;
  readonly matchers: readonly ScopeMatcher[];
}

export interface Interval {
  startNs: bigint;
  endNs: bigint;
}

interface ServiceTotals extends Interval {
  spans: number;
  errors: number;
}

/** A span whose name and attributes are decoded only if its trace is summarized. */
interface SpanReference {
  readonly service: string;
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly spanIdOffset: number;
  readonly startNs: bigint;
  readonly durationNs: bigint;
}

const pathReaders = new Map(requestPathKeys.map((key) => [key, new AttributeReader(key)]));

const spansPerYield = 32;
/** The rank of conditions that have no rank of their own (see ranking.ts). It is higher than any timestamp. */
const unrankedNs = 1n << 64n;

export class TraceMatcher {
  readonly #condition: TraceCondition;
  readonly #time: TimeRangeNs;
  readonly #dependsOnRecords: boolean;
  /** Null unless the condition tests relatives. */
  readonly #linker: SpanLinker | null;
  readonly #fields = new SpanFields();
  readonly #leaves = new Map<TraceCondition, Leaf>();
  readonly #scopes = new WeakMap<BlockScope, CachedScope>();
  readonly #linkedServices = new WeakMap<BlockScope, string>();
  #spanCount = 0;
  #errorCount = 0;
  #interval: Interval | null = null;
  /** The interval of the placeholders for missing spans. It is used only if the trace has log records but no spans. */
  #placeholderInterval: Interval | null = null;
  #services = new Map<string, ServiceTotals>();
  #root: SpanReference | null = null;
  /** Not maintained once a root is known. */
  #longestSpan: SpanReference | null = null;

  /** `condition` must come from `ensureRanked`. Throws a PatternError if it has an invalid pattern. */
  constructor(condition: TraceCondition, time: TimeRangeNs) {
    this.#condition = condition;
    this.#time = time;
    // A placeholder always gets its records. A gateway searches for placeholders before each aggregation.
    const needsPlaceholder = condition.kind === 'some' && listConjuncts(condition.spans).some(isPlaceholderTest);
    this.#dependsOnRecords = !needsPlaceholder && toRecordCondition(condition, { includesNegated: true }) !== null;
    this.#linker = testsRelatives(condition) ? new SpanLinker() : null;
    this.#addLeaves(condition);
  }

  /** Returns the spans of a trace in the form that any matcher for a part of the condition needs. */
  *link(spans: readonly SpanSlice[]): Generator<void, readonly SpanSlice[], void> {
    return this.#linker === null ? spans : yield* this.#linker.link(spans);
  }

  #addLeaves(condition: TraceCondition): void {
    switch (condition.kind) {
      case 'and':
      case 'or':
        for (const operand of condition.operands) this.#addLeaves(operand);
        break;
      case 'some':
      case 'none': {
        const matcher = compileSpanCondition(condition.spans);
        this.#leaves.set(condition, { matcher, isTimeBounded: condition.kind === 'some', newestNs: null });
        break;
      }
      default:
    }
  }

  /** Clears the state for the next trace. */
  reset(): void {
    this.#spanCount = 0;
    this.#errorCount = 0;
    this.#interval = null;
    this.#placeholderInterval = null;
    this.#services = new Map();
    this.#root = null;
    this.#longestSpan = null;
    for (const leaf of this.#leaves.values()) leaf.newestNs = null;
  }

  /**
   * Resets the state and adds all spans of a trace, which must not contain duplicates. Without `onOmittedRecords`, throws
   * `too-large` if the condition needs log records that a span did not get.
   */
  *evaluate(spans: readonly SpanSlice[], onOmittedRecords?: OmittedRecordsHandler): Generator<void, void, void> {
    const linked = yield* this.link(spans);
    this.reset();
    const fields = this.#fields;
    for (const [index, { scope, bytes, start, end }] of linked.entries()) {
      if (this.#dependsOnRecords) assertRecordsJoined(bytes, onOmittedRecords);
      fields.read(bytes, start, end);
      this.add(scope, bytes, fields);
      if (index % spansPerYield === 0) yield;
    }
  }

  /** Adds a span of the current trace. `fields` must already have been read from the span in `bytes`. */
  add(scope: BlockScope, bytes: Uint8Array, fields: SpanFields): void {
    const { service, matchers } = this.#getScope(scope);
    const { startNs, endNs } = fields;
    if (isRecordScope(scope)) this.#placeholderInterval = extendInterval(this.#placeholderInterval, startNs, endNs);
    else this.#addToSummary(service, bytes, fields);
    const isInTimeRange = startNs >= this.#time.fromNs && startNs <= this.#time.toNs;
    let index = 0;
    for (const leaf of this.#leaves.values()) {
      const matcher = matchers[index] as ScopeMatcher;
      index += 1;
      if ((leaf.isTimeBounded && !isInTimeRange) || (leaf.newestNs !== null && leaf.newestNs >= startNs)) continue;
      if (!matcher.matches(bytes, fields)) continue;
      const rankNs = computeSpanRank(matcher, bytes, startNs);
      if (leaf.newestNs === null || rankNs > leaf.newestNs) leaf.newestNs = rankNs;
    }
  }

  #addToSummary(service: string, bytes: Uint8Array, fields: SpanFields): void {
    const { startNs, endNs } = fields;
    this.#spanCount += 1;
    const errorCount = fields.statusCode === statusCode.error ? 1 : 0;
    this.#errorCount += errorCount;
    this.#interval = extendInterval(this.#interval, startNs, endNs);
    this.#addToService(service, startNs, endNs, errorCount);
    const isRoot = fields.isRoot(bytes);
    if (this.#root !== null && (!isRoot || startNs >= this.#root.startNs)) return;
    const durationNs = endNs > startNs && startNs !== 0n ? endNs - startNs : 0n;
    const { start, end, spanIdOffset } = fields;
    const span = { service, bytes, start, end, spanIdOffset, startNs, durationNs };
    if (isRoot) this.#root = span;
    else if (this.#longestSpan === null || isLonger(span, this.#longestSpan)) this.#longestSpan = span;
  }

  #addToService(name: string, startNs: bigint, endNs: bigint, errorCount: number): void {
    const totals = this.#services.get(name);
    if (totals === undefined) {
      this.#services.set(name, { ...extendInterval(null, startNs, endNs), spans: 1, errors: errorCount });
      return;
    }
    extendInterval(totals, startNs, endNs);
    totals.spans += 1;
    totals.errors += errorCount;
  }

  #getScope(scope: BlockScope): CachedScope {
    // Each span has a linked scope of its own, so only the service can be cached.
    if (isLinkedScope(scope))
      return {
        service: this.#linkedServices.getOrInsertComputed(scope.stored, decodeServiceName),
        matchers: this.#listMatchers(scope),
      };
    let cached = this.#scopes.get(scope);
    if (cached === undefined) {
      cached = { service: decodeServiceName(scope), matchers: this.#listMatchers(scope) };
      this.#scopes.set(scope, cached);
    }
    return cached;
  }

  #listMatchers(scope: BlockScope): ScopeMatcher[] {
    return Array.from(this.#leaves.values(), ({ matcher }) => matcher.forScope(scope));
  }

  /** The timestamp by which a search orders the trace (see ranking.ts), or null if it does not match or is empty. */
  get rank(): bigint | null {
    const interval = this.#interval ?? this.#placeholderInterval;
    return interval === null ? null : this.#computeRank(this.#condition, interval);
  }

  #computeRank(condition: TraceCondition, interval: Interval): bigint | null {
    switch (condition.kind) {
      case 'some':
        return (this.#leaves.get(condition) as Leaf).newestNs;
      case 'none':
        return (this.#leaves.get(condition) as Leaf).newestNs === null ? unrankedNs : null;
      case 'duration':
        return applyComparison(Number(interval.endNs - interval.startNs - condition.ns), condition.operator, 0)
          ? unrankedNs
          : null;
      case 'and': {
        let lowestRank: bigint | null = unrankedNs;
        for (const operand of condition.operands) {
          const rank = this.#computeRank(operand, interval);
          if (rank === null) return null;
          if (rank < lowestRank) lowestRank = rank;
        }
        return lowestRank;
      }
      default: {
        let highestRank: bigint | null = null;
        for (const operand of condition.operands) {
          const rank = this.#computeRank(operand, interval);
          if (rank !== null && (highestRank === null || rank > highestRank)) highestRank = rank;
        }
        return highestRank;
      }
    }
  }

  /** The trace must have at least one span or placeholder. */
  summarize(traceId: string): TraceSummary {
    const { startNs, endNs } = (this.#interval ?? this.#placeholderInterval) as Interval;
    const services = [...this.#services].map(([name, service]) => ({
      name,
      startNs: service.startNs,
      durationNs: service.endNs - service.startNs,
      spans: service.spans,
      errors: service.errors,
    }));
    return {
      traceId,
      startNs,
      durationNs: endNs - startNs,
      ...this.#summarizeRoot(),
      spans: this.#spanCount,
      errors: this.#errorCount,
      services: services.toSorted((a, b) => (a.startNs < b.startNs ? -1 : a.startNs > b.startNs ? 1 : 0)),
    };
  }

  #summarizeRoot(): Pick<TraceSummary, 'root' | 'longestSpan'> {
    const span = this.#root ?? this.#longestSpan;
    if (span === null) return { root: null };
    const { service, bytes, start, end, durationNs } = span;
    const fields = this.#fields;
    fields.read(bytes, start, end);
    const name = decodeSpanName(bytes, fields);
    const path = findRequestPath(name, (key) => pathReaders.get(key)?.readOwn(bytes, fields)?.[0]);
    const label = { service, name, ...(path === null ? {} : { path }) };
    return this.#root === null ? { root: null, longestSpan: label } : { root: { ...label, durationNs } };
  }
}

/** Ties go to the earlier span, and then to the lower ID, so that the result does not depend on the order of spans. */
function isLonger(a: SpanReference, b: SpanReference): boolean {
  if (a.durationNs !== b.durationNs) return a.durationNs > b.durationNs;
  if (a.startNs !== b.startNs) return a.startNs < b.startNs;
  return Buffer.compare(getSpanId(a), getSpanId(b)) < 0;
}

const getSpanId = ({ bytes, spanIdOffset }: SpanReference): Uint8Array =>
  bytes.subarray(spanIdOffset, spanIdOffset + 8);

/**
 * A search may reach a span only at the time of one of its log records. If the span matches because of its records, its
 * rank must therefore not exceed the bound that the earliest one implies, or a later page would skip it.
 */
function computeSpanRank(matcher: ScopeMatcher, bytes: Uint8Array, startNs: bigint): bigint {
  const earliest = getJoinedRecords(bytes)?.[0];
  if (earliest === undefined || earliest.timeNs + recordSkewNs >= startNs) return startNs;
  const [storedSpan, fields] = [bytes.subarray(0, earliest.start), new SpanFields()];
  fields.read(storedSpan, 0, storedSpan.length);
  return matcher.matches(storedSpan, fields) ? startNs : earliest.timeNs + recordSkewNs;
}

/**
 * Extends `interval` in place to cover a span. A span without a start time is treated as an instant at its end. A span
 * with neither time counts only if no other span has one.
 */
export function extendInterval(interval: Interval | null, rawStartNs: bigint, endNs: bigint): Interval {
  const startNs = rawStartNs === 0n ? endNs : rawStartNs;
  // A span that ends before it starts has a duration of zero.
  const clampedEndNs = endNs > startNs ? endNs : startNs;
  if (interval === null) return { startNs, endNs: clampedEndNs };
  if (startNs !== 0n && (startNs < interval.startNs || interval.startNs === 0n)) interval.startNs = startNs;
  if (clampedEndNs > interval.endNs) interval.endNs = clampedEndNs;
  return interval;
}
