/**
 * The traces that match a query, as their spans come in. It looks at the new blocks of the log, finds the traces in them, and
 * checks some of these as a whole. People cannot read more, and a busy node has other work.
 */
import { limits } from '../common/limits.ts';
import { traceIdBytes } from '../otlp/constants.ts';
import { compileSpanCondition, type ScopeMatcher, type SpanMatcher } from '../query/filter/span-matcher.ts';
import { TraceMatcher, type TraceSummary } from '../query/filter/trace-matcher.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../query/language/query-rewrites.ts';
import { everySpan, type Query } from '../query/language/query.ts';
import type { ReadView } from '../query/read-view.ts';
import { visitBlockSpans } from '../query/scan/block-spans.ts';
import { OpenBlockCache } from '../query/scan/block-cache.ts';
import { type SpanSlice, readTraceSpans } from '../query/scan/trace-spans.ts';
import { ensureRanked } from '../query/search/ranking.ts';
import { allTime } from '../query/time-range.ts';
import { asIndex, type LogIndex } from '../raft/types.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import type { Scope } from '../store/blocks/scope-table.ts';
import type { ReadViews } from './read-views.ts';

export interface TailPage {
  /** Those that match, as they are now. A trace comes again when more of its spans do. */
  readonly traces: readonly TraceSummary[];
  /** How many others match; an estimate if the query has conditions on whole traces. */
  readonly skipped: number;
  /** The node did not get to some of the blocks. More traces in them may match. */
  readonly isCut: boolean;
  /** The last block that the page is about. */
  readonly upTo: LogIndex;
}

/** Of a trace that goes on for hours, only the newest blocks count. */
const blocksOfTraceMax = 64;

export class TraceTail {
  readonly #views: ReadViews;
  /** Meets a span of each trace that can match now, and did not before. */
  readonly #matcher: SpanMatcher;
  readonly #checker: TraceMatcher;

  /** Throws `bad-request` if a pattern of the query is wrong. */
  constructor({ traces }: Query, views: ReadViews) {
    this.#views = views;
    this.#matcher = compileSpanCondition(hasOnlySpanConditions(traces) ? getPrimarySpanCondition(traces) : everySpan);
    this.#checker = new TraceMatcher(ensureRanked(traces), allTime);
  }

  /** What came after a place. Rejects as a search does, and with `NotInLogError` if it has expired. */
  async next(after: LogIndex): Promise<TailPage> {
    const { parts } = this.#views.node;
    const { clock } = parts.platform;
    const group = this.#views.node.requireGroup();
    const deadlineMs = clock.monotonicMs() + limits.readDeadlineMs;
    // In mode ap, blocks that only this node has are news once they are in the log that all nodes share.
    const fresh = { group, consistency: 'linearizable', applied: group.index.applied, untilMs: deadlineMs } as const;
    const { view, covered, limiter, release } = await this.#views.open(fresh, { kind: 'search' });
    try {
      const workUntilMs = clock.monotonicMs() + limits.tailWorkMs;
      const ids = new Set<string>();
      let place = after;
      while (place < covered.upTo && clock.monotonicMs() < workUntilMs) {
        const first = asIndex(place + 1);
        const entries = await limiter(() =>
          parts.shown.readRange(first, covered.upTo, limits.appendBytesMax, deadlineMs),
        );
        for (const { kind, payload, index } of entries) {
          if (kind === 'block')
            await view.executor.run(this.#finding(new BlockReader(payload, parts.platform.codec), ids));
          place = index;
          if (clock.monotonicMs() >= workUntilMs) break;
        }
      }
      const chosen = spread([...ids], limits.tailTracesMax);
      const traces = await this.#check(chosen, view);
      const others = ids.size - chosen.length;
      return {
        traces,
        skipped: Math.round(others * (traces.length / Math.max(1, chosen.length))),
        isCut: place < covered.upTo,
        upTo: covered.upTo,
      };
    } finally {
      release();
    }
  }

  /** Adds the traces of which the block has a span that the query is about. */
  #finding(block: BlockReader, ids: Set<string>): Generator<void, void, void> {
    const matchers = new Map<Scope, ScopeMatcher>();
    return visitBlockSpans(block, this.#views.visibility, ({ bytes, fields, scope }) => {
      const matcher = matchers.get(scope) ?? this.#matcher.forScope(scope);
      matchers.set(scope, matcher);
      if (!matcher.matches(bytes, fields)) return;
      const { traceIdOffset: at } = fields;
      ids.add(Buffer.from(bytes.buffer, bytes.byteOffset + at, traceIdBytes).toString('latin1'));
    });
  }

  async #check(ids: readonly string[], view: ReadView): Promise<TraceSummary[]> {
    const blocks = new OpenBlockCache(view.codec);
    const traces: TraceSummary[] = [];
    for (const id of ids) {
      const traceId = Buffer.from(id, 'latin1');
      const found = await readTraceSpans(view, traceId, blocks, blocksOfTraceMax);
      const summary = await view.executor.run(this.#checking(traceId, found));
      if (summary !== null) traces.push(summary);
    }
    return traces;
  }

  *#checking(traceId: Buffer, spans: Generator<void, SpanSlice[], void>): Generator<void, TraceSummary | null, void> {
    const checker = this.#checker;
    yield* checker.evaluate(yield* spans);
    return checker.rank === null ? null : checker.summarize(traceId.toString('hex'));
  }
}

/** At most `count` of them, evenly spread. */
function spread<Item>(items: readonly Item[], count: number): Item[] {
  if (items.length <= count) return [...items];
  return Array.from({ length: count }, (_, at) => items[Math.floor((at * items.length) / count)] as Item);
}
