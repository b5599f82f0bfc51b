/**
 * Pairs the two sides of calls as their spans arrive, in any order and with bounded memory. It attributes a call as the
 * service map does (src/query/service-map/), but reports a message as a call from its producer, as Tempo does.
 */
import { limits } from '../../common/limits.ts';
import { removePort } from '../../otlp/span-peer.ts';
import type { Clock } from '../../platform/clock.ts';
import type { SpanLabels } from '../../query/service-map/call-labels.ts';
import { KnownPeers } from '../../query/service-map/known-peers.ts';
import { formatAddressName } from '../../query/service-map/map-nodes.ts';
import type { JoinRole } from '../../query/service-map/span-join.ts';

/** Identifies a span within the cluster. The default tenant uses numbers, which are cheaper as map keys. */
export type SpanKey = number | string;

export interface CallSide extends Pick<SpanLabels, 'tenant' | 'service' | 'isError'> {
  readonly durationMs: number;
}

export interface ArrivingSpan
  extends CallSide, Pick<SpanLabels, 'peer' | 'isServer'>, Pick<JoinRole, 'isCallee' | 'part'> {
  readonly isClient: boolean;
  readonly key: SpanKey;
  /** Null for a root span. */
  readonly parentKey: SpanKey | null;
}

/** The values of Tempo's `connection_type` label. */
export type ConnectionType = '' | 'database' | 'messaging_system' | 'virtual_node';

export interface CallPairingOptions {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly onCall: (client: CallSide, server: CallSide, connectionType: ConnectionType) => void;
  /** Overrides the number of spans in one generation, for tests. */
  readonly generationSize?: number | undefined;
}

interface TrackedSpan {
  readonly span: ArrivingSpan;
  readonly seenAtMs: number;
  /** As a caller: `paired` once a callee's span has arrived, or `counted` if the call was counted without one. */
  state: 'open' | 'paired' | 'counted';
  /** As a callee: whether it has been reported. */
  isReported: boolean;
}

/** A span that waits for its ancestor `depth` levels above it. */
interface Descendant {
  readonly tracked: TrackedSpan;
  readonly depth: number;
}

/** The size of one generation of spans, and the maximum number of pending calls of each kind. */
const maxTrackedSpans = 100_000;
/** How long a call waits for the callee's span. */
const pairingTimeoutMs = 30_000;
const maxCalleeDepth = 8;

export class CallPairing {
  readonly #options: CallPairingOptions;
  readonly #spans: GenerationalMap<TrackedSpan>;
  /** By the key of the ancestor that has not arrived. */
  readonly #descendants: GenerationalMap<Descendant[]>;
  /** Calls to peers, oldest first. Databases rarely answer, so their many calls must not crowd out the others. */
  readonly #pendingCalls: Record<'database' | 'other', TrackedSpan[]> = { database: [], other: [] };
  #knownPeers = new KnownPeers();
  /** By tenant and queue. Null if several services send to it. */
  readonly #producers = new Map<string, string | null>();

  constructor(options: CallPairingOptions) {
    const { generationSize = maxTrackedSpans } = options;
    this.#options = options;
    this.#spans = new GenerationalMap(generationSize);
    this.#descendants = new GenerationalMap(generationSize);
  }

