/**
 * A span exporter for applications that must not lose spans. It wraps the OpenTelemetry exporter, which retries a 503,
 * and fails over to the next node when those retries are exhausted. Resending is safe, because Quorate deduplicates
 * identical spans on read. A span counts as acknowledged only once a node has confirmed it.
 */
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-proto';
import type { ReadableSpan, SpanExporter } from '@opentelemetry/sdk-trace';

type ExportResult = Parameters<Parameters<SpanExporter['export']>[1]>[0];
/** `ExportResultCode.SUCCESS`, inlined because its package is not a direct dependency. */
const successCode = 0;

/** How long the SDK retries one node before this exporter tries the next. */
const exporterTimeoutMs = 2_500;
const maxAttempts = 20;

export interface Ack {
  readonly spans: readonly ReadableSpan[];
  /** Index of the node that acknowledged the spans. */
  readonly node: number;
  /** `performance.now()` when the spans were passed to that node's exporter, and when the ack arrived. */
  readonly sentMs: number;
  readonly ackedMs: number;
}

export class FailoverExporter implements SpanExporter {
  readonly #exporters: readonly OTLPTraceExporter[];
  readonly #onAck: (ack: Ack) => void;
  readonly #pending = new Set<Promise<void>>();
  #currentNodeIndex: number;
  #resendCount = 0;

  constructor({ urls, firstNode, onAck }: { urls: readonly string[]; firstNode: number; onAck: (ack: Ack) => void }) {
    this.#exporters = urls.map(
      (url) => new OTLPTraceExporter({ url: `${url}/v1/traces`, timeoutMillis: exporterTimeoutMs }),
    );
    this.#currentNodeIndex = firstNode % urls.length;
    this.#onAck = onAck;
  }

  /** Number of times that a failed export was resent to another node. */
  get resendCount(): number {
    return this.#resendCount;
  }

  export(spans: ReadableSpan[], resultCallback: (result: ExportResult) => void): void {
    const exporting: Promise<void> = this.#exportWithFailover(spans)
      .then(resultCallback)
      .finally(() => this.#pending.delete(exporting));
    this.#pending.add(exporting);
  }

  /** Resolves when no export is in progress. */
  async forceFlush(): Promise<void> {
    while (this.#pending.size > 0) await Promise.all(this.#pending);
  }

  async shutdown(): Promise<void> {
    await this.forceFlush();
    await Promise.all(this.#exporters.map(async (exporter) => exporter.shutdown()));
  }

  async #exportWithFailover(spans: ReadableSpan[]): Promise<ExportResult> {
    for (let attempt = 1; ; attempt += 1) {
      const nodeIndex = this.#currentNodeIndex;
      const exporter = this.#exporters[nodeIndex];
      if (exporter === undefined) throw new Error('no node is configured');
      const sentMs = performance.now();
      const result = await new Promise<ExportResult>((resolve) => exporter.export(spans, resolve));
      if (Object.is(result.code, successCode)) {
        this.#onAck({ spans, node: nodeIndex, sentMs, ackedMs: performance.now() });
        return result;
      }
      if (attempt === maxAttempts) return result;
      this.#resendCount += 1;
      if (this.#currentNodeIndex === nodeIndex) this.#currentNodeIndex = (nodeIndex + 1) % this.#exporters.length;
    }
  }
}
