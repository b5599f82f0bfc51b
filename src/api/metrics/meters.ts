/** Counts requests and answers in one place, so that HTTP and gRPC count alike. */
import { Counter, Gauge, type OpenMetricsContentType, Registry } from 'prom-client';
import type { ErrorCode, QuorateError } from '../../common/errors.ts';
import type { OtlpEncoding } from '../../otlp/responses.ts';
import { spanRejectionReasons, type SpanRejectionReason } from '../../otlp/span-limits.ts';
import type { LatencyHistogram } from '../../platform/latency-histogram.ts';
import { DurationsByLabels, registerHistogram, registerMetric } from './histogram.ts';
import type { SpanIds } from '../self-traces/request-span.ts';

export type Protocol = 'http' | 'grpc';
/** How exports come in. */
export type ExportProtocol = Protocol | 'nats';

const servedMethods: ReadonlySet<string> = new Set(['GET', 'HEAD', 'POST', 'DELETE', 'OPTIONS']);

interface HttpRequest {
  readonly method: string;
  /** The path with the names of its parameters; empty if no route matches. */
  readonly route: string;
  readonly status: number;
}

interface ExemplarOf {
  readonly tookMs: number;
  /** Unix time. */
  readonly endMs: number;
  readonly ids: SpanIds;
}

const httpRequestSeconds = 'http_server_request_duration_seconds';

/** Anybody can send the rare methods, and each would be a series. OpenTelemetry has this name for them. */
const valuesOf = ({ method, route, status }: HttpRequest): [string, string, string] => [
  servedMethods.has(method) ? method : '_OTHER',
  route,
  String(status),
];

/** By the value of the label; null: there is no value now. */
type ReadAll = () => Readonly<Record<string, number | null>>;

const samplesIn = (values: ReturnType<ReadAll>, label: string): { labels: object; value: number }[] =>
  Object.entries(values).flatMap(([one, value]) => (value === null ? [] : [{ labels: { [label]: one }, value }]));

