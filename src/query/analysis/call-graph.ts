/**
 * Derives calls between services, and to databases and message brokers, from spans whose caller records no address. No
 * index covers these calls, so each span is joined with its parent, which is nearly always in an adjacent block. Calls
 * with an address come from rollups instead (service-map-builder.ts).
 */
import { HistogramAccumulator, scaleHistogram, toSingleValueHistogram } from '../../common/duration-histogram.ts';
import type { MapEdge, MapNode } from '../../common/api-types.ts';
import { readPeerAddress } from '../../otlp/peer-address.ts';
import { spanIdBytes, statusCode as statusCodes } from '../../otlp/constants.ts';
import { type AttributeRanges, readServiceName, SpanFields } from '../../otlp/span-fields.ts';
import type { SpanBlock } from '../../store/blocks/block-reader.ts';
import { getCanonicalType, valueTypes } from '../../store/blocks/canonical-value.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { getDurationBucket } from '../../store/blocks/summarizer.ts';
import { addToBucket } from '../counts.ts';
import { hasBytesAt, decodeUtf8Range } from '../filter/string-predicates.ts';
import type { BlockRole } from '../scan/block-runs.ts';
import { computeSpanKey, type StoredSpan, visitSelectedTraces } from '../scan/block-spans.ts';
import type { SpanSlice } from '../scan/span-slice.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { Visibility } from '../visibility.ts';
import { type SampledSeries, SampledSpans, type SpanWeights } from './span-weights.ts';

/** The properties of a span that an edge aggregates. */
interface Call {
  readonly isError: boolean;
  readonly durationNs: number;
}

interface CallerSpan {
  readonly service: string;
  readonly series: SampledSeries;
}

interface ChildSpan extends Call, CallerSpan {
  /** The `computeSpanKey` of the parent. */
  readonly parentKey: number;
  /** The span's own key if it is a server or consumer span. Some clients use one span ID for both sides of a call. */
  readonly serverKey: number | null;
}

/** Accumulates the calls between spans of the same series. */
interface EdgeAccumulator {
  readonly from: string;
  readonly to: string;
  readonly series: readonly SampledSeries[];
  calls: number;
  errors: number;
  readonly durations: number[];
  readonly fineDurations: HistogramAccumulator;
}

const spanKindCodes = { server: 2, client: 3, producer: 4, consumer: 5 } as const;
const spansPerYield = 64;
/**
 * A sample includes every fourth trace of its blocks. Including all traces of fewer blocks would leave more parents
 * outside the sample.
 */
export const traceSamplingInterval = 4;
/** The attributes that name a system, with the current name before the deprecated one. */
export const systemKeys = {
  database: [Buffer.from('db.system.name'), Buffer.from('db.system')],
  messaging: [Buffer.from('messaging.system')],
} as const;

export interface CallGraph {
  readonly nodes: readonly MapNode[];
  readonly edges: readonly MapEdge[];
}

export class CallGraphBuilder {
  /** The number of spans read that start in the time range. */
  spanCount = 0;
  /** The timestamp of the first block that contains a span in the time range. */
  firstMs: number | null = null;
  readonly sampledSpans = new SampledSpans();
  readonly #visibility: Visibility;
  readonly #time: TimeRangeNs;
  readonly #nodeKinds = new Map<string, MapNode['kind']>();
  readonly #edges = new Map<string, EdgeAccumulator>();
  /** The spans added since the last `joinWithParents`. */
  readonly #spansByKey = new Map<number, CallerSpan>();
  /** The keys of the spans in `#spansByKey` that have a peer address. */
  readonly #keysWithAddress = new Set<number>();
  #children: ChildSpan[] = [];

  /** Counts the visible spans that start in `time`. */
  constructor(visibility: Visibility, time: TimeRangeNs) {
    this.#visibility = visibility;
    this.#time = time;
  }

