/**
 * What is behind the addresses that services call. Rows say how often a service called an address, and not who answered there.
 * The traces of a few of its calls do, from the beginning of the newest hour that is over. The answer is remembered for that hour, so
 * a map is the same after each reload.
 */
import { nsPerMinute, nsPerMs } from '../../common/units.ts';
import { readServiceName, SpanFields } from '../../otlp/span-fields.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import type { SpanCondition } from '../language/query.ts';
import type { SpanSlice } from '../scan/trace-spans.ts';
import { search, type SearchOptions } from '../search/search.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { Visibility } from '../visibility.ts';
import { systemIn, systemKeys } from './service-map.ts';

/** What a call found at an address. */
export interface Answerer {
  /** null: no other service has a span below the call. */
  readonly service: string | null;
  /** What the caller says of the database or the broker. */
  readonly database: string | null;
  readonly broker: string | null;
}

/** Calls of a service to one address. */
interface AddressedCalls {
  readonly spans: SpanCondition;
  /** Those with such calls, the newest first. */
  readonly hours: readonly TimeRangeNs[];
}

/** Half of the calls to an address can go to another service. With fewer traces, one of the two would often be missed. */
const callsMin = 8;
/** The first of these parts of the hour with enough calls is looked at: most addresses are called all the time. */
const partsNs = [nsPerMinute, 10n * nsPerMinute];
/** Spans of the other side come a little later than the call. */
const settledNs = 2n * nsPerMinute;
const keptMax = 10_000;
const spansPerStep = 64;
/** Spans of servers and consumers. */
const served: ReadonlySet<number> = new Set([2, 5]);

export class CalledNames {
  readonly #clock: Pick<Clock, 'nowMs'>;
  /** By client, hour and name. */
  readonly #known = new BoundedCache<string, readonly Answerer[]>(keptMax);

  constructor(clock: Pick<Clock, 'nowMs'>) {
    this.#clock = clock;
  }

  /** Who answered some of these calls, if that was found before. `name` tells them from others. */
  known(name: string, hours: AddressedCalls['hours'], visibility: Visibility): readonly Answerer[] | undefined {
    const hour = this.#hourOf(hours);
    return hour === undefined ? [] : this.#known.peek(keyOf(name, hour, visibility));
  }

  /** Looks for them. */
  async answerers(
    name: string,
    { spans, hours }: AddressedCalls,
    options: SearchOptions,
  ): Promise<readonly Answerer[]> {
    const hour = this.#hourOf(hours);
    if (hour === undefined) return [];
    let found: readonly Answerer[] = [];
    let toNs = hour.fromNs;
    for (const lengthNs of [...partsNs, hour.toNs - hour.fromNs]) {
      toNs = hour.fromNs + lengthNs;
      found = await answerersIn(spans, { fromNs: hour.fromNs, toNs }, options);
      if (found.length >= callsMin) break;
    }
    if (this.#isSettled(toNs) && options.clock.monotonicMs() < options.untilMs)
      this.#known.set(keyOf(name, hour, options.visibility), found);
    return found;
  }

  #hourOf(hours: AddressedCalls['hours']): TimeRangeNs | undefined {
    return hours.find(({ toNs }) => this.#isSettled(toNs)) ?? hours[0];
  }

  #isSettled(toNs: bigint): boolean {
    return toNs + settledNs < BigInt(Math.floor(this.#clock.nowMs())) * nsPerMs;
  }
}

const keyOf = (name: string, hour: TimeRangeNs, visibility: Visibility): string =>
  JSON.stringify([visibility.cacheKey, String(hour.fromNs), name]);

async function answerersIn(
  spans: SpanCondition,
  time: TimeRangeNs,
  options: SearchOptions,
): Promise<readonly Answerer[]> {
  const matcher = compileSpanCondition(spans);
  const byTrace = new Map<string, readonly Answerer[]>();
  const visit = function* (traceId: string, trace: readonly SpanSlice[]): Generator<void, void, void> {
    byTrace.set(traceId, yield* answering(trace, matcher));
  };
  const found = search({ traces: { kind: 'some', spans }, time, limit: callsMin, after: null }, { ...options, visit });
  const answerers: Answerer[] = [];
  for (let step = await found.next(); step.done !== true; step = await found.next())
    answerers.push(...(byTrace.get(step.value.traceId) ?? []));
  return answerers;
}

interface TraceSpan {
  readonly id: string;
  readonly service: string;
  readonly kind: number;
}

/** Who answered the calls in a trace. A job that can pause. */
function* answering(trace: readonly SpanSlice[], matcher: SpanMatcher): Generator<void, Answerer[], void> {
  const fields = new SpanFields();
  const services = new Map<Scope, string>();
  const calls: (TraceSpan & Omit<Answerer, 'service'>)[] = [];
  /** By the id of their parent. Some clients use one id for both sides of a call: then the other side is below the call, too. */
  const below = new Map<string, TraceSpan[]>();
  const put = (parent: string, span: TraceSpan): void => {
    const spans = below.get(parent);
    if (spans === undefined) below.set(parent, [span]);
    else spans.push(span);
  };
  for (const [at, { scope, bytes, start, end }] of trace.entries()) {
    if (at % spansPerStep === 0) yield;
    fields.read(bytes, start, end);
    const { spanIdOffset, parentSpanIdOffset, parentSpanIdLength, kind, attributes } = fields;
    const service = services.get(scope) ?? Buffer.from(readServiceName(scope.resourceBytes)).toString();
    services.set(scope, service);
    const span = { id: bytes.toString('latin1', spanIdOffset, spanIdOffset + 8), service, kind };
    put(bytes.toString('latin1', parentSpanIdOffset, parentSpanIdOffset + parentSpanIdLength), span);
    if (served.has(kind)) put(span.id, span);
    if (!matcher.forScope(scope).matches(bytes, fields)) continue;
    const systemOf = (keys: readonly Uint8Array[]): string | null => systemIn(bytes, attributes, keys);
    calls.push({ ...span, database: systemOf(systemKeys.database), broker: systemOf(systemKeys.messaging) });
  }
  return calls.map(({ database, broker, ...call }) => ({ service: serviceBelow(call, below), database, broker }));
}

/** The caller can have further spans between its call and the other side. */
function serviceBelow(call: TraceSpan, below: ReadonlyMap<string, readonly TraceSpan[]>): string | null {
  const ids = new Set([call.id]);
  for (const id of ids)
    for (const span of below.get(id) ?? []) {
      if (span.service !== call.service || served.has(span.kind)) return span.service;
      ids.add(span.id);
    }
  return null;
}