export class Meters {
  readonly registry = new Registry();
  readonly #requests = this.#counter(
    ['protocol', 'encoding', 'code'],
    'quorate_otlp_requests_total',
    'Export requests, by protocol, encoding and result: ok, partial (some spans rejected), or an error code.',
  );
  readonly #receivedBytes = this.#counter(
    ['protocol'],
    'quorate_otlp_received_bytes_total',
    'Bytes of export requests as received, before decompression.',
  );
  readonly #inflatedBytes = this.#counter(
    ['protocol'],
    'quorate_otlp_inflated_bytes_total',
    'Bytes of export requests after decompression.',
  );
  readonly #spansAccepted = this.#counter(
    [],
    'quorate_otlp_spans_accepted_total',
    'Spans stored and acknowledged to the client.',
  );
  readonly #spansRejected = this.#counter(
    ['reason'],
    'quorate_otlp_spans_rejected_total',
    'Spans rejected and not stored, by reason. The client was told in partial_success.',
  );
  readonly #withoutSpans = this.#counter(
    ['protocol'],
    'quorate_otlp_exports_without_spans_total',
    'Export requests that held data but no spans. The log of the node names the client and the likely mistake.',
  );
  readonly #limitsMet = this.#counter(
    ['limit'],
    'quorate_limits_met_total',
    'Requests and connections refused because of a limit, by limit. docs/limits.md explains each limit.',
  );
  readonly #connections = new Gauge({
    name: 'quorate_connections',
    help: 'Open client connections.',
    labelNames: ['protocol'],
    registers: [this.registry],
  });
  // These have the names and labels of OpenTelemetry.
  readonly #httpRequests = new DurationsByLabels(['http_request_method', 'http_route', 'http_response_status_code']);
  /** The same requests once more: only OpenMetrics has exemplars. */
  readonly #withExemplars = new Registry<OpenMetricsContentType>();
  readonly #grpcCalls = new DurationsByLabels(['rpc_method', 'rpc_response_status_code']);

  constructor() {
    this.#withExemplars.setContentType(Registry.OPENMETRICS_CONTENT_TYPE);
    for (const reason of spanRejectionReasons) this.#spansRejected.inc({ reason }, 0);
    for (const protocol of ['http', 'grpc'] as const) this.#withoutSpans.inc({ protocol }, 0);
    for (const registry of [this.registry, this.#withExemplars])
      registerHistogram(registry, {
        name: httpRequestSeconds,
        help: 'Seconds from the headers of a request over HTTP to the end of its answer, by method, route and status.',
        read: () => this.#httpRequests.all,
      });
    registerHistogram(this.registry, {
      name: 'rpc_server_call_duration_seconds',
      help: 'Seconds from the start of an export over gRPC to its answer, by method and status.',
      read: () => this.#grpcCalls.all,
    });
  }

  #counter<Label extends string>(labelNames: Label[], name: string, help: string): Counter<Label> {
    return new Counter({ name, help, labelNames, registers: [this.registry] });
  }

  /** Registers a gauge whose value is read at each scrape. */
  gauge(name: string, help: string, read: () => number): void {
    registerMetric(this.registry, { name, help, type: 'gauge' }, () => [{ value: read() }]);
  }

  /** The same for a counter. */
  counter(name: string, help: string, read: () => number): void {
    registerMetric(this.registry, { name, help, type: 'counter' }, () => [{ value: read() }]);
  }

  /** Registers gauges that differ in `label`, whose values are read at each scrape. */
  gauges(label: string, name: string, help: string, read: ReadAll): void {
    registerMetric(this.registry, { name, help, type: 'gauge', labelNames: [label] }, () => samplesIn(read(), label));
  }

  /** The same for counters. */
  counters(label: string, name: string, help: string, read: ReadAll): void {
    registerMetric(this.registry, { name, help, type: 'counter', labelNames: [label] }, () => samplesIn(read(), label));
  }

  /** Registers many gauges, and counters, whose names end in `_total`. */
  registerAll(metrics: Readonly<Record<string, readonly [help: string, read: () => number]>>): void {
    for (const [name, [help, read]] of Object.entries(metrics))
      if (name.endsWith('_total')) this.counter(name, help, read);
      else this.gauge(name, help, read);
  }

  /** Registers a histogram of durations that are counted elsewhere; null: none are yet. */
  histogram(name: string, help: string, read: () => LatencyHistogram | null): void {
    registerHistogram(this.registry, {
      name,
      help,
      read: () => {
        const durations = read();
        return durations === null ? [] : [{ labels: {}, durations, exemplars: new Map() }];
      },
    });
  }

  httpRequest(tookMs: number, request: HttpRequest): void {
    this.#httpRequests.add(tookMs, ...valuesOf(request));
  }

  /** Names the trace of a request that is counted, too. */
  exemplar(request: HttpRequest, { tookMs, endMs, ids }: ExemplarOf): void {
    const labelSet = { trace_id: ids.traceId, span_id: ids.spanId };
    this.#httpRequests.exemplify({ labelSet, value: tookMs / 1_000, timestamp: endMs / 1_000 }, ...valuesOf(request));
  }

  /**
   * All metrics in the format OpenMetrics, with exemplars. The registry could print this format itself, but it would rename its
   * counters for good.
   */
  async openMetrics(): Promise<string> {
    const families = (await this.registry.metrics()).trimEnd().split('\n\n');
    const others = families
      .filter((family) => !family.startsWith(`# HELP ${httpRequestSeconds} `))
      .map((family) =>
        /^# TYPE \S+ counter$/m.test(family) ? family.replaceAll(/^(# \S+ \S+)_total /gm, '$1 ') : family,
      );
    return `${others.join('\n')}\n${await this.#withExemplars.metrics()}`;
  }

  grpcCall(tookMs: number, method: string, status: string): void {
    this.#grpcCalls.add(tookMs, method, status);
  }

  received(protocol: ExportProtocol, bytes: { readonly received: number; readonly inflated: number }): void {
    this.#receivedBytes.inc({ protocol }, bytes.received);
    this.#inflatedBytes.inc({ protocol }, bytes.inflated);
  }

  spans(accepted: number, rejected: ReadonlyMap<SpanRejectionReason, number>): void {
    this.#spansAccepted.inc(accepted);
    for (const [reason, count] of rejected) this.#spansRejected.inc({ reason }, count);
  }

  withoutSpans(protocol: ExportProtocol): void {
    this.#withoutSpans.inc({ protocol });
  }

  answered(
    protocol: Protocol,
    encoding: OtlpEncoding | 'unknown',
    code: 'ok' | 'partial' | 'deadline-exceeded' | ErrorCode,
  ): void {
    this.#requests.inc({ protocol, encoding, code });
  }

  /** Counts the limit that caused a refusal, if there is one. */
  refused({ limit }: Pick<QuorateError, 'limit'>): void {
    if (limit !== null) this.#limitsMet.inc({ limit });
  }

  connections(protocol: Protocol, change: 1 | -1): void {
    this.#connections.inc({ protocol }, change);
  }
}
