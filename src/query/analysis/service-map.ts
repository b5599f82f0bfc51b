/**
 * Calls whose caller names no address: which services call which others, and which databases and message brokers. Nothing is stored
 * for them: the parents of spans are looked for among the spans of adjacent blocks, where nearly all of them are. All other calls
 * are in rows (named-map.ts).
 */
import { HistogramAccumulator, scaleHistogram, toSingleValueHistogram } from '../../common/duration-histogram.ts';
import type { MapEdge, MapNode } from '../../common/api-types.ts';
import { readPeerAddress } from '../../otlp/peer-address.ts';
import { spanIdBytes, statusCode as statusCodes } from '../../otlp/constants.ts';
import { type AttributeRanges, readServiceName, SpanFields } from '../../otlp/span-fields.ts';
import type { BlockReader } from '../../store/blocks/block-reader.ts';
import { canonicalType, valueTypes } from '../../store/blocks/canonical-value.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { bucketOf } from '../../store/blocks/summariser.ts';
import { addToBucket } from '../counts.ts';
import { hasBytesAt, decodeUtf8Range } from '../filter/string-predicates.ts';
import type { BlockRole } from '../scan/block-runs.ts';
import { computeSpanKey, type StoredSpan, visitSelectedTraces } from '../scan/block-spans.ts';
import type { SpanSlice } from '../scan/trace-spans.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { Visibility } from '../visibility.ts';
import { type SampledSeries, SampledSpans, type SpanWeights } from './span-weights.ts';

/** What an edge needs to know of a span. */
interface Call {
  readonly isError: boolean;
  readonly durationNs: number;
}

interface KnownSpan {
  readonly service: string;
  readonly series: SampledSeries;
}

interface CalledSpan extends Call, KnownSpan {
  /** See `computeSpanKey`. */
  readonly parent: number;
  /** The same of the span itself, if it serves a call. Some clients use one id for both sides. */
  readonly served: number | null;
}

/** Calls between spans of the same series, while they are added up. */
interface OpenEdge {
  readonly from: string;
  readonly to: string;
  readonly series: readonly SampledSeries[];
  calls: number;
  errors: number;
  readonly durations: number[];
  readonly fineDurations: HistogramAccumulator;
}

const kinds = { server: 2, client: 3, producer: 4, consumer: 5 } as const;
const spansPerStep = 64;
/** A sample counts every fourth trace. If it had all traces of fewer blocks, more parents would be in other blocks. */
export const sampledTraces = 4;
/** The attribute that names a system, with its older form. */
export const systemKeys = {
  database: [Buffer.from('db.system.name'), Buffer.from('db.system')],
  messaging: [Buffer.from('messaging.system')],
} as const;

export interface JoinedCalls {
  readonly nodes: readonly MapNode[];
  readonly edges: readonly MapEdge[];
}

export class ServiceMap {
  /** Spans of this time that were looked at. */
  spans = 0;
  /** The entry time of the first block with such spans. */
  firstMs: number | null = null;
  readonly sampled = new SampledSpans();
  readonly #visibility: Visibility;
  readonly #time: TimeRangeNs;
  readonly #kinds = new Map<string, MapNode['kind']>();
  readonly #edges = new Map<string, OpenEdge>();
  /** Of the blocks since the last `join`, by `computeSpanKey`. */
  readonly #known = new Map<number, KnownSpan>();
  /** Those that name the address that they called. */
  readonly #addressed = new Set<number>();
  #called: CalledSpan[] = [];

  /** Counts the visible spans that start in `time`. */
  constructor(visibility: Visibility, time: TimeRangeNs) {
    this.#visibility = visibility;
    this.#time = time;
  }

