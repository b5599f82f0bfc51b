/**
 * `--service-graph`: calls between services, and the error rate and latency of each operation, as Prometheus metrics
 * with the names and labels of Tempo's metrics generator. Grafana draws its service graph from them.
 *
 * Every node sees every committed block, but counts only the entries of terms in which it was the leader. Each term has
 * one leader, so no span is counted on two nodes. If a leader crashes, the blocks that it had not counted yet are lost
 * from the metrics.
 *
 * Spans are paired only within a tenant. The series of tenants other than `default` have a `tenant` label.
 */
import { limits } from '../../common/limits.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { nsPerMsNumber } from '../../common/units.ts';
import { spanKind, statusCode as statusCodes, traceIdBytes } from '../../otlp/constants.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { readServiceName } from '../../otlp/span-fields.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Executor } from '../../platform/executor.ts';
import type { Entry, Term } from '../../raft/types.ts';
import type { LogConsumer } from '../../replication/replica/log-consumer.ts';
import { computeSpanKey, type StoredSpan, visitBlockSpans } from '../../query/spans/block-spans.ts';
import { toJoinRole } from '../../query/service-map/call-labels.ts';
import { spanKinds, statuses } from '../../query/language/keywords.ts';
import { readSpanPeer } from '../../otlp/span-peer.ts';
import { decodeUtf8Range } from '../../query/filter/string-predicates.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { CallPairing, type CallSide, type ConnectionType, type SpanKey } from './call-pairing.ts';
import { LabeledHistogram, registerHistogram, registerMetric } from './histogram.ts';
import type { ServerMetrics } from './server-metrics.ts';
import { Visibility } from '../../query/visibility.ts';

type SpanSource = Pick<CallSide, 'tenant' | 'service'>;

const edgeLabelNames = ['client', 'server', 'connection_type', 'tenant'];

export interface ServiceGraphOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly codec: Codec;
  readonly executor: Executor;
  readonly metrics: Pick<ServerMetrics, 'registry' | 'registerCounter'>;
  /** Returns the current term if this node is the leader, and otherwise null. */
  readonly getLeaderTerm: () => Term | null;
  /** A block can follow the tombstone of one of its traces, for example if it was acknowledged in `ap` mode. */
  readonly isDeleted: (traceId: Uint8Array, tenant: string) => boolean;
  /** Overrides the number of spans in one generation, for tests. */
  readonly generationSize?: number;
}

export class ServiceGraph implements LogConsumer {
  readonly name = 'service graph';
  readonly applied = null;
  readonly #options: ServiceGraphOptions;
  #lastLeaderTerm: Term | null = null;
  /** Block payloads to count. Null marks a tombstone, whose entry kind is `erase`. */
  readonly #queue: (Uint8Array | null)[] = [];
  #queuedBytes = 0;
  #processingTask: Promise<void> | null = null;
  #isClosed = false;
  #skippedBlockCount = 0;
  readonly #spanDurations = new LabeledHistogram(['service', 'span_name', 'span_kind', 'status_code', 'tenant']);
  readonly #serverDurations = new LabeledHistogram(edgeLabelNames);
  readonly #clientDurations = new LabeledHistogram(edgeLabelNames);
  /** Calls that failed on either side. Only their count is used. */
  readonly #failedCalls = new LabeledHistogram(edgeLabelNames);
  #pairing: CallPairing;

  constructor(options: ServiceGraphOptions) {
    this.#options = options;
    this.#pairing = this.#createPairing();
    this.#registerMetrics();
  }

  #createPairing(): CallPairing {
    const { clock, generationSize } = this.#options;
    return new CallPairing({ clock, generationSize, onCall: (...call) => this.#recordEdge(...call) });
  }

  apply({ kind, term, payload }: Entry): void {
    // Entries are applied only after the leader has committed one of its own term, so this check sees every term that
    // the node leads.
    const currentTerm = this.#options.getLeaderTerm();
    if (currentTerm !== null) this.#lastLeaderTerm = currentTerm;
    if (this.#isClosed) return;
    if (kind === 'erase') this.#enqueue(null);
    if (kind !== 'block' || term !== this.#lastLeaderTerm) return;
    if (this.#queuedBytes + payload.length > limits.serviceGraphQueueBytesMax) {
      this.#skippedBlockCount += 1;
      return;
    }
    this.#enqueue(payload);
  }

  #enqueue(payload: Uint8Array | null): void {
    this.#queue.push(payload);
    this.#queuedBytes += payload?.length ?? 0;
    this.#startProcessing();
  }

  #startProcessing(): void {
    this.#processingTask ??= this.#processQueue().finally(() => {
      this.#processingTask = null;
      // A block may have arrived while the previous run was finishing.
      if (this.#queue.length > 0) this.#startProcessing();
    });
  }

