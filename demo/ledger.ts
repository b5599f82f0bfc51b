/**
 * Records which spans were sent and acknowledged, and verifies that a node returns each acknowledged span exactly once.
 */
import type { ReadConsistency } from '../test/support/history.ts';
import type { QuorateClient } from '../test/support/quorate-client.ts';
import type { Ack } from './failover-exporter.ts';
import type { Order } from './shop.ts';

const lookupConcurrency = 8;

/** The result of looking up all acknowledged traces on one node. */
export interface Verification {
  /** Number of traces that were looked up. */
  readonly traces: number;
  /** Number of acknowledged spans that the node returned. */
  readonly found: number;
  readonly missing: readonly string[];
  /** IDs of spans that were returned more than once, and of spans that were returned but never sent. */
  readonly duplicates: readonly string[];
  readonly unexpected: readonly string[];
}

interface SentTrace {
  readonly order: Order;
  readonly acked: Set<string>;
  lastAckMs: number;
}

export class Ledger {
  readonly #traces = new Map<string, SentTrace>();

  recordSent(order: Order): void {
    this.#traces.set(order.traceId, { order, acked: new Set(), lastAckMs: 0 });
  }

  recordAck({ spans, ackedMs }: Ack): void {
    for (const span of spans) {
      const { traceId, spanId } = span.spanContext();
      const trace = this.#traces.get(traceId);
      if (trace === undefined) throw new Error(`a span of trace ${traceId} was acknowledged but never sent`);
      trace.acked.add(spanId);
      trace.lastAckMs = ackedMs;
    }
  }

  get spansSent(): number {
    return this.#sum((trace) => trace.order.spanIds.length);
  }

  get spansAcked(): number {
    return this.#sum((trace) => trace.acked.size);
  }

  /** Number of traces whose spans are all acknowledged. */
  get tracesAcked(): number {
    return this.#sum((trace) => (isFullyAcked(trace) ? 1 : 0));
  }

  /** Returns the first successful, fully acknowledged order whose last ack arrived after `afterMs`. */
  findFirstAckedAfter(afterMs: number): Order | undefined {
    return this.#traces
      .values()
      .find((trace) => isFullyAcked(trace) && !trace.order.failed && trace.lastAckMs > afterMs)?.order;
  }

  /** Looks up, on one node, every trace that has an acknowledged span. */
  async verify(client: QuorateClient, consistency: ReadConsistency = 'linearizable'): Promise<Verification> {
    const missing: string[] = [];
    const duplicates: string[] = [];
    const unexpected: string[] = [];
    let foundSpanCount = 0;
    const remaining = [...this.#traces.values()].filter((trace) => trace.acked.size > 0);
    const traceCount = remaining.length;
    const lookUp = async (): Promise<void> => {
      for (let trace = remaining.pop(); trace !== undefined; trace = remaining.pop()) {
        const returnedIds = await client.fetchSpanIds(trace.order.traceId, consistency);
        const distinctIds = new Set(returnedIds);
        const sentIds = new Set(trace.order.spanIds);
        missing.push(...trace.acked.difference(distinctIds));
        unexpected.push(...distinctIds.difference(sentIds));
        duplicates.push(...returnedIds.filter((id, index) => returnedIds.indexOf(id) !== index));
        foundSpanCount += trace.acked.intersection(distinctIds).size;
      }
    };
    await Promise.all(Array.from({ length: lookupConcurrency }, lookUp));
    return { traces: traceCount, found: foundSpanCount, missing, duplicates, unexpected };
  }

  #sum(select: (trace: SentTrace) => number): number {
    return this.#traces.values().reduce((sum, trace) => sum + select(trace), 0);
  }
}

function isFullyAcked({ order, acked }: SentTrace): boolean {
  return acked.size === order.spanIds.length;
}
