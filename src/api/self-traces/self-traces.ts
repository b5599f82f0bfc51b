/**
 * Self-tracing (`--self-traces`): records the node's own lookups, searches, cluster changes and slow exports as spans
 * of the service `quorate`. These spans cannot cause further spans: they either go directly to the store, bypassing the
 * API, or to another receiver as unsampled requests (span-sender.ts). At most `selfSpansPerSecondMax` spans are
 * recorded per second, regardless of load.
 */
import { randomBytes } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { spanKind, statusCode } from '../../otlp/constants.ts';
import { limits } from '../../common/limits.ts';
import { decodeJsonExport } from '../../otlp/json/json-decode.ts';
import type { Clock } from '../../platform/clock.ts';
import type { NodeId } from '../../raft/types.ts';
import { version } from '../../common/version.ts';
import type { ServerMetrics } from '../metrics/server-metrics.ts';
import type { SpanIds } from './request-span.ts';

interface FinishedSpan {
  /** For a request, the method and route. It must not contain client-specific values. */
  readonly name: string;
  readonly durationMs: number;
  readonly attributes: Readonly<Record<string, string | number>>;
  readonly failed?: boolean;
  /** Wall-clock end time. Defaults to now. */
  readonly endMs?: number;
}

interface Options {
  readonly clock: Clock;
  readonly metrics: Pick<ServerMetrics, 'recordExemplar'>;
  readonly id: NodeId;
  /** Receives the spans as an OTLP protobuf export. */
  readonly write: (request: Uint8Array) => Promise<unknown>;
  /**
   * Whether a span may join the trace in `traceparent`. The default is true. The node stores its own spans in the
   * default tenant, so joining would reveal the trace IDs of other tenants there, and let those tenants add spans to
   * the default tenant's traces.
   */
  readonly canJoinTraces?: () => boolean;
}

const flushIntervalMs = 1_000;

export class SelfTracer {
  readonly #options: Options;
  #bufferedSpans: object[] = [];
  #cancelFlush = (): void => undefined;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Records a span for the request when its response closes. */
  traceRequest(request: FastifyRequest, { raw }: FastifyReply): void {
    const { clock, metrics } = this.#options;
    const ids = this.#createSpanIds(request.headers);
    if (ids === null) return;
    request.span = ids;
    const startMs = clock.monotonicMs();
    raw.once('close', () => {
      const { method, routeOptions } = request;
      const { statusCode: status } = raw;
      const route = routeOptions.url ?? '';
      const attributes = { 'http.request.method': method, 'http.route': route, 'http.response.status_code': status };
      const durationMs = clock.monotonicMs() - startMs;
      if (this.#bufferSpan({ name: `${method} ${route}`, durationMs, attributes, failed: status >= 500 }, ids))
        metrics.recordExemplar({ method, route, status }, { durationMs, endMs: clock.nowMs(), ids });
    });
  }

  /** Records a span for an export that has just finished, if it was slow. */
  traceExport(headers: IncomingHttpHeaders, span: FinishedSpan): void {
    if (span.durationMs < limits.slowExportMs) return;
    const ids = this.#createSpanIds(headers);
    if (ids !== null) this.#bufferSpan(span, ids);
  }

  close(): void {
    this.#cancelFlush();
  }

  /** Records an internal span in a new trace. */
  recordSpan(span: FinishedSpan): void {
    this.#bufferSpan(span, createRootIds(), spanKind.internal);
  }

  #createSpanIds(headers: IncomingHttpHeaders): SpanIds | null {
    const ids = createSpanIds(headers);
    return ids !== null && this.#options.canJoinTraces?.() === false ? createRootIds() : ids;
  }

  /** Returns false if the span was dropped because of the rate limit. */
  #bufferSpan(
    { name, durationMs, attributes, failed = false, endMs: explicitEndMs }: FinishedSpan,
    ids: SpanIds,
    kind: number = spanKind.server,
  ): boolean {
    if (this.#bufferedSpans.length === limits.selfSpansPerSecondMax) return false;
    const { clock } = this.#options;
    if (this.#bufferedSpans.length === 0) this.#cancelFlush = clock.after(flushIntervalMs, () => this.#flush());
    const endMs = explicitEndMs ?? clock.nowMs();
    this.#bufferedSpans.push({
      ...ids,
      name,
      kind,
      startTimeUnixNano: formatUnixNanos(endMs - durationMs),
      endTimeUnixNano: formatUnixNanos(endMs),
      attributes: toOtlpAttributes(attributes),
      status: failed ? { code: statusCode.error } : {},
    });
    return true;
  }

  #flush(): void {
    const { id, write } = this.#options;
    const resource = { 'service.name': 'quorate', 'service.version': version, 'service.instance.id': id };
    const scopeSpans = [{ spans: this.#bufferedSpans }];
    this.#bufferedSpans = [];
    const json = JSON.stringify({
      resourceSpans: [{ resource: { attributes: toOtlpAttributes(resource) }, scopeSpans }],
    });
    // If the write fails, drop the spans. They are not worth a retry.
    write(decodeJsonExport(Buffer.from(json)).request).catch(() => undefined);
  }
}

const formatUnixNanos = (ms: number): string => String(BigInt(Math.round(1_000 * ms)) * 1_000n);

function toOtlpAttributes(values: Readonly<Record<string, string | number>>): object[] {
  return Object.entries(values).map(([key, value]) => ({
    key,
    value: typeof value === 'number' ? { intValue: value } : { stringValue: value },
  }));
}

const createRootIds = (): SpanIds => ({
  traceId: randomBytes(16).toString('hex'),
  spanId: randomBytes(8).toString('hex'),
  parentSpanId: '',
});

/** Continues the trace in `traceparent`, or starts a new one. Returns null if the caller's trace is not sampled. */
function createSpanIds({ traceparent }: IncomingHttpHeaders): SpanIds | null {
  const [, traceId, parentSpanId, flags] =
    /^[\da-f]{2}-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})/.exec(String(traceparent)) ?? [];
  if (traceId === undefined || parentSpanId === undefined) return createRootIds();
  const isSampled = Number.parseInt(flags ?? '', 16) % 2 === 1;
  return isSampled ? { ...createRootIds(), traceId, parentSpanId } : null;
}
