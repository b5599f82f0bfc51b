/** Passes the spans that a scan finds to an aggregator, each once even if it was resent. */
import { limits } from '../../common/limits.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { CandidateBlock } from '../scan/candidate-blocks.ts';
import type { BatchVisitor } from '../scan/pack-scan.ts';
import type { SpanScan } from '../scan/span-scan.ts';
import { copySpan, type SpanSlice, type SpanVisitor } from '../scan/span-slice.ts';
import { SpanDeduplicator } from './span-deduplicator.ts';

export class DistinctScan {
  readonly #scan: SpanScan;
  readonly #addSpan: SpanVisitor;
  readonly #batchVisitor: BatchVisitor | null;
  readonly #deduplicator = new SpanDeduplicator(limits.countedSpansToldApart);

  constructor(scan: SpanScan, addSpan: SpanVisitor, batchVisitor: BatchVisitor | null) {
    this.#scan = scan;
    this.#addSpan = addSpan;
    this.#batchVisitor = batchVisitor;
  }

  /** Whether some duplicates may have been passed on. */
  get isFull(): boolean {
    return this.#deduplicator.isFull;
  }

  /** Scans one group of `groupBlocks`. */
  async visit(blocks: readonly CandidateBlock[]): Promise<void> {
    const deduplicator = this.#deduplicator;
    const addIfNew: SpanVisitor = (scope, bytes, fields) => {
      if (deduplicator.isNew(scope, bytes, fields)) this.#addSpan(scope, bytes, fields);
    };
    /** Possible duplicates of batched spans, keyed by the block that must be read to compare their content. */
    const deferredSpans = new Map<CandidateBlock, SpanSlice[]>();
    const visitSpan: SpanVisitor = (scope, bytes, fields) => {
      const unreadBlock = deduplicator.findUnreadBlock(bytes, fields);
      if (unreadBlock === null) addIfNew(scope, bytes, fields);
      else if (deferredSpans.has(unreadBlock)) deferredSpans.get(unreadBlock)?.push(copySpan(scope, bytes, fields));
      else deferredSpans.set(unreadBlock, [copySpan(scope, bytes, fields)]);
    };
    await this.#scan.visit(blocks, visitSpan, { batchVisitor: this.#batchVisitor, spanKeys: deduplicator });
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
