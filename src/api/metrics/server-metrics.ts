/** The metrics registry of a server, with the request metrics that HTTP and gRPC share. */
import { Gauge, type OpenMetricsContentType, Registry } from '@prometheus-io/client';
import type { ErrorCode, QuorateError } from '../../common/errors.ts';
import type { OtlpEncoding } from '../../otlp/responses.ts';
import { spanRejectionReasons, type SpanRejectionReason } from '../../otlp/span-limits.ts';
import type { LatencyHistogram } from '../../platform/latency-histogram.ts';
import { LabeledHistogram, registerHistogram, registerMetric } from './histogram.ts';
import { LabeledCounter } from './labeled-counter.ts';
import type { SpanIds } from '../self-traces/request-span.ts';
import type { RecordRejectionReason } from '../../otlp/logs/translate-logs.ts';

export type Protocol = 'http' | 'grpc';
/** The protocols over which exports arrive. */
export type ExportProtocol = Protocol | 'nats';

const servedMethods: ReadonlySet<string> = new Set(['GET', 'HEAD', 'POST', 'DELETE', 'OPTIONS']);

interface HttpRequest {
  readonly method: string;
  /** The route pattern, or an empty string if no route matched. */
  readonly route: string;
  readonly status: number;
}

interface RequestExemplar {
  readonly durationMs: number;
  /** Unix time in milliseconds. */
  readonly endMs: number;
  readonly ids: SpanIds;
}

const httpDurationMetric = 'http_server_request_duration_seconds';

/** Other methods become `_OTHER`, as in OpenTelemetry, so that clients cannot create arbitrary series. */
const toLabelValues = ({ method, route, status }: HttpRequest): [string, string, string] => [
  servedMethods.has(method) ? method : '_OTHER',
  route,
  String(status),
];

/** Returns the current values by label value. A null value omits the series. */
type ReadLabeledValues = () => Readonly<Record<string, number | null>>;

const toSamples = (values: ReturnType<ReadLabeledValues>, label: string): { labels: object; value: number }[] =>
  Object.entries(values).flatMap(([labelValue, value]) =>
    value === null ? [] : [{ labels: { [label]: labelValue }, value }],
  );

