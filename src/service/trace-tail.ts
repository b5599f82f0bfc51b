/**
 * Live tail: reports the traces that match a query as their spans arrive. It scans new blocks for candidates and
 * evaluates only a sample of them as complete traces, because a user cannot read more and a busy node has other work.
 * A token bucket sizes the sample, so that a burst, such as the backlog after a reconnection, is still listed in full.
 */
import { limits } from '../common/limits.ts';
import { traceIdBytes } from '../otlp/constants.ts';
import { isRecordScope } from '../otlp/logs/stored-record.ts';
import { compileSpanCondition, type ScopeMatcher, type SpanMatcher } from '../query/filter/span-matcher.ts';
import { toStoredRecordCondition } from '../query/filter/stored-record-condition.ts';
import { TraceMatcher, type TraceSummary } from '../query/filter/trace-matcher.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../query/language/query-rewrites.ts';
import { everySpan, type Query } from '../query/language/query.ts';
import { toRecordCondition } from '../query/language/record-condition.ts';
import type { ReadView } from '../query/read-view.ts';
import { visitBlockSpans } from '../query/spans/block-spans.ts';
import { OpenBlockCache } from '../query/spans/block-cache.ts';
import { readTraceSpans } from '../query/spans/trace-spans.ts';
import type { SpanSlice } from '../query/spans/span-slice.ts';
import { ensureRanked } from '../query/search/ranking.ts';
import { allTime } from '../query/time/time-range.ts';
import { asIndex, type LogIndex } from '../raft/types.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import type { BlockScope } from '../store/blocks/scope-table.ts';
import type { ReadViewFactory } from './views/read-views.ts';

export interface TailPage {
  /** The current state of the matching traces. A trace is reported again when more of its spans arrive. */
  readonly traces: readonly TraceSummary[];
  /** The number of matching traces that are not listed. */
  readonly skipped: number;
  /** Their IDs, with which a client counts each trace once. Null if they are too many, or not known to match. */
  readonly skippedIds: readonly string[] | null;
  /** True if `skipped` is extrapolated from the sample, because only a whole trace decides whether it matches. */
  readonly isEstimate: boolean;
  /** True if some blocks were skipped for lack of time, so more traces may match. */
  readonly isTruncated: boolean;
  /** The last log entry that the page covers. */
  readonly lastIndex: LogIndex;
}

/** For a trace that runs for hours, only the newest blocks are read. */
const maxBlocksPerTrace = 64;
const maxTracesWithRecords = 4_096;

export class TraceTail {
  readonly #views: ReadViewFactory;
  /** A prefilter that matches at least one new span of every trace that may now match the query. */
  readonly #spanMatcher: SpanMatcher;
  /** Matches the log records that can make a trace match the query. Null if none can. */
  readonly #recordMatcher: SpanMatcher | null;
  /**
   * The latest traces with such a record, oldest first. A record usually arrives before its span, which does not pass
   * the prefilter by itself.
   */
  readonly #tracesWithRecords = new Set<string>();
  readonly #traceMatcher: TraceMatcher;
  readonly #hasOnlySpanConditions: boolean;
  /** The token bucket: how many traces could be evaluated at `#lastRefillMs`. */
  #allowance: number = limits.tailTracesMax;
  #lastRefillMs = -Infinity;

  /** Throws `bad-request` if the query has an invalid pattern. */
  constructor({ traces }: Query, views: ReadViewFactory) {
    this.#views = views;
    this.#hasOnlySpanConditions = hasOnlySpanConditions(traces);
    this.#spanMatcher = compileSpanCondition(this.#hasOnlySpanConditions ? getPrimarySpanCondition(traces) : everySpan);
    const recordCondition = toRecordCondition(traces);
    this.#recordMatcher = recordCondition && compileSpanCondition(toStoredRecordCondition(recordCondition));
    this.#traceMatcher = new TraceMatcher(ensureRanked(traces), allTime);
  }

