/**
 * The traces that match a query, as their spans come in. It looks at the new blocks of the log, finds the traces in them, and
 * checks some of these as a whole. People cannot read more, and a busy node has other work.
 */
import type { RaftNode } from '../replication/raft-node.ts';
import { limits } from '../common/limits.ts';
import type { Services } from '../otlp/services.ts';
import { asIndex, type LogIndex } from '../raft/types.ts';
import { walkingSpans } from '../query/scan/block-spans.ts';
import { countedSpans, isOnlyAboutSpans } from '../query/language/counted-spans.ts';
import { OpenBlocks } from '../query/scan/open-blocks.ts';
import type { Query, SpanCondition } from '../query/language/query.ts';
import { ranked } from '../query/search/ranking.ts';
import type { SearchedLog } from '../query/search/search.ts';
import { compileSpanCondition, type ScopeMatcher, type SpanMatcher } from '../query/filter/span-matcher.ts';
import { TraceChecker, type TraceSummary } from '../query/filter/trace-check.ts';
import { spansOfTrace } from '../query/scan/trace-spans.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import { fingerprintOf } from '../store/blocks/fingerprint.ts';
import type { Scope } from '../store/blocks/scope-table.ts';
import { readableLogs } from './readable-logs.ts';
import type { SearchMeans } from './search-means.ts';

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

const everySpan: SpanCondition = { kind: 'and', of: [] };
const allTime = { fromNs: 0n, toNs: (1n << 64n) - 1n };
const traceIdBytes = 16;
/** Of a trace that goes on for hours, only the newest blocks count. */
const blocksOfTraceMax = 64;

export class TraceTail {
  readonly #node: RaftNode;
  readonly #means: SearchMeans;
  readonly #services: Services;
  /** Meets a span of each trace that can match now, and did not before. */
  readonly #matcher: SpanMatcher;
  readonly #checker: TraceChecker;

  /** Throws `bad-request` if a pattern of the query is wrong. */
  constructor({ traces }: Query, node: RaftNode, means: SearchMeans, services: Services) {
    this.#node = node;
    this.#means = means;
    this.#services = services;
    this.#matcher = compileSpanCondition(isOnlyAboutSpans(traces) ? countedSpans(traces) : everySpan);
    this.#checker = new TraceChecker(ranked(traces), allTime);
  }

  /** What came after a place. Rejects as a search does, and with `NotInLogError` if it has expired. */
  async next(after: LogIndex): Promise<TailPage> {
    const { parts } = this.#node;
    const { clock } = parts.platform;
    const group = this.#node.requireGroup();
    const untilMs = clock.monotonicMs() + limits.readDeadlineMs;
    const inTurn = this.#means.reads.until(untilMs);
    const leave = await this.#means.turns.enter(untilMs);
    // In mode ap, blocks that only this node has are news once they are in the log that all nodes share.
    const fresh = { group, consistency: 'linearizable', applied: group.index.applied, untilMs } as const;
    let release = (): void => undefined;
    try {
      const readable = readableLogs(parts, fresh, inTurn);
      ({ release } = readable);
      const [log] = readable.logs as readonly [SearchedLog];
      const workUntilMs = clock.monotonicMs() + limits.tailWorkMs;
      const ids = new Set<string>();
      let place = after;
      while (place < log.upTo && clock.monotonicMs() < workUntilMs) {
        const first = asIndex(place + 1);
        const entries = await inTurn(() => parts.shown.readRange(first, log.upTo, limits.appendBytesMax, untilMs));
        for (const { kind, payload, index } of entries) {
          if (kind === 'block')
            await this.#means.pace.run(this.#finding(new BlockReader(payload, parts.platform.codec), ids));
          place = index;
          if (clock.monotonicMs() >= workUntilMs) break;
        }
      }
      const chosen = spread([...ids], limits.tailTracesMax);
      const traces = await this.#check(chosen, log);
      const others = ids.size - chosen.length;
      return {
        traces,
        skipped: Math.round(others * (traces.length / Math.max(1, chosen.length))),
        isCut: place < log.upTo,
        upTo: log.upTo,
      };
    } finally {
      release();
      leave();
    }
  }

  /** Adds the traces of which the block has a span that the query is about. */
  #finding(block: BlockReader, ids: Set<string>): Generator<void, void, void> {
    const matchers = new Map<Scope, ScopeMatcher>();
    return walkingSpans(block, this.#services, ({ bytes, fields, scope }) => {
      const matcher = matchers.get(scope) ?? this.#matcher.forScope(scope);
      matchers.set(scope, matcher);
      if (!matcher.matches(bytes, fields)) return;
      const { traceIdAt: at } = fields;
      ids.add(Buffer.from(bytes.buffer, bytes.byteOffset + at, traceIdBytes).toString('latin1'));
    });
  }

  async #check(ids: readonly string[], log: SearchedLog): Promise<TraceSummary[]> {
    const blocks = new OpenBlocks(this.#node.parts.platform.codec);
    const traces: TraceSummary[] = [];
    for (const id of ids) {
      const traceId = Buffer.from(id, 'latin1');
      const indices = (await log.lookup(fingerprintOf(traceId))).filter(
        (index) => index > log.above && index <= log.upTo,
      );
      const opened = await Promise.all(indices.slice(-blocksOfTraceMax).map((index) => blocks.open(log, index)));
      const found = opened.filter((block) => block !== null);
      const summary = await this.#means.pace.run(this.#checking(traceId, found));
      if (summary !== null) traces.push(summary);
    }
    return traces;
  }

  *#checking(traceId: Buffer, blocks: Parameters<typeof spansOfTrace>[0]): Generator<void, TraceSummary | null, void> {
    const checker = this.#checker;
    const spans = yield* spansOfTrace(blocks, traceId, this.#services);
    yield* checker.check(spans);
    return checker.rank === null ? null : checker.summary(traceId.toString('hex'));
  }
}

/** At most `count` of them, evenly spread. */
function spread<Item>(items: readonly Item[], count: number): Item[] {
  if (items.length <= count) return [...items];
  return Array.from({ length: count }, (_, at) => items[Math.floor((at * items.length) / count)] as Item);
}