  /** A job that can pause. */
  *add(block: BlockReader, part: BlockRole, timeMs: number): Generator<void, void, void> {
    const before = this.spans;
    const names = new Map<Scope, string>();
    const isMeant = (trace: Fingerprint): boolean => part === 'all' || trace % sampledTraces === 0;
    yield* visitSelectedTraces(block, this.#visibility, isMeant, (span) => {
      let service = names.get(span.scope);
      if (service === undefined) {
        const name = readServiceName(span.scope.resourceBytes);
        service = decodeUtf8Range(name, 0, name.length);
        names.set(span.scope, service);
      }
      this.#addSpan(span, service, part !== 'margin');
    });
    if (this.spans > before) this.firstMs = Math.min(this.firstMs ?? timeMs, timeMs);
  }

  /** The same for a whole trace. */
  *addTrace(spans: readonly SpanSlice[]): Generator<void, void, void> {
    const fields = new SpanFields();
    for (const [at, { scope, bytes, start, end }] of spans.entries()) {
      if (at % spansPerStep === 0) yield;
      fields.read(bytes, start, end);
      this.#addSpan({ bytes, fields, scope }, Buffer.from(readServiceName(scope.resourceBytes)).toString(), true);
    }
    this.join();
  }

  /** `counts`: otherwise it is only known as a caller. */
  #addSpan({ bytes, fields }: StoredSpan, service: string, counts: boolean): void {
    const { traceIdOffset, spanIdOffset, parentSpanIdOffset, parentSpanIdLength, kind, statusCode, attributes } =
      fields;
    const key = computeSpanKey(bytes, traceIdOffset, spanIdOffset);
    const series = this.sampled.seriesOf(service, bytes, fields);
    this.#known.set(key, { service, series });
    const isAddressed = readPeerAddress(bytes, fields).length > 0;
    if (isAddressed) this.#addressed.add(key);
    if (!counts) return;
    const { startNs } = fields;
    if (startNs < this.#time.fromNs || startNs > this.#time.toNs) return;
    this.spans += 1;
    this.sampled.count(series);
    this.#note(service, 'service');
    const call = { isError: statusCode === statusCodes.error, durationNs: fields.durationNs };
    const database = kind === kinds.client && !isAddressed ? systemIn(bytes, attributes, systemKeys.database) : null;
    const broker =
      !isAddressed && (kind === kinds.producer || kind === kinds.consumer)
        ? systemIn(bytes, attributes, systemKeys.messaging)
        : null;
    if (database !== null) this.#count(service, this.#note(database, 'database'), [series], call);
    if (broker !== null) {
      this.#note(broker, 'messaging');
      if (kind === kinds.producer) this.#count(service, broker, [series], call);
      else this.#count(broker, service, [series], call);
    } else if (parentSpanIdLength === spanIdBytes && !(isAddressed && kind === kinds.consumer)) {
      const served = kind === kinds.server || kind === kinds.consumer ? key : null;
      this.#called.push({
        ...call,
        service,
        series,
        parent: computeSpanKey(bytes, traceIdOffset, parentSpanIdOffset),
        served,
      });
    }
  }

  /** Finds the callers of the spans that were added since the last call. */
  join(): void {
    for (const called of this.#called) {
      if (this.#addressed.has(called.parent) || (called.served !== null && this.#addressed.has(called.served)))
        continue;
      const caller = this.#known.get(called.parent);
      if (caller !== undefined && caller.service !== called.service)
        this.#count(this.#note(caller.service, 'service'), called.service, [caller.series, called.series], called);
    }
    this.#known.clear();
    this.#addressed.clear();
    this.#called = [];
  }

  /** A service that has the name of a system is taken for that system. */
  #note(name: string, kind: MapNode['kind']): string {
    if (kind === 'service' || !this.#kinds.has(name)) this.#kinds.set(name, kind);
    return name;
  }

  #count(from: string, to: string, series: readonly SampledSeries[], { isError, durationNs }: Call): void {
    const key = [from, to, ...series.map(({ number }) => number)].join('\0');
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
      } satisfies OpenEdge);
    this.#edges.set(key, edge);
    edge.calls += 1;
    if (isError) edge.errors += 1;
    addToBucket(edge.durations, bucketOf(durationNs), 1);
    edge.fineDurations.add(toSingleValueHistogram(durationNs));
  }

  /** `weights`: what the spans stand for, if they are a sample. */
  result(weights: SpanWeights | null = null): JoinedCalls {
    const alike = Map.groupBy(this.#edges.values(), ({ from, to }) => `${from}\0${to}`);
    const edges = Array.from(alike.values(), (same) => joinedEdge(same as [OpenEdge, ...OpenEdge[]], weights));
    const nodes = Array.from(this.#kinds, ([name, kind]) => ({ name, kind }));
    if (weights === null) return { nodes, edges };
    // A sample also has spans of other times.
    const called = edges.filter(({ calls }) => calls > 0);
    const names = new Set(called.flatMap(({ from, to }) => [from, to]));
    return { nodes: nodes.filter(({ name }) => names.has(name)), edges: called };
  }
}

function joinedEdge(edges: readonly [OpenEdge, ...OpenEdge[]], weights: SpanWeights | null): MapEdge {
  const [{ from, to }] = edges;
  let [calls, errors] = [0, 0];
  const durations: number[] = [];
  const fineDurations = new HistogramAccumulator();
  for (const edge of edges) {
    const weight = weights?.of(edge.series) ?? 1;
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

/** The names of all that is at most `hops` calls away. */
export function nodesNear(
  at: string,
  hops: number,
  edges: readonly Pick<MapEdge, 'from' | 'to'>[],
): ReadonlySet<string> {
  const near = new Set([at]);
  for (let hop = 0; hop < hops; hop += 1) {
    const before = new Set(near);
    for (const { from, to } of edges) {
      if (before.has(from)) near.add(to);
      if (before.has(to)) near.add(from);
    }
  }
  return near;
}

/** The value of the first of these attributes that the span has, or null. */
export function systemIn(bytes: Uint8Array, ranges: AttributeRanges, keys: readonly Uint8Array[]): string | null {
  for (const key of keys)
    for (let at = 0; at < ranges.length; at += 1) {
      const [start, end] = [ranges.start[at] as number, ranges.end[at] as number];
      if (bytes[start + 1] !== key.length || !hasBytesAt(key, bytes, start + 2)) continue;
      // SDKs send short texts in this form, and it has two tags and two lengths before the text.
      if (canonicalType(bytes, start, end) === valueTypes.text)
        return decodeUtf8Range(bytes, start + 2 + key.length + 4, end);
    }
  return null;
}