  /** Adds the spans of a block. `timeMs` is the timestamp of its entry. */
  *add(block: SpanBlock, role: BlockRole, timeMs: number): Generator<void, void, void> {
    const previousSpanCount = this.spanCount;
    const serviceByScope = new Map<BlockScope, string>();
    const isSampled = (fingerprint: Fingerprint): boolean =>
      role === 'all' || fingerprint % traceSamplingInterval === 0;
    yield* visitSelectedTraces(block, this.#visibility, isSampled, (span) => {
      let service = serviceByScope.get(span.scope);
      if (service === undefined) {
        const name = readServiceName(span.scope.resourceBytes);
        service = decodeUtf8Range(name, 0, name.length);
        serviceByScope.set(span.scope, service);
      }
      this.#addSpan(span, service, role !== 'margin');
    });
    if (this.spanCount > previousSpanCount) this.firstMs = Math.min(this.firstMs ?? timeMs, timeMs);
  }

  /** Adds and joins the spans of a whole trace. */
  *addTrace(spans: readonly SpanSlice[]): Generator<void, void, void> {
    const fields = new SpanFields();
    for (const [index, { scope, bytes, start, end }] of spans.entries()) {
      if (index % spansPerYield === 0) yield;
      fields.read(bytes, start, end);
      this.#addSpan({ bytes, fields, scope }, Buffer.from(readServiceName(scope.resourceBytes)).toString(), true);
    }
    this.joinWithParents();
  }

  /** If `isCounted` is false, the span serves only as a possible parent. */
  #addSpan({ bytes, fields }: StoredSpan, service: string, isCounted: boolean): void {
    const { traceIdOffset, spanIdOffset, parentSpanIdOffset, parentSpanIdLength, kind, statusCode, attributes } =
      fields;
    const key = computeSpanKey(bytes, traceIdOffset, spanIdOffset);
    const series = this.sampledSpans.getSeries(service, bytes, fields);
    this.#spansByKey.set(key, { service, series });
    const hasAddress = readPeerAddress(bytes, fields).length > 0;
    if (hasAddress) this.#keysWithAddress.add(key);
    if (!isCounted) return;
    const { startNs } = fields;
    if (startNs < this.#time.fromNs || startNs > this.#time.toNs) return;
    this.spanCount += 1;
    this.sampledSpans.recordSpan(series);
    this.#addNode(service, 'service');
    const call = { isError: statusCode === statusCodes.error, durationNs: fields.durationNs };
    const database =
      kind === spanKindCodes.client && !hasAddress ? readSystemName(bytes, attributes, systemKeys.database) : null;
    const broker =
      !hasAddress && (kind === spanKindCodes.producer || kind === spanKindCodes.consumer)
        ? readSystemName(bytes, attributes, systemKeys.messaging)
        : null;
    if (database !== null) this.#addCall(service, this.#addNode(database, 'database'), [series], call);
    if (broker !== null) {
      this.#addNode(broker, 'messaging');
      if (kind === spanKindCodes.producer) this.#addCall(service, broker, [series], call);
      else this.#addCall(broker, service, [series], call);
    } else if (parentSpanIdLength === spanIdBytes && !(hasAddress && kind === spanKindCodes.consumer)) {
      const serverKey = kind === spanKindCodes.server || kind === spanKindCodes.consumer ? key : null;
      this.#children.push({
        ...call,
        service,
        series,
        parentKey: computeSpanKey(bytes, traceIdOffset, parentSpanIdOffset),
        serverKey,
      });
    }
  }

  /** Joins the spans added since the previous call with their parents. */
  joinWithParents(): void {
    for (const child of this.#children) {
      if (
        this.#keysWithAddress.has(child.parentKey) ||
        (child.serverKey !== null && this.#keysWithAddress.has(child.serverKey))
      )
        continue;
      const caller = this.#spansByKey.get(child.parentKey);
      if (caller !== undefined && caller.service !== child.service)
        this.#addCall(this.#addNode(caller.service, 'service'), child.service, [caller.series, child.series], child);
    }
    this.#spansByKey.clear();
    this.#keysWithAddress.clear();
    this.#children = [];
  }

  /** A service and a system with the same name share one node, whose kind is `service`. */
  #addNode(name: string, kind: MapNode['kind']): string {
    if (kind === 'service' || !this.#nodeKinds.has(name)) this.#nodeKinds.set(name, kind);
    return name;
  }

  #addCall(from: string, to: string, series: readonly SampledSeries[], { isError, durationNs }: Call): void {
    const key = [from, to, ...series.map(({ id }) => id)].join('\0');
    const edge =
      this.#edges.get(key) ??
      ({
        from,
        to,
        series,
        calls: 0,
        errors: 0,
        durations: [],
        fineDurations: new HistogramAccumulator(),
      } satisfies EdgeAccumulator);
    this.#edges.set(key, edge);
    edge.calls += 1;
    if (isError) edge.errors += 1;
    addToBucket(edge.durations, getDurationBucket(durationNs), 1);
    edge.fineDurations.add(toSingleValueHistogram(durationNs));
  }

  /** `weights` scales the counts if the spans are a sample. */
  result(weights: SpanWeights | null = null): CallGraph {
    const byEndpoints = Map.groupBy(this.#edges.values(), ({ from, to }) => `${from}\0${to}`);
    const edges = Array.from(byEndpoints.values(), (parallelEdges) =>
      mergeEdge(parallelEdges as [EdgeAccumulator, ...EdgeAccumulator[]], weights),
    );
    const nodes = Array.from(this.#nodeKinds, ([name, kind]) => ({ name, kind }));
    if (weights === null) return { nodes, edges };
    // A sample also includes spans outside the time range, whose weight is zero.
    const activeEdges = edges.filter(({ calls }) => calls > 0);
    const names = new Set(activeEdges.flatMap(({ from, to }) => [from, to]));
    return { nodes: nodes.filter(({ name }) => names.has(name)), edges: activeEdges };
  }
}

function mergeEdge(edges: readonly [EdgeAccumulator, ...EdgeAccumulator[]], weights: SpanWeights | null): MapEdge {
  const [{ from, to }] = edges;
  let [calls, errors] = [0, 0];
  const durations: number[] = [];
  const fineDurations = new HistogramAccumulator();
  for (const edge of edges) {
    const weight = weights?.getWeight(edge.series) ?? 1;
    calls += weight * edge.calls;
    errors += weight * edge.errors;
    for (const [bucket, count] of edge.durations.entries()) addToBucket(durations, bucket, weight * count);
    const { longestNs, buckets, counts } = edge.fineDurations;
    fineDurations.add({ longestNs, buckets, counts: counts.map((count) => weight * count) });
  }
  return {
    from,
    to,
    calls: Math.round(calls),
    errors: Math.round(errors),
    durations: durations.map(Math.round),
    fineDurations: scaleHistogram(fineDurations, 1),
    ...(weights === null ? {} : { about: true }),
  };
}

/** Returns the names of the nodes within `hops` edges of `center`. */
export function findNearbyNodes(
  center: string,
  hops: number,
  edges: readonly Pick<MapEdge, 'from' | 'to'>[],
): ReadonlySet<string> {
  const nearbyNodes = new Set([center]);
  for (let hop = 0; hop < hops; hop += 1) {
    const reachedNodes = new Set(nearbyNodes);
    for (const { from, to } of edges) {
      if (reachedNodes.has(from)) nearbyNodes.add(to);
      if (reachedNodes.has(to)) nearbyNodes.add(from);
    }
  }
  return nearbyNodes;
}

/** Returns the value of the first attribute in `keys` that the span has, or null. */
export function readSystemName(bytes: Uint8Array, ranges: AttributeRanges, keys: readonly Uint8Array[]): string | null {
  for (const key of keys)
    for (let index = 0; index < ranges.length; index += 1) {
      const [start, end] = [ranges.start[index] as number, ranges.end[index] as number];
      if (bytes[start + 1] !== key.length || !hasBytesAt(key, bytes, start + 2)) continue;
      // SDKs send short strings in canonical form, in which two tags and two lengths precede the value.
      if (getCanonicalType(bytes, start, end) === valueTypes.text)
        return decodeUtf8Range(bytes, start + 2 + key.length + 4, end);
    }
  return null;
}