export class ServerMetrics {
  readonly registry = new Registry();
  readonly #exportRequests = this.#createCounter(
    ['protocol', 'encoding', 'code'],
    'quorate_otlp_requests_total',
    'Export requests, by protocol, encoding and result: ok, partial (some spans rejected), or an error code.',
  );
  readonly #receivedBytes = this.#createCounter(
    ['protocol'],
    'quorate_otlp_received_bytes_total',
    'Bytes of export requests as received, before decompression.',
  );
  readonly #inflatedBytes = this.#createCounter(
    ['protocol'],
    'quorate_otlp_inflated_bytes_total',
    'Bytes of export requests after decompression.',
  );
  readonly #spansAccepted = this.#createCounter(
    [],
    'quorate_otlp_spans_accepted_total',
    'Spans stored and acknowledged to the client.',
  );
  readonly #spansRejected = this.#createCounter(
    ['reason'],
    'quorate_otlp_spans_rejected_total',
    'Spans rejected and not stored, by reason. Reported to the client in partial_success.',
  );
  readonly #logRecordsAccepted = this.#createCounter(
    [],
    'quorate_otlp_log_records_accepted_total',
    'Log records stored and acknowledged to the client.',
  );
  readonly #logRecordsRejected = this.#createCounter(
    ['reason'],
    'quorate_otlp_log_records_rejected_total',
    'Log records rejected and not stored, by reason; not-selected means that --logs does not cover them. Reported to the client in partial_success.',
  );
  readonly #emptyExports = this.#createCounter(
    ['protocol'],
    'quorate_otlp_exports_without_spans_total',
    'Export requests that contained data but no spans. The log identifies the client and the likely cause.',
  );
  readonly #limitHits = this.#createCounter(
    ['limit'],
    'quorate_limits_met_total',
    'Requests and connections rejected for exceeding a limit, by limit. See docs/limits.md.',
  );
  readonly #connections = new Gauge({
    name: 'quorate_connections',
    help: 'Open client connections.',
    labelNames: ['protocol'],
    registers: [this.registry],
  });
  // These histograms follow the OpenTelemetry semantic conventions.
  readonly #httpDurations = new LabeledHistogram(['http_request_method', 'http_route', 'http_response_status_code']);
  /** Exposes the HTTP histogram a second time, because only the OpenMetrics format supports exemplars. */
  readonly #exemplarRegistry = new Registry<OpenMetricsContentType>();
  readonly #grpcDurations = new LabeledHistogram(['rpc_method', 'rpc_response_status_code']);

  constructor() {
    this.#exemplarRegistry.setContentType(Registry.OPENMETRICS_CONTENT_TYPE);
    for (const reason of spanRejectionReasons) this.#spansRejected.add(0, reason);
    this.#logRecordsRejected.add(0, 'not-selected');
    for (const protocol of ['http', 'grpc'] as const) this.#emptyExports.add(0, protocol);
    for (const registry of [this.registry, this.#exemplarRegistry])
      registerHistogram(registry, {
        name: httpDurationMetric,
        help: 'Duration of HTTP requests in seconds, from the request headers to the end of the response, by method, route and status.',
        labelNames: this.#httpDurations.labelNames,
        read: () => this.#httpDurations.series,
      });
    registerHistogram(this.registry, {
      name: 'rpc_server_call_duration_seconds',
      help: 'Duration of gRPC exports in seconds, by method and status.',
      labelNames: this.#grpcDurations.labelNames,
      read: () => this.#grpcDurations.series,
    });
  }

  #createCounter(labelNames: readonly string[], name: string, help: string): LabeledCounter {
    return new LabeledCounter(this.registry, labelNames, name, help);
  }

  /** Registers a gauge whose value is read at each scrape. */
  registerGauge(name: string, help: string, read: () => number): void {
    registerMetric(this.registry, { name, help, type: 'gauge' }, () => [{ value: read() }]);
  }

  /** Registers a counter whose value is read at each scrape. */
  registerCounter(name: string, help: string, read: () => number): void {
    registerMetric(this.registry, { name, help, type: 'counter' }, () => [{ value: read() }]);
  }

  /** Registers a gauge with one label, whose values are read at each scrape. */
  registerLabeledGauge(label: string, name: string, help: string, read: ReadLabeledValues): void {
    registerMetric(this.registry, { name, help, type: 'gauge', labelNames: [label] }, () => toSamples(read(), label));
  }

  /** Registers a counter with one label, whose values are read at each scrape. */
  registerLabeledCounter(label: string, name: string, help: string, read: ReadLabeledValues): void {
    registerMetric(this.registry, { name, help, type: 'counter', labelNames: [label] }, () => toSamples(read(), label));
  }

  /** Registers several metrics. Names that end in `_total` become counters, and all others gauges. */
  registerAll(metrics: Readonly<Record<string, readonly [help: string, read: () => number]>>): void {
    for (const [name, [help, read]] of Object.entries(metrics))
      if (name.endsWith('_total')) this.registerCounter(name, help, read);
      else this.registerGauge(name, help, read);
  }

  /** Registers a histogram of durations that are recorded elsewhere. `read` returns null until there is one. */
  registerHistogram(name: string, help: string, read: () => LatencyHistogram | null): void {
    registerHistogram(this.registry, {
      name,
      help,
      read: () => {
        const durations = read();
        return durations === null ? [] : [{ labels: {}, durations, exemplars: new Map() }];
      },
    });
  }

  recordHttpRequest(durationMs: number, request: HttpRequest): void {
    this.#httpDurations.add(durationMs, ...toLabelValues(request));
  }

  /** Attaches a trace to a request that is also recorded with `recordHttpRequest`. */
  recordExemplar(request: HttpRequest, { durationMs, endMs, ids }: RequestExemplar): void {
    const labelSet = { trace_id: ids.traceId, span_id: ids.spanId };
    this.#httpDurations.setExemplar(
      { labelSet, value: durationMs / 1_000, timestamp: endMs / 1_000 },
      ...toLabelValues(request),
    );
  }

  /**
   * Returns all metrics in the OpenMetrics format, with exemplars. The main registry could produce this format itself,
   * but doing so would permanently rename its counters.
   */
  async formatOpenMetrics(): Promise<string> {
    const families = (await this.registry.metrics()).trimEnd().split('\n\n');
    const otherFamilies = families
      .filter((family) => !family.startsWith(`# HELP ${httpDurationMetric} `))
      .map((family) =>
        /^# TYPE \S+ counter$/m.test(family) ? family.replaceAll(/^(# \S+ \S+)_total /gm, '$1 ') : family,
      );
    return `${otherFamilies.join('\n')}\n${await this.#exemplarRegistry.metrics()}`;
  }

  recordGrpcCall(durationMs: number, method: string, status: string): void {
    this.#grpcDurations.add(durationMs, method, status);
  }

  countReceivedBytes(protocol: ExportProtocol, bytes: { readonly received: number; readonly inflated: number }): void {
    this.#receivedBytes.add(bytes.received, protocol);
    this.#inflatedBytes.add(bytes.inflated, protocol);
  }

  countSpans(acceptedCount: number, rejectedCounts: ReadonlyMap<SpanRejectionReason, number>): void {
    this.#spansAccepted.add(acceptedCount);
    for (const [reason, count] of rejectedCounts) this.#spansRejected.add(count, reason);
  }

  countLogRecords(acceptedCount: number, rejectedCounts: ReadonlyMap<RecordRejectionReason, number>): void {
    this.#logRecordsAccepted.add(acceptedCount);
    for (const [reason, count] of rejectedCounts) this.#logRecordsRejected.add(count, reason);
  }

  countEmptyExport(protocol: ExportProtocol): void {
    this.#emptyExports.add(1, protocol);
  }

  countExport(
    protocol: Protocol,
    encoding: OtlpEncoding | 'unknown',
    code: 'ok' | 'partial' | 'deadline-exceeded' | ErrorCode,
  ): void {
    this.#exportRequests.add(1, protocol, encoding, code);
  }

  /** Counts the limit that caused a rejection, if any. */
  countRejection({ limit }: Pick<QuorateError, 'limit'>): void {
    if (limit !== null) this.#limitHits.add(1, limit);
  }

  trackConnections(protocol: Protocol, delta: 1 | -1): void {
    this.#connections.inc({ protocol }, delta);
  }
}
