/**
 * Resolves the addresses that services call to the services or systems behind them. Rollups record how often a service
 * called an address, but not which service responded, so a few of the calls are sampled from the start of the newest
 * complete hour. The result is cached for that hour, which keeps the service map stable across reloads. It is
 * needed only for time ranges that are too large for call-graph-scan.ts.
 */
import { nsPerMinute, nsPerMs } from '../../common/units.ts';
import { spanKind, spanIdBytes } from '../../otlp/constants.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { Clock } from '../../platform/clock.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { decodeServiceName } from '../filter/string-predicates.ts';
import type { SpanCondition } from '../language/query.ts';
import { type SpanSlice, visitEachSpan } from '../scan/span-slice.ts';
import { search, type SearchOptions } from '../search/search.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { Visibility } from '../visibility.ts';
import { type Callee, readSystemName, systemKeys } from './call-graph.ts';

/** The calls of one service to one address. */
interface AddressCalls {
  /** Matches the caller's spans for these calls. */
  readonly spans: SpanCondition;
  /** The hours in which the service called the address, newest first. */
  readonly hours: readonly TimeRangeNs[];
}

/** An address may be served by two services in equal parts. A smaller sample would often miss one of the two. */
const minSampledCalls = 8;
/**
 * The durations of the prefixes of an hour that are tried. The shortest prefix that has enough calls is sampled. Most
 * addresses are called continuously, so the first usually suffices.
 */
const samplePrefixDurationsNs = [nsPerMinute, 10n * nsPerMinute];
/** The callee's spans arrive slightly later than the caller's. */
const lateSpanGraceNs = 2n * nsPerMinute;
const maxCacheEntries = 10_000;
const calleeKinds: ReadonlySet<number> = new Set([spanKind.server, spanKind.consumer]);

export class CalleeResolver {
  readonly #clock: Pick<Clock, 'nowMs'>;
  /** Keyed by visibility, hour and dependency. */
  readonly #cache = new BoundedCache<string, readonly Callee[]>(maxCacheEntries);

  constructor(clock: Pick<Clock, 'nowMs'>) {
    this.#clock = clock;
  }

  /** Returns undefined on a cache miss. `dependencyKey` identifies the service and address. */
  getCached(
    dependencyKey: string,
    hours: AddressCalls['hours'],
    visibility: Visibility,
  ): readonly Callee[] | undefined {
    const hour = this.#chooseHour(hours);
    return hour === undefined ? [] : this.#cache.peek(toCacheKey(dependencyKey, hour, visibility));
  }

  /** Samples the calls, and caches the result unless it may be incomplete. */
  async resolve(
    dependencyKey: string,
    { spans, hours }: AddressCalls,
    options: SearchOptions,
  ): Promise<readonly Callee[]> {
    const hour = this.#chooseHour(hours);
    if (hour === undefined) return [];
    let callees: readonly Callee[] = [];
    let toNs = hour.fromNs;
    for (const durationNs of [...samplePrefixDurationsNs, hour.toNs - hour.fromNs]) {
      toNs = hour.fromNs + durationNs;
      callees = await sampleCallees(spans, { fromNs: hour.fromNs, toNs }, options);
      if (callees.length >= minSampledCalls) break;
    }
    if (this.#isPastGracePeriod(toNs) && options.clock.monotonicMs() < options.deadlineMs)
      this.#cache.set(toCacheKey(dependencyKey, hour, options.visibility), callees);
    return callees;
  }

  #chooseHour(hours: AddressCalls['hours']): TimeRangeNs | undefined {
    return hours.find(({ toNs }) => this.#isPastGracePeriod(toNs)) ?? hours[0];
  }

  #isPastGracePeriod(toNs: bigint): boolean {
    return toNs + lateSpanGraceNs < BigInt(Math.floor(this.#clock.nowMs())) * nsPerMs;
  }
}

const toCacheKey = (dependencyKey: string, hour: TimeRangeNs, visibility: Visibility): string =>
  JSON.stringify([visibility.cacheKey, String(hour.fromNs), dependencyKey]);

async function sampleCallees(
  spans: SpanCondition,
  time: TimeRangeNs,
  options: SearchOptions,
): Promise<readonly Callee[]> {
  const matcher = compileSpanCondition(spans);
  const calleesByTraceId = new Map<string, readonly Callee[]>();
  const visit = function* (traceId: string, trace: readonly SpanSlice[]): Generator<void, void, void> {
    calleesByTraceId.set(traceId, yield* findCallees(trace, matcher));
  };
  const request = { traces: { kind: 'some', spans }, time, limit: minSampledCalls, after: null } as const;
  const traceIds: string[] = [];
  for await (const { traceId } of search(request, { ...options, visit })) traceIds.push(traceId);
  return traceIds.flatMap((traceId) => calleesByTraceId.get(traceId) ?? []);
}

interface TraceSpan {
  readonly id: string;
  readonly service: string;
  readonly kind: number;
}

/** Returns the callee of each matching call in a trace. */
function* findCallees(trace: readonly SpanSlice[], matcher: SpanMatcher): Generator<void, Callee[], void> {
  const services = new Map<BlockScope, string>();
  const calls: (TraceSpan & Omit<Callee, 'service'>)[] = [];
  /** By parent ID. Both sides of a call can share a span ID, so a server span is also a child of its own ID. */
  const children = new Map<string, TraceSpan[]>();
  const addChild = (parentId: string, span: TraceSpan): void => {
    const spans = children.get(parentId);
    if (spans === undefined) children.set(parentId, [span]);
    else spans.push(span);
  };
  yield* visitEachSpan(trace, (scope, bytes, fields) => {
    const { spanIdOffset, parentSpanIdOffset, parentSpanIdLength, kind, attributes } = fields;
    const service = services.get(scope) ?? decodeServiceName(scope);
    services.set(scope, service);
    const span = { id: bytes.toString('latin1', spanIdOffset, spanIdOffset + spanIdBytes), service, kind };
    addChild(bytes.toString('latin1', parentSpanIdOffset, parentSpanIdOffset + parentSpanIdLength), span);
    if (calleeKinds.has(kind)) addChild(span.id, span);
    if (!matcher.forScope(scope).matches(bytes, fields)) return;
    const readSystem = (keys: readonly Uint8Array[]): string | null => readSystemName(bytes, attributes, keys);
    calls.push({ ...span, database: readSystem(systemKeys.database), broker: readSystem(systemKeys.messaging) });
  });
  return calls.map(({ database, broker, ...call }) => ({
    service: findCalledService(call, children),
    database,
    broker,
  }));
}

/**
 * Returns the service that handled the call, or null. Searches breadth-first, because the calling service can have more
 * spans between the call and the callee.
 */
function findCalledService(call: TraceSpan, children: ReadonlyMap<string, readonly TraceSpan[]>): string | null {
  const ids = new Set([call.id]);
  for (const id of ids)
    for (const span of children.get(id) ?? []) {
      if (span.service !== call.service || calleeKinds.has(span.kind)) return span.service;
      ids.add(span.id);
    }
  return null;
}
