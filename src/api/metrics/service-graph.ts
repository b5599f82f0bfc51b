/**
 * `--service-graph`: who calls whom, and how often each operation fails and how long it takes, as Prometheus metrics with the
 * names and labels of Tempo's metrics generator. Grafana draws its service graph from them.
 *
 * Every node sees every committed block. Each entry of the log has a term, and each term one leader. A node counts the entries
 * of the terms that it has led, so no span counts on two nodes. If a leader dies, what it had not counted is lost.
 *
 * As on the service map, each call to an address counts: under the name of the service that answers there, also if the span of
 * the other side is in another cell, or as an outside service.
 */
import { limits } from '../../common/limits.ts';
import { nsPerMsNumber } from '../../common/units.ts';
import { readPeerAddress } from '../../otlp/peer-address.ts';
import { readServiceName } from '../../otlp/span-fields.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Executor } from '../../platform/executor.ts';
import type { Entry, Term } from '../../raft/types.ts';
import type { LogConsumer } from '../../replication/replica/log-consumer.ts';
import { computeSpanKey, type StoredSpan, visitBlockSpans } from '../../query/scan/block-spans.ts';
import { formatAddressNodeName } from '../../query/analysis/service-map-builder.ts';
import { spanKinds, statuses } from '../../query/language/keywords.ts';
import { readSystemName, systemKeys } from '../../query/analysis/call-graph.ts';
import { decodeUtf8Range } from '../../query/filter/string-predicates.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { DurationsByLabels, registerHistogram, registerMetric } from './histogram.ts';
import type { Meters } from './meters.ts';
import { Visibility } from '../../query/visibility.ts';

/** A span that may have called, or may have been called by, a span that comes later. */
interface Side {
  readonly service: string;
  readonly tookMs: number;
  readonly hasFailed: boolean;
}

interface Caller extends Side {
  /** What it called; empty: it does not say. */
  readonly address: string;
  /** Whether a span of the other side came, or the call has counted without one. */
  state: 'open' | 'answered' | 'counted';
  readonly sinceMs: number;
}

const callOf = ({ service, address }: Caller): string => JSON.stringify([service, address]);

/** How a caller reaches the other side, as Tempo names it. */
type Connection = '' | 'database' | 'messaging_system' | 'virtual_node';

const error = 2;
const kinds = { server: 2, client: 3, consumer: 5 } as const;
/** Callers, and spans that wait for theirs, are forgotten after two to four times as many spans. */
const keptSpans = 100_000;
/** A call waits so long for a span of the other side. */
const answeredMs = 30_000;

export interface ServiceGraphOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly codec: Codec;
  readonly executor: Executor;
  readonly meters: Pick<Meters, 'registry' | 'counter'>;
  /** The term that this node leads now; null: it does not lead. */
  readonly ledTerm: () => Term | null;
}

export class ServiceGraph implements LogConsumer {
  readonly name = 'service graph';
  readonly applied = null;
  readonly #options: ServiceGraphOptions;
  /** The last term that this node has led. */
  #term: Term | null = null;
  /** Blocks, and null where traces were deleted. */
  readonly #waiting: (Uint8Array | null)[] = [];
  #waitingBytes = 0;
  #work: Promise<void> | null = null;
  #isClosed = false;
  #skippedBlocks = 0;
  readonly #calls = new DurationsByLabels(['service', 'span_name', 'span_kind', 'status_code']);
  readonly #served = new DurationsByLabels(['client', 'server', 'connection_type']);
  readonly #asked = new DurationsByLabels(['client', 'server', 'connection_type']);
  /** Calls that failed on either side. Their durations do not count. */
  readonly #failed = new DurationsByLabels(['client', 'server', 'connection_type']);
  readonly #callers = new Recent<Caller>();
  /** Calls to addresses, the oldest first. */
  readonly #open: Caller[] = [];
  /** Who answers a caller at an address; null: several services. */
  readonly #answerers = new Map<string, string | null>();
  /** By the key of their parent. */
  readonly #called = new Recent<(Side & { readonly isConsumer: boolean })[]>();

  constructor(options: ServiceGraphOptions) {
    this.#options = options;
    this.#register();
  }