  /**
   * Returns the matches in the entries after `afterIndex`. Rejects with the same errors as a search, and with
   * `NotInLogError` if the entries have expired.
   */
  async readAfter(afterIndex: LogIndex): Promise<TailPage> {
    const { context: nodeContext } = this.#views.node;
    const { clock } = nodeContext.platform;
    const group = this.#views.node.requireGroup();
    const deadlineMs = clock.monotonicMs() + limits.readDeadlineMs;
    // `linearizable` only serves to exclude the local log. Its blocks are reported once they reach the Raft log.
    const context = { group, consistency: 'linearizable', applied: group.index.applied, deadlineMs } as const;
    const { view, snapshot, limiter, release } = await this.#views.open(context, { kind: 'search' });
    try {
      const workDeadlineMs = clock.monotonicMs() + limits.tailWorkMs;
      const traceIds = new Set<string>();
      let lastIndex = afterIndex;
      while (lastIndex < snapshot.lastIndex && clock.monotonicMs() < workDeadlineMs) {
        const firstIndex = asIndex(lastIndex + 1);
        const entries = await limiter(() =>
          nodeContext.filteredLog.readRange(firstIndex, snapshot.lastIndex, limits.appendBytesMax, deadlineMs),
        );
        for (const { kind, payload, index } of entries) {
          if (kind === 'block')
            await view.executor.run(
              this.#collectCandidates(new BlockReader(payload, nodeContext.platform.codec), traceIds),
            );
          lastIndex = index;
          if (clock.monotonicMs() >= workDeadlineMs) break;
        }
      }
      const sampledIds = sampleEvenly([...traceIds], this.#takeAllowance(traceIds.size, clock.monotonicMs()));
      const traces = await this.#evaluateTraces(sampledIds, view);
      const skippedIds = [...traceIds.difference(new Set(sampledIds))];
      const isPrefilterExact = this.#hasOnlySpanConditions && traces.length === sampledIds.length;
      const isEstimate = skippedIds.some((id) => !isPrefilterExact || this.#tracesWithRecords.has(id));
      return {
        traces,
        skipped: Math.round(skippedIds.length * (traces.length / Math.max(1, sampledIds.length))),
        skippedIds:
          isEstimate || skippedIds.length > limits.tailSkippedIdsMax
            ? null
            : skippedIds.map((id) => Buffer.from(id, 'latin1').toString('hex')),
        isEstimate,
        isTruncated: lastIndex < snapshot.lastIndex,
        // A client can resume from a position that this node has not reached yet.
        lastIndex: asIndex(Math.max(afterIndex, snapshot.lastIndex)),
      };
    } finally {
      release();
    }
  }

  /** Returns how many of the candidates may be evaluated: at least one, if there are any. */
  #takeAllowance(candidateCount: number, nowMs: number): number {
    const refill = (limits.tailTracesPerSecond * (nowMs - this.#lastRefillMs)) / 1_000;
    const allowance = Math.min(limits.tailTracesMax, this.#allowance + refill);
    const count = Math.min(candidateCount, Math.max(1, Math.floor(allowance)));
    this.#allowance = allowance - count;
    this.#lastRefillMs = nowMs;
    return count;
  }

  /** Adds to `traceIds` each trace that may match because of a span or log record in the block. */
  #collectCandidates(block: BlockReader, traceIds: Set<string>): Generator<void, void, void> {
    const matchers = new Map<BlockScope, ScopeMatcher>();
    const [recordMatcher, tracesWithRecords] = [this.#recordMatcher, this.#tracesWithRecords];
    const visibility = recordMatcher === null ? this.#views.visibility : this.#views.visibility.select('both');
    return visitBlockSpans(block, visibility, ({ bytes, fields, scope }) => {
      const isRecord = recordMatcher !== null && isRecordScope(scope);
      const matcher = matchers.getOrInsertComputed(scope, () =>
        (isRecord ? recordMatcher : this.#spanMatcher).forScope(scope),
      );
      const isMatch = matcher.matches(bytes, fields);
      if (!isMatch && (isRecord || tracesWithRecords.size === 0)) return;
      const { traceIdOffset: offset } = fields;
      const traceId = Buffer.from(bytes.buffer, bytes.byteOffset + offset, traceIdBytes).toString('latin1');
      if (isMatch || tracesWithRecords.has(traceId)) traceIds.add(traceId);
      if (isRecord && tracesWithRecords.add(traceId).size > maxTracesWithRecords)
        tracesWithRecords.delete(tracesWithRecords.values().next().value as string);
    });
  }

  async #evaluateTraces(traceIds: readonly string[], view: ReadView): Promise<TraceSummary[]> {
    const blockCache = new OpenBlockCache(view.codec);
    const traces: TraceSummary[] = [];
    for (const id of traceIds) {
      const traceId = Buffer.from(id, 'latin1');
      const spans = await readTraceSpans(view, traceId, blockCache, maxBlocksPerTrace);
      const summary = await view.executor.run(this.#evaluateTrace(traceId, spans));
      if (summary !== null) traces.push(summary);
    }
    return traces;
  }

  *#evaluateTrace(
    traceId: Buffer,
    spans: Generator<void, SpanSlice[], void>,
  ): Generator<void, TraceSummary | null, void> {
    const traceMatcher = this.#traceMatcher;
    yield* traceMatcher.evaluate(yield* spans);
    return traceMatcher.rank === null ? null : traceMatcher.summarize(traceId.toString('hex'));
  }
}

/** Returns at most `count` evenly spaced items. */
function sampleEvenly<Item>(items: readonly Item[], count: number): Item[] {
  if (items.length <= count) return [...items];
  return Array.from({ length: count }, (_, index) => items[Math.floor((index * items.length) / count)] as Item);
}