  addService(tenant: string, service: string): void {
    // The addresses of pods keep changing, so start over instead of keeping the oldest.
    if (this.#knownPeers.size >= 2 * limits.serviceGraphSeriesMax) this.#knownPeers = new KnownPeers();
    this.#knownPeers.addService(tenant, service);
  }

  add(span: ArrivingSpan): void {
    const { key, parentKey, peer } = span;
    const tracked: TrackedSpan = { span, seenAtMs: this.#options.clock.nowMs(), state: 'open', isReported: false };
    const namesake = this.#spans.get(key);
    // If both sides of a call have one span ID, the callee is the child of the other, and the parent of the rest.
    const otherSide = namesake?.span.isCallee === !span.isCallee ? namesake : null;
    if (otherSide === null || span.isCallee) this.#spans.set(key, tracked);
    if (otherSide === null) for (const descendant of this.#descendants.get(key) ?? []) this.#link(tracked, descendant);
    else if (span.isCallee) this.#link(otherSide, { tracked, depth: 1 });
    else this.#link(tracked, { tracked: otherSide, depth: 1 });

    if (peer?.kind === 'to-queue') this.#addProducer(span);
    if (parentKey === null && span.part === 'receiver') this.#reportDelivery(span);
    if (parentKey !== null && (otherSide === null || !span.isCallee)) this.#linkTo(parentKey, { tracked, depth: 1 });
    if (!span.isClient || peer === null || span.part === 'receiver' || tracked.state !== 'open') return;
    this.#pendingCalls[peer.kind === 'database' ? 'database' : 'other'].push(tracked);
  }

  #linkTo(ancestorKey: SpanKey, descendant: Descendant): void {
    const ancestor = this.#spans.get(ancestorKey);
    if (ancestor === undefined) this.#descendants.append(ancestorKey, descendant);
    else this.#link(ancestor, descendant);
  }

  #link(ancestor: TrackedSpan, { tracked, depth }: Descendant): void {
    const caller = ancestor.span;
    const callee = tracked.span;
    if (depth === 1 && !callee.isCallee && callee.service === caller.service) return;
    const isMessage = callee.part === 'receiver' || caller.part === 'sender' || (callee.isCallee && !callee.isServer);
    const isCall = callee.part !== 'receiver' && caller.part !== 'sender' && caller.part !== 'receiver';
    const isAnswer = isCall && caller.part === 'addressed-call';
    if (isAnswer) this.#knownPeers.addAnswer(caller, callee.service);
    // A call that was counted before this span arrived is not counted again.
    if (depth === 1 && ancestor.state !== 'counted' && !tracked.isReported) {
      tracked.isReported = true;
      this.#options.onCall(caller, callee, isMessage ? 'messaging_system' : '');
    }
    if (ancestor.state === 'open' && (isAnswer || (depth === 1 && caller.part === 'sender'))) ancestor.state = 'paired';
    if (isCall && !caller.isCallee && caller.parentKey !== null && depth < maxCalleeDepth)
      this.#linkTo(caller.parentKey, { tracked, depth: depth + 1 });
  }

  #addProducer({ tenant, service, peer }: ArrivingSpan): void {
    if (this.#producers.size >= limits.serviceGraphSeriesMax) this.#producers.clear();
    const queue = JSON.stringify([tenant, peer?.name]);
    if (this.#producers.getOrInsert(queue, service) !== service) this.#producers.set(queue, null);
  }

  /** A consumer that starts a trace of its own is connected to the only producer of its queue, or else to the queue. */
  #reportDelivery(span: ArrivingSpan): void {
    const queue = span.peer?.name ?? '';
    const service = this.#producers.get(JSON.stringify([span.tenant, queue])) ?? queue;
    this.#options.onCall({ ...span, service }, span, 'messaging_system');
  }

  /** Counts the calls whose callee span did not arrive in time. */
  flush(): void {
    const cutoffMs = this.#options.clock.nowMs() - pairingTimeoutMs;
    for (const calls of Object.values(this.#pendingCalls)) {
      const firstUnexpiredIndex = calls.findIndex(({ seenAtMs }) => seenAtMs > cutoffMs);
      const expiredCount = firstUnexpiredIndex < 0 ? calls.length : firstUnexpiredIndex;
      for (const call of calls.splice(0, Math.max(expiredCount, calls.length - maxTrackedSpans)))
        if (call.state === 'open') this.#reportUnanswered(call);
    }
  }

  #reportUnanswered(call: TrackedSpan): void {
    call.state = 'counted';
    const { span } = call;
    const report = (service: string, type: ConnectionType): void =>
      this.#options.onCall(span, { ...span, service }, type);
    const name = span.peer?.name ?? '';
    const callee = this.#knownPeers.findCallee(span);
    if (callee !== null) report(callee, '');
    else if (span.peer?.kind === 'database') report(span.peer.system ?? name, 'database');
    else if (span.part === 'sender') report(name, 'messaging_system');
    else {
      const host = removePort(name);
      report(
        formatAddressName(span.service, this.#knownPeers.hasService(span.tenant, host) ? name : host),
        'virtual_node',
      );
    }
  }
}

/** A two-generation map that retains an entry for at least `generationSize` writes, and at most twice as many. */
class GenerationalMap<Value> {
  #currentGeneration = new Map<SpanKey, Value>();
  #previousGeneration = new Map<SpanKey, Value>();
  readonly #generationSize: number;
  #writeCount = 0;

  constructor(generationSize: number) {
    this.#generationSize = generationSize;
  }

  get(key: SpanKey): Value | undefined {
    return this.#currentGeneration.get(key) ?? this.#previousGeneration.get(key);
  }

  set(key: SpanKey, value: Value): void {
    this.#currentGeneration.set(key, value);
    this.#countWrite();
  }

  /** Adds an item to a list. The list stays in its generation, so that it cannot grow forever. */
  append<Item>(this: GenerationalMap<Item[]>, key: SpanKey, item: Item): void {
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