  apply({ kind, term, payload }: Entry): void {
    // A leader commits an entry of its own term before any other, so it learns of each term that it leads.
    const led = this.#options.ledTerm();
    if (led !== null) this.#term = led;
    if (this.#isClosed) return;
    if (kind === 'erase') this.#add(null);
    if (kind !== 'block' || term !== this.#term) return;
    if (this.#waitingBytes + payload.length > limits.serviceGraphWaitingBytesMax) {
      this.#skippedBlocks += 1;
      return;
    }
    this.#add(payload);
  }

  #add(payload: Uint8Array | null): void {
    this.#waiting.push(payload);
    this.#waitingBytes += payload?.length ?? 0;
    this.#start();
  }

  #start(): void {
    this.#work ??= this.#count().finally(() => {
      this.#work = null;
      // For a block that came while the last round was ending.
      if (this.#waiting.length > 0) this.#start();
    });
  }

  trimTo(): void {
    // It keeps no entries.
  }
  installBase(): void {
    // It keeps no entries.
  }
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#waiting.length = 0;
    await this.#work;
  }

  async #count(): Promise<void> {
    const { codec, executor } = this.#options;
    for (let payload = this.#waiting.shift(); payload !== undefined; payload = this.#waiting.shift()) {
      if (payload === null) {
        this.#forget();
        continue;
      }
      this.#waitingBytes -= payload.length;
      try {
        await executor.run(this.#counting(new BlockReader(payload, codec)));
      } catch {
        // The scrub finds and repairs damaged blocks.
        this.#skippedBlocks += 1;
      }
      this.#settle();
    }
  }

  /** A label can be a name that only deleted traces had. So all counters begin again, as after a restart. */
  #forget(): void {
    for (const counted of [this.#calls, this.#served, this.#asked, this.#failed]) counted.clear();
    for (const known of [this.#callers, this.#called, this.#answerers]) known.clear();
    this.#open.length = 0;
  }

  *#counting(block: BlockReader): Generator<void, void, void> {
    const services = new Map<Scope, string>();
    yield* visitBlockSpans(block, Visibility.all, (span) => {
      let service = services.get(span.scope);
      if (service === undefined) {
        service = Buffer.from(readServiceName(span.scope.resourceBytes)).toString();
        services.set(span.scope, service);
      }
      this.#addSpan(span, service);
    });
  }

  #addSpan({ bytes, fields }: StoredSpan, service: string): void {
    const { kind, statusCode, attributes, traceIdOffset, spanIdOffset, parentSpanIdOffset } = fields;
    const tookMs = fields.durationNs / nsPerMsNumber;
    const side = { service, tookMs, hasFailed: statusCode === error };
    const called = kind === kinds.client ? readPeerAddress(bytes, fields) : new Uint8Array(0);
    const operation = decodeUtf8Range(bytes, fields.nameOffset, fields.nameOffset + fields.nameLength);
    const labels = [
      `SPAN_KIND_${(spanKinds[kind] ?? 'unspecified').toUpperCase()}`,
      `STATUS_CODE_${(statuses[statusCode] ?? 'unset').toUpperCase()}`,
    ];
    // Names that are made of ids would fill the memory of Prometheus.
    const isFull = this.#calls.all.length >= limits.serviceGraphSeriesMax;
    this.#calls.add(tookMs, service, isFull ? 'other' : operation, ...labels);
    const database = kind === kinds.client ? readSystemName(bytes, attributes, systemKeys.database) : null;
    if (database !== null) this.#connect(side, { ...side, service: database }, 'database');
    const key = computeSpanKey(bytes, traceIdOffset, spanIdOffset);
    const sinceMs = this.#options.clock.nowMs();
    const caller: Caller = { ...side, address: decodeUtf8Range(called, 0, called.length), state: 'open', sinceMs };
    this.#callers.set(key, caller);
    if (database === null && caller.address !== '') this.#open.push(caller);
    for (const { isConsumer, ...other } of this.#called.get(key) ?? []) this.#answer(caller, other, isConsumer);
    if ((kind !== kinds.server && kind !== kinds.consumer) || fields.isRoot(bytes)) return;
    const parent = computeSpanKey(bytes, traceIdOffset, parentSpanIdOffset);
    const parentSpan = this.#callers.get(parent);
    const isConsumer = kind === kinds.consumer;
    if (parentSpan !== undefined) this.#answer(parentSpan, side, isConsumer);
    else this.#called.set(parent, [...(this.#called.get(parent) ?? []), { ...side, isConsumer }]);
  }

  #answer(caller: Caller, side: Side, isConsumer: boolean): void {
    if (caller.address !== '') {
      const place = callOf(caller);
      const known = this.#answerers.get(place);
      if (known === undefined && this.#answerers.size < limits.serviceGraphSeriesMax)
        this.#answerers.set(place, side.service);
      else if (known !== undefined && known !== side.service) this.#answerers.set(place, null);
    }
    // Its other side came too late.
    if (caller.state === 'counted') return;
    caller.state = 'answered';
    this.#connect(caller, side, isConsumer ? 'messaging_system' : '');
  }

  /** Counts the calls that have no span of the other side. */
  #settle(): void {
    const deadlineMs = this.#options.clock.nowMs() - answeredMs;
    const waiting = this.#open.findIndex(({ sinceMs }) => sinceMs > deadlineMs);
    const due = this.#open.splice(
      0,
      Math.max(waiting < 0 ? this.#open.length : waiting, this.#open.length - keptSpans),
    );
    for (const caller of due) {
      if (caller.state !== 'open') continue;
      caller.state = 'counted';
      const service = this.#answerers.get(callOf(caller)) ?? null;
      const name = service ?? formatAddressNodeName(caller.service, caller.address);
      this.#connect(caller, { ...caller, service: name }, service === null ? 'virtual_node' : '');
    }
  }

  #connect(client: Side, server: Side, connection: Connection): void {
    const labels = [client.service, server.service, connection] as const;
    if (this.#served.all.length >= limits.serviceGraphSeriesMax) return;
    this.#served.add(server.tookMs, ...labels);
    this.#asked.add(client.tookMs, ...labels);
    const failed = this.#failed.at(labels);
    if (client.hasFailed || server.hasFailed) failed.durations.add(0);
  }

  #register(): void {
    const { meters } = this.#options;
    const { registry } = meters;
    const histogram = (name: string, help: string, of: DurationsByLabels): void =>
      registerHistogram(registry, { name, help, read: () => of.all });
    const total = (name: string, help: string, { labelNames, all }: DurationsByLabels): void =>
      registerMetric(registry, { name, help, type: 'counter', labelNames }, () => {
        this.#settle();
        return all.map(({ labels, durations }) => ({
          labels,
          value: durations.counts.reduce((sum, count) => sum + count, 0),
        }));
      });
    total('traces_spanmetrics_calls_total', 'Spans, by service, name, kind and status.', this.#calls);
    histogram('traces_spanmetrics_latency', 'Seconds that spans took.', this.#calls);
    total('traces_service_graph_request_total', 'Calls from one service to another.', this.#served);
    total('traces_service_graph_request_failed_total', 'Those that failed on either side.', this.#failed);
    histogram(
      'traces_service_graph_request_server_seconds',
      'Seconds that calls took where they were served.',
      this.#served,
    );
    histogram(
      'traces_service_graph_request_client_seconds',
      'Seconds that calls took where they were made.',
      this.#asked,
    );
    meters.counter(
      'quorate_service_graph_skipped_blocks_total',
      'Blocks of spans that are not in the service graph, because this node was too busy to count them.',
      () => this.#skippedBlocks,
    );
  }
}

/** Remembers the last `keptSpans` values or more, up to twice as many. */
class Recent<Value> {
  #newer = new Map<number, Value>();
  #older = new Map<number, Value>();

  get(key: number): Value | undefined {
    return this.#newer.get(key) ?? this.#older.get(key);
  }

  clear(): void {
    this.#newer.clear();
    this.#older.clear();
  }

  set(key: number, value: Value): void {
    this.#newer.set(key, value);
    if (this.#newer.size < keptSpans) return;
    this.#older = this.#newer;
    this.#newer = new Map();
  }
}
