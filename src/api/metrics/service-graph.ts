/**
 * `--service-graph`: calls between services, and the error rate and latency of each operation, as Prometheus metrics
 * with the names and labels of Tempo's metrics generator. Grafana draws its service graph from them.
 *
 * Every node sees every committed block, but counts only the entries of terms in which it was the leader. Each term has
 * one leader, so no span is counted on two nodes. If a leader crashes, the blocks that it had not counted yet are lost
 * from the metrics.
 *
 * As on the service map, every call to an address is counted: either under the name of the service at that address,
 * even if the callee's span is in another cell, or as an external service.
 *
 * Spans are paired only within a tenant. The series of tenants other than `default` have a `tenant` label.
 */
import { limits } from '../../common/limits.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { nsPerMsNumber } from '../../common/units.ts';
import { spanKind, statusCode as statusCodes, traceIdBytes } from '../../otlp/constants.ts';
import { readPeerAddress } from '../../otlp/peer-address.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { readServiceName } from '../../otlp/span-fields.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Executor } from '../../platform/executor.ts';
import type { Entry, Term } from '../../raft/types.ts';
import type { LogConsumer } from '../../replication/replica/log-consumer.ts';
import { computeSpanKey, type StoredSpan, visitBlockSpans } from '../../query/spans/block-spans.ts';
import { formatAddressName } from '../../query/service-map/map-nodes.ts';
import { spanKinds, statuses } from '../../query/language/keywords.ts';
import { readSpanPeer } from '../../otlp/span-peer.ts';
import { decodeUtf8Range } from '../../query/filter/string-predicates.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { toTenantLabel } from '../../store/blocks/series-labels.ts';
import { LabeledHistogram, registerHistogram, registerMetric } from './histogram.ts';
import type { ServerMetrics } from './server-metrics.ts';
import { Visibility } from '../../query/visibility.ts';

interface SpanSource {
  /** Undefined for the default tenant. */
  readonly tenant: string | undefined;
  readonly service: string;
}

/** The caller's or the callee's span of a call. The other span may arrive later. */
interface CallSide extends SpanSource {
  readonly durationMs: number;
  readonly hasFailed: boolean;
}

interface Caller extends CallSide {
  /** The called address, or an empty string if the span does not record one. */
  readonly address: string;
  /** `paired` once the callee's span has arrived, or `counted` if the call was counted without it. */
  state: 'open' | 'paired' | 'counted';
  readonly seenAtMs: number;
}

const toAddressKey = ({ tenant, service, address }: Caller): string => JSON.stringify([tenant, service, address]);

/** Identifies a span within the cluster. The default tenant uses numbers, which are cheaper as map keys. */
type TenantSpanKey = number | string;

const toTenantSpanKey = (tenant: string | undefined, spanKey: number): TenantSpanKey =>
  tenant === undefined ? spanKey : `${tenant} ${spanKey}`;

const edgeLabelNames = ['client', 'server', 'connection_type', 'tenant'];

/** The values of Tempo's `connection_type` label. */
type ConnectionType = '' | 'database' | 'messaging_system' | 'virtual_node';

