/**
 * An application that uses an official OpenTelemetry exporter. It creates traces with the SDK and exports one batch at
 * a time, like the SDK's batch processor. It relies only on the result that the exporter reports.
 */
import { type Attributes, ROOT_CONTEXT, trace } from '@opentelemetry/api';
import { OTLPTraceExporter as GrpcExporter } from '@opentelemetry/exporter-trace-otlp-grpc';
import { OTLPTraceExporter as JsonExporter } from '@opentelemetry/exporter-trace-otlp-http';
import { OTLPTraceExporter as ProtobufExporter } from '@opentelemetry/exporter-trace-otlp-proto';
import { resourceFromAttributes } from '@opentelemetry/resources';
import { TracerProvider, type ReadableSpan, type SpanExporter } from '@opentelemetry/sdk-trace';

export const senderKinds = ['http/json', 'http/protobuf', 'grpc'] as const;
export type SenderKind = (typeof senderKinds)[number];

/** The value of `ExportResultCode.SUCCESS`. It is not imported, because its package is only a transitive dependency. */
const successCode = 0;
/** Long enough for the exporter's retries to outlast a loss of quorum. */
const timeoutMillis = 40_000;
const spansPerBatch = 10;

export interface SenderOptions {
  readonly kind: SenderKind;
  /** The base URL of the node's HTTP API. */
  readonly http: string;
  /** The node's gRPC address, as `HOST:PORT`. */
  readonly grpc: string;
}

export class SdkSender {
  readonly kind: SenderKind;
  /** Span IDs by trace ID, for every batch that the exporter reported as successful. */
  readonly ackedSpanIds = new Map<string, Set<string>>();
  /** The number of batches that the exporter gave up on. */
  failedBatchCount = 0;
  batchCount = 0;
  readonly #exporter: SpanExporter;
  readonly #endedSpans: ReadableSpan[] = [];
  readonly #provider: TracerProvider;
  #exportLoop: Promise<void> | null = null;
  #isStopped = false;

  constructor({ kind, http, grpc }: SenderOptions) {
    this.kind = kind;
    const url = `${http}/v1/traces`;
    this.#exporter =
      kind === 'grpc'
        ? new GrpcExporter({ url: `${new URL(http).protocol}//${grpc}`, timeoutMillis })
        : kind === 'http/json'
          ? new JsonExporter({ url, timeoutMillis })
          : new ProtobufExporter({ url, timeoutMillis });
    this.#provider = new TracerProvider({
      resource: resourceFromAttributes({ 'service.name': `sender ${kind}` }),
      spanProcessors: [
        {
          onStart: () => undefined,
          onEnd: (span) => void this.#endedSpans.push(span),
          forceFlush: async () => undefined,
          shutdown: async () => undefined,
        },
      ],
    });
  }

  /** Exports batches until `stop` is called. */
  start(): void {
    this.#exportLoop = this.#run();
  }

  /** Resolves when the batch in flight has finished. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#exportLoop;
    await this.#exporter.shutdown();
  }

  async #run(): Promise<void> {
    while (!this.#isStopped) await this.exportBatch();
  }

  /** Creates and exports one trace, and returns the exporter's result. */
  async exportBatch(extraAttributes: Attributes = {}): Promise<'success' | 'failure'> {
    const tracer = this.#provider.getTracer('test', '1.0');
    let context = ROOT_CONTEXT;
    for (let n = 0; n < spansPerBatch; n += 1) {
      const attributes = { step: n, share: n / 7, big: 2 ** 53 - 1, tags: ['a', 'b'], ...extraAttributes };
      const span = tracer.startSpan(`step ${n}`, { attributes }, context);
      context = trace.setSpan(context, span);
      span.addEvent('begun', { n });
      span.end();
    }
    const spans = this.#endedSpans.splice(0);
    const { code } = await new Promise<{ readonly code: number }>((resolve) => this.#exporter.export(spans, resolve));
    this.batchCount += 1;
    if (code !== successCode) {
      this.failedBatchCount += 1;
      return 'failure';
    }
    for (const span of spans) {
      const { traceId, spanId } = span.spanContext();
      this.ackedSpanIds.set(traceId, (this.ackedSpanIds.get(traceId) ?? new Set()).add(spanId));
    }
    return 'success';
  }
}
