/**
 * The queue of exports that wait for space in a block. Each tenant has a FIFO queue, and the tenants share the blocks
 * by bytes (surplus round robin). With a single tenant, it is a plain FIFO queue.
 */
import { limits } from '../common/limits.ts';
import { KiB } from '../common/units.ts';

export interface QueuedExport {
  readonly tenant: string;
  readonly enqueuedAtMs: number;
  readonly request: Uint8Array;
}

interface TenantQueue<Export> {
  /** Never empty. */
  readonly exports: Export[];
  /** The total size of `exports`. */
  bytes: number;
  /** The bytes that the tenant may still add in this round. Negative after a large export. */
  creditBytes: number;
}

/** The credit that a tenant earns per round. */
const quantumBytes = 256 * KiB;
/** Each export also costs CPU time, so tiny exports must not extend a tenant's turn indefinitely. */
const minChargeBytes = 16 * KiB;

export class ExportQueue<Export extends QueuedExport> {
  /** In the order of their turns. */
  readonly #queues = new Map<string, TenantQueue<Export>>();
  #length = 0;
  #bytes = 0;

  get length(): number {
    return this.#length;
  }

  push(item: Export): void {
    const queue = this.#queues.getOrInsertComputed(item.tenant, () => ({
      exports: [],
      bytes: 0,
      creditBytes: quantumBytes,
    }));
    queue.exports.push(item);
    queue.bytes += item.request.length;
    this.#bytes += item.request.length;
    this.#length += 1;
  }

  /**
   * Returns the next export without removing it. Tenants that have no credit left first earn a quantum and move to the
   * end of the round.
   */
  peek(): Export | undefined {
    // A tenant that moves to the end of the map is visited again by the same loop.
    for (const [tenant, queue] of this.#queues) {
      if (queue.creditBytes > 0) return queue.exports[0];
      queue.creditBytes += quantumBytes;
      this.#queues.delete(tenant);
      this.#queues.set(tenant, queue);
    }
    return undefined;
  }

  /** Charges a tenant for bytes that were added to a block. */
  charge(tenant: string, bytes: number): void {
    const queue = this.#queues.get(tenant);
    if (queue !== undefined) queue.creditBytes -= Math.max(bytes, minChargeBytes);
  }

  /** Does nothing if the export is not queued. */
  remove(item: Export): void {
    const queue = this.#queues.get(item.tenant);
    const index = queue?.exports.indexOf(item) ?? -1;
    if (queue === undefined || index < 0) return;
    queue.exports.splice(index, 1);
    queue.bytes -= item.request.length;
    this.#bytes -= item.request.length;
    this.#length -= 1;
    if (queue.exports.length === 0) this.#queues.delete(item.tenant);
  }

  /** Whether any export has waited for longer than `queueWaitMsMax`. */
  hasOverdueExport(nowMs: number): boolean {
    return this.#queues.values().some((queue) => isOverdue(queue, nowMs));
  }

  /**
   * Whether to reject the tenant's new exports: one of its exports is overdue, and it has at least an equal share of
   * the queued bytes. A tenant with a smaller share is being delayed by the others, so it is not shed.
   */
  shouldShed(tenant: string, nowMs: number): boolean {
    const queue = this.#queues.get(tenant);
    return queue !== undefined && isOverdue(queue, nowMs) && queue.bytes * this.#queues.size >= this.#bytes;
  }
}

const isOverdue = ({ exports: [oldest] }: TenantQueue<QueuedExport>, nowMs: number): boolean =>
  oldest !== undefined && nowMs - oldest.enqueuedAtMs > limits.queueWaitMsMax;