  trimTo(): void {
    // This consumer retains no log entries.
  }
  installBase(): void {
    // This consumer retains no log entries.
  }
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#queue.length = 0;
    await this.#processingTask;
  }

  async #processQueue(): Promise<void> {
    const { codec, executor } = this.#options;
    for (let payload = this.#queue.shift(); payload !== undefined; payload = this.#queue.shift()) {
      if (payload === null) {
        this.#reset();
        continue;
      }
      this.#queuedBytes -= payload.length;
      try {
        await executor.run(this.#countBlock(new BlockReader(payload, codec)));
      } catch {
        // The scrub finds and repairs corrupt blocks.
        this.#skippedBlockCount += 1;
      }
      this.#pairing.flush();
    }
  }

  /** Resets all counters, as a restart does, because a label may contain a name that occurs only in deleted traces. */
  #reset(): void {
    for (const histogram of [this.#spanDurations, this.#serverDurations, this.#clientDurations, this.#failedCalls])
      histogram.clear();
    this.#pairing = this.#createPairing();
  }

  *#countBlock(block: BlockReader): Generator<void, void, void> {
    const sources = new Map<BlockScope, SpanSource>();
    yield* visitBlockSpans(block, Visibility.all, (span) => {
      let source = sources.get(span.scope);
      if (source === undefined) {
        const service = Buffer.from(readServiceName(span.scope.resourceBytes)).toString();
        source = { tenant: readTenant(span.scope), service };
        this.#pairing.addService(source.tenant, service);
        sources.set(span.scope, source);
      }
      const { traceIdOffset } = span.fields;
      const traceId = span.bytes.subarray(traceIdOffset, traceIdOffset + traceIdBytes);
      if (!this.#options.isDeleted(traceId, source.tenant)) this.#addSpan(span, source);
    });
  }

  #addSpan({ bytes, fields }: StoredSpan, { tenant, service }: SpanSource): void {
    const { kind, statusCode, traceIdOffset, spanIdOffset, parentSpanIdOffset } = fields;
    const durationMs = fields.durationNs / nsPerMsNumber;
    const operation = decodeUtf8Range(bytes, fields.nameOffset, fields.nameOffset + fields.nameLength);
    const labels = [
      `SPAN_KIND_${(spanKinds[kind] ?? 'unspecified').toUpperCase()}`,
      `STATUS_CODE_${(statuses[statusCode] ?? 'unset').toUpperCase()}`,
    ];
    if (tenant !== defaultTenant) labels.push(tenant);
    // Cap the cardinality: span names that contain IDs would exhaust the memory of Prometheus.
    const isFull = !this.#spanDurations.canAdd([service, operation, ...labels], limits.serviceGraphSeriesMax);
    // Service names can contain IDs too, so the `other` series of individual services have a budget of the same size.
    const isOverflowFull =
      isFull && !this.#spanDurations.canAdd([service, 'other', ...labels], 2 * limits.serviceGraphSeriesMax);
    this.#spanDurations.add(durationMs, isOverflowFull ? 'other' : service, isFull ? 'other' : operation, ...labels);
    const toKey = (offset: number): SpanKey => {
      const key = computeSpanKey(bytes, traceIdOffset, offset);
      return tenant === defaultTenant ? key : `${tenant} ${key}`;
    };
    const peer = readSpanPeer(bytes, fields);
    const { isCallee, part } = toJoinRole(0, { tenant, service, peer }, kind);
    this.#pairing.add({
      tenant,
      service,
      peer,
      isCallee,
      part,
      durationMs,
      isError: statusCode === statusCodes.error,
      isServer: kind === spanKind.server,
      isClient: kind === spanKind.client,
      key: toKey(spanIdOffset),
      parentKey: fields.isRoot(bytes) ? null : toKey(parentSpanIdOffset),
    });
  }

  #recordEdge(client: CallSide, server: CallSide, connectionType: ConnectionType): void {
    const labels = [client.service, server.service, connectionType];
    if (client.tenant !== defaultTenant) labels.push(client.tenant);
    if (!this.#serverDurations.canAdd(labels, limits.serviceGraphSeriesMax)) return;
    this.#serverDurations.add(server.durationMs, ...labels);
    this.#clientDurations.add(client.durationMs, ...labels);
    const failedSeries = this.#failedCalls.getSeries(labels);
    if (client.isError || server.isError) failedSeries.durations.add(0);
  }

  #registerMetrics(): void {
    const { metrics } = this.#options;
    const { registry } = metrics;
    const addHistogram = (name: string, help: string, histogram: LabeledHistogram): void =>
      registerHistogram(registry, { name, help, labelNames: histogram.labelNames, read: () => histogram.series });
    const addCounter = (name: string, help: string, { labelNames, series }: LabeledHistogram): void =>
      registerMetric(registry, { name, help, type: 'counter', labelNames }, () => {
        this.#pairing.flush();
        return series.map(({ labels, durations }) => ({
          labels,
          value: durations.counts.reduce((sum, count) => sum + count, 0),
        }));
      });
    addCounter('traces_spanmetrics_calls_total', 'Spans, by service, name, kind and status.', this.#spanDurations);
    addHistogram('traces_spanmetrics_latency', 'Span duration in seconds.', this.#spanDurations);
    addCounter('traces_service_graph_request_total', 'Calls from one service to another.', this.#serverDurations);
    addCounter(
      'traces_service_graph_request_failed_total',
      'Calls from one service to another that failed on the client or the server.',
      this.#failedCalls,
    );
    addHistogram(
      'traces_service_graph_request_server_seconds',
      'Server-side duration of calls between services, in seconds.',
      this.#serverDurations,
    );
    addHistogram(
      'traces_service_graph_request_client_seconds',
      'Client-side duration of calls between services, in seconds.',
      this.#clientDurations,
    );
    metrics.registerCounter(
      'quorate_service_graph_skipped_blocks_total',
      'Span blocks omitted from the service graph because this node was overloaded.',
      () => this.#skippedBlockCount,
    );
  }
}
