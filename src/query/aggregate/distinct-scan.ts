/** Passes the spans that a scan finds to an aggregator, each once even if it was resent. */
import { limits } from '../../common/limits.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { CandidateBlock } from '../scan/candidate-blocks.ts';
import type { BatchVisitor } from '../scan/pack-scan.ts';
import type { SpanScan } from '../scan/span-scan.ts';
import { copySpan, type SpanSlice, type SpanVisitor } from '../scan/span-slice.ts';
import { SpanDeduplicator } from './span-deduplicator.ts';

interface SpanSink {
  readonly addSpan?: SpanVisitor;
  readonly batchVisitor?: BatchVisitor | null;
}

export class DistinctScan {
  readonly #scan: SpanScan;
  readonly #aggregator: SpanSink;
  readonly #deduplicator = new SpanDeduplicator(limits.deduplicatedSpansMax);

  constructor(scan: SpanScan, aggregator: SpanSink) {
    this.#scan = scan;
    this.#aggregator = aggregator;
  }

  /** Whether the deduplicator has reached its capacity, so that the aggregator may have received duplicates. */
  get isFull(): boolean {
    return this.#deduplicator.isFull;
  }

  /** Scans one of the groups that `groupBlocks` returns. */
  async visit(blocks: readonly CandidateBlock[]): Promise<void> {
    const deduplicator = this.#deduplicator;
    const addIfNew: SpanVisitor = (scope, bytes, fields) => {
      if (deduplicator.isNew(scope, bytes, fields)) this.#aggregator.addSpan?.(scope, bytes, fields);
    };
    /**
     * Spans that were aggregated in a batch are known only by key. A later span with the same key waits here, under the
     * earlier span's block, until that block is read again and their contents can be compared.
     */
    const deferredSpans = new Map<CandidateBlock, SpanSlice[]>();
    const visitSpan: SpanVisitor = (scope, bytes, fields) => {
      const unreadBlock = deduplicator.findUnreadBlock(bytes, fields);
      if (unreadBlock === null) addIfNew(scope, bytes, fields);
      else if (deferredSpans.has(unreadBlock)) deferredSpans.get(unreadBlock)?.push(copySpan(scope, bytes, fields));
      else deferredSpans.set(unreadBlock, [copySpan(scope, bytes, fields)]);
    };
    const { batchVisitor = null } = this.#aggregator;
    await this.#scan.visit(blocks, visitSpan, { batchVisitor, spanKeys: deduplicator });
    const fields = new SpanFields();
    for (const [block, spans] of deferredSpans) {
      await this.#scan.visit([block], (...span) => deduplicator.addContent(block, ...span));
      for (const { scope, bytes, start, end } of spans) {
        fields.read(bytes, start, end);
        addIfNew(scope, bytes, fields);
      }
    }
  }
}