/** The size of one generation in `#callers` and `#calleesByParent`, and the maximum number of pending calls. */
const maxTrackedSpans = 100_000;
/** How long a call waits for the callee's span. */
const pairingTimeoutMs = 30_000;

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
  readonly #callers: GenerationalMap<Caller>;
  /** Calls to addresses, oldest first. */
  readonly #pendingCalls: Caller[] = [];
  /** The service that each caller reaches at an address, by `toAddressKey`. Null if several services share it. */
  readonly #serviceByAddress = new Map<string, string | null>();
  /** Callee spans that arrived before their parent. */
  readonly #calleesByParent: GenerationalMap<(CallSide & { readonly isConsumer: boolean })[]>;

  constructor(options: ServiceGraphOptions) {
    const { generationSize = maxTrackedSpans } = options;
    this.#options = options;
    this.#callers = new GenerationalMap(generationSize);
    this.#calleesByParent = new GenerationalMap(generationSize);
    this.#registerMetrics();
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
      this.#flushUnpairedCalls();
    }
  }

  /** Resets all counters, as a restart does, because a label may contain a name that occurs only in deleted traces. */
  #reset(): void {
    for (const histogram of [this.#spanDurations, this.#serverDurations, this.#clientDurations, this.#failedCalls])
      histogram.clear();
    for (const map of [this.#callers, this.#calleesByParent, this.#serviceByAddress]) map.clear();
    this.#pendingCalls.length = 0;
  }

  *#countBlock(block: BlockReader): Generator<void, void, void> {
    const sources = new Map<BlockScope, SpanSource>();
    yield* visitBlockSpans(block, Visibility.all, (span) => {
      let source = sources.get(span.scope);
      if (source === undefined) {
        const service = Buffer.from(readServiceName(span.scope.resourceBytes)).toString();
        source = { tenant: toTenantLabel(readTenant(span.scope)), service };
        sources.set(span.scope, source);
      }
      const { traceIdOffset } = span.fields;
      const traceId = span.bytes.subarray(traceIdOffset, traceIdOffset + traceIdBytes);
      if (!this.#options.isDeleted(traceId, source.tenant ?? defaultTenant)) this.#addSpan(span, source);
    });
  }

  #addSpan({ bytes, fields }: StoredSpan, { tenant, service }: SpanSource): void {
    const { kind, statusCode, traceIdOffset, spanIdOffset, parentSpanIdOffset } = fields;
    const durationMs = fields.durationNs / nsPerMsNumber;
    const side = { tenant, service, durationMs, hasFailed: statusCode === statusCodes.error };
    const addressBytes = kind === spanKind.client ? readPeerAddress(bytes, fields) : new Uint8Array(0);
    const operation = decodeUtf8Range(bytes, fields.nameOffset, fields.nameOffset + fields.nameLength);
    const labels = [
      `SPAN_KIND_${(spanKinds[kind] ?? 'unspecified').toUpperCase()}`,
      `STATUS_CODE_${(statuses[statusCode] ?? 'unset').toUpperCase()}`,
    ];
    if (tenant !== undefined) labels.push(tenant);
    // Cap the cardinality: span names that contain IDs would exhaust the memory of Prometheus.
    const isFull = !this.#spanDurations.canAdd([service, operation, ...labels], limits.serviceGraphSeriesMax);
    // Service names can contain IDs too, so the `other` series of individual services have a budget of the same size.
    const isOverflowFull =
      isFull && !this.#spanDurations.canAdd([service, 'other', ...labels], 2 * limits.serviceGraphSeriesMax);
    this.#spanDurations.add(durationMs, isOverflowFull ? 'other' : service, isFull ? 'other' : operation, ...labels);
    const peer = readSpanPeer(bytes, fields);
    const database = peer?.kind === 'database' ? peer.system : null;
    if (database !== null) this.#recordEdge(side, { ...side, service: database }, 'database');
    const key = toTenantSpanKey(tenant, computeSpanKey(bytes, traceIdOffset, spanIdOffset));
    const address = decodeUtf8Range(addressBytes, 0, addressBytes.length);
    const caller: Caller = { ...side, address, state: 'open', seenAtMs: this.#options.clock.nowMs() };
    this.#callers.set(key, caller);
    if (database === null && caller.address !== '') this.#pendingCalls.push(caller);
    for (const { isConsumer, ...callee } of this.#calleesByParent.get(key) ?? [])
      this.#pairSpans(caller, callee, isConsumer);
    if ((kind !== spanKind.server && kind !== spanKind.consumer) || fields.isRoot(bytes)) return;
    const parentKey = toTenantSpanKey(tenant, computeSpanKey(bytes, traceIdOffset, parentSpanIdOffset));
    const parentSpan = this.#callers.get(parentKey);
    const isConsumer = kind === spanKind.consumer;
    if (parentSpan !== undefined) this.#pairSpans(parentSpan, side, isConsumer);
    else this.#calleesByParent.append(parentKey, { ...side, isConsumer });
  }

  #pairSpans(caller: Caller, callee: CallSide, isConsumer: boolean): void {
    if (caller.address !== '') {
      const addressKey = toAddressKey(caller);
      const knownService = this.#serviceByAddress.get(addressKey);
      if (knownService === undefined && this.#serviceByAddress.size < limits.serviceGraphSeriesMax)
        this.#serviceByAddress.set(addressKey, callee.service);
      else if (knownService !== undefined && knownService !== callee.service)
        this.#serviceByAddress.set(addressKey, null);
    }
    // The callee's span arrived after the call had been counted.
    if (caller.state === 'counted') return;
    caller.state = 'paired';
    this.#recordEdge(caller, callee, isConsumer ? 'messaging_system' : '');
  }

  /** Counts the calls whose callee span did not arrive in time. */
  #flushUnpairedCalls(): void {
    const cutoffMs = this.#options.clock.nowMs() - pairingTimeoutMs;
    const firstUnexpiredIndex = this.#pendingCalls.findIndex(({ seenAtMs }) => seenAtMs > cutoffMs);
    const expiredCount = firstUnexpiredIndex < 0 ? this.#pendingCalls.length : firstUnexpiredIndex;
    const excessCount = this.#pendingCalls.length - maxTrackedSpans;
    for (const caller of this.#pendingCalls.splice(0, Math.max(expiredCount, excessCount))) {
      if (caller.state !== 'open') continue;
      caller.state = 'counted';
      const service = this.#serviceByAddress.get(toAddressKey(caller)) ?? null;
      const name = service ?? formatAddressName(caller.service, caller.address);
      this.#recordEdge(caller, { ...caller, service: name }, service === null ? 'virtual_node' : '');
    }
  }

  #recordEdge(client: CallSide, server: CallSide, connectionType: ConnectionType): void {
    const labels = [client.service, server.service, connectionType];
    if (client.tenant !== undefined) labels.push(client.tenant);
    if (!this.#serverDurations.canAdd(labels, limits.serviceGraphSeriesMax)) return;
    this.#serverDurations.add(server.durationMs, ...labels);
    this.#clientDurations.add(client.durationMs, ...labels);
    const failedSeries = this.#failedCalls.getSeries(labels);
    if (client.hasFailed || server.hasFailed) failedSeries.durations.add(0);
  }

  #registerMetrics(): void {
    const { metrics } = this.#options;
    const { registry } = metrics;
    const addHistogram = (name: string, help: string, histogram: LabeledHistogram): void =>
      registerHistogram(registry, { name, help, labelNames: histogram.labelNames, read: () => histogram.series });
    const addCounter = (name: string, help: string, { labelNames, series }: LabeledHistogram): void =>
      registerMetric(registry, { name, help, type: 'counter', labelNames }, () => {
        this.#flushUnpairedCalls();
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

/** A two-generation map that retains an entry for at least `generationSize` writes, and at most twice as many. */
class GenerationalMap<Value> {
  #currentGeneration = new Map<TenantSpanKey, Value>();
  #previousGeneration = new Map<TenantSpanKey, Value>();
  readonly #generationSize: number;
  #writeCount = 0;

  constructor(generationSize: number) {
    this.#generationSize = generationSize;
  }

  get(key: TenantSpanKey): Value | undefined {
    return this.#currentGeneration.get(key) ?? this.#previousGeneration.get(key);
  }

  clear(): void {
    this.#currentGeneration.clear();
    this.#previousGeneration.clear();
  }

  set(key: TenantSpanKey, value: Value): void {
    this.#currentGeneration.set(key, value);
    this.#countWrite();
  }

  /** Adds an item to a list. The list stays in its generation, so that it cannot grow forever. */
  append<Item>(this: GenerationalMap<Item[]>, key: TenantSpanKey, item: Item): void {
    const items = this.get(key);
    if (items === undefined) this.#currentGeneration.set(key, [item]);
    else items.push(item);
    this.#countWrite();
  }

  #countWrite(): void {
    this.#writeCount += 1;
    if (this.#writeCount % this.#generationSize !== 0) return;
    this.#previousGeneration = this.#currentGeneration;
    this.#currentGeneration = new Map();
  }
}
