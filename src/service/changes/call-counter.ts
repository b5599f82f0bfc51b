/**
 * Adds the calls of complete traces to the call table. A span counts as failed only if none of its outgoing calls
 * failed, and as slow only if none of them was slow, so a problem is attributed to its origin rather than to every
 * caller. Outgoing calls inherit the attributes of their request, so that a slow query can be attributed to a customer.
 *
 * Each tenant has its own counter, so that its call graph and grouping attributes depend only on its own spans.
 */
import { minuteMs } from '../../common/units.ts';
import { CallTable, type WatchedOperation } from './call-table.ts';
import { ResourceKeySelector } from './resource-keys.ts';
import { RequestKeySelector } from './request-keys.ts';
import { type CallAttribute, isOutgoingCall, isRequest, type WatchedSpan } from './watched-span.ts';

/** Maximum number of callers, and of callees per caller. Service names can contain IDs, so both need a limit. */
const maxCallGraphSize = 1_000;
/** Longer span and service names are ignored, because the table and the call graph limit only their entry counts. */
const maxNameLength = 4_096;
/** Invalid parent links can form a cycle. */
const maxDepth = 64;

const failedDescendantFlag = 1;
const slowDescendantFlag = 2;

export class CallCounter {
  readonly table: CallTable;
  /** The call graph: the services that each service calls. */
  readonly callees = new Map<string, Set<string>>();
  readonly #requestKeys = new RequestKeySelector();
  readonly #resourceKeys = new ResourceKeySelector();

  /** The time of the log entry at which the last trace was added, in minutes since the Unix epoch. */
  lastMinute = 0;

  constructor(table = new CallTable()) {
    this.table = table;
  }

  /** `nowMs` is the time of the current log entry. */
  add(trace: readonly WatchedSpan[], nowMs: number): void {
    const nowMinute = Math.floor(nowMs / minuteMs);
    this.lastMinute = nowMinute;
    this.table.advanceTo(nowMinute);
    this.#requestKeys.add(trace, nowMinute);
    const operations = trace.map((span) => this.#getOperation(span));
    const isSlow = trace.map(
      ({ durationMs }, index) => durationMs > (operations[index]?.baseline.slowThresholdMs ?? Infinity),
    );
    const descendantFlags = this.#computeDescendantFlags(trace, isSlow);
    for (const [index, span] of trace.entries()) {
      const operation = operations[index];
      if (operation == null) continue;
      const minute = Math.floor(span.startMs / minuteMs);
      operation.baseline.add(span.durationMs, minute);
      this.#recordCaller(trace, span, operations);
      const call = {
        minute,
        durationMs: span.durationMs,
        hasFailed: span.hasFailed && ((descendantFlags[index] as number) & failedDescendantFlag) === 0,
        isSlow: isSlow[index] === true && ((descendantFlags[index] as number) & slowDescendantFlag) === 0,
      };
      const resourceAttributes = this.#resourceKeys.getAttributes(span.resource, nowMinute);
      const attributes = [...resourceAttributes, ...this.#getRequestAttributes(trace, index)];
      if (operation.serviceTotal !== null) this.table.add(operation.serviceTotal, attributes, call);
      this.table.add(operation, attributes, call);
    }
  }

  /**
   * Returns null if the span is neither a request nor an outgoing call, is outside the table's time range, or has a
   * name that is too long.
   */
  #getOperation(span: WatchedSpan): WatchedOperation | null {
    const isRequestSpan = isRequest(span);
    if ((!isRequestSpan && !isOutgoingCall(span)) || !this.table.coversMinute(Math.floor(span.startMs / minuteMs)))
      return null;
    const { resource, name, kind, peer } = span;
    if (name.length > maxNameLength || resource.service.length > maxNameLength) return null;
    return this.table.getOperation({
      tenant: resource.tenant,
      service: resource.service,
      name,
      kind,
      peer: isRequestSpan ? null : peer,
      isRequest: isRequestSpan,
    });
  }

  /** Returns for each span whether an outgoing call among its descendants in the same service failed or was slow. */
  #computeDescendantFlags(trace: readonly WatchedSpan[], isSlow: readonly boolean[]): Uint8Array {
    const descendantFlags = new Uint8Array(trace.length);
    for (const [index, span] of trace.entries()) {
      const flags = (span.hasFailed ? failedDescendantFlag : 0) | (isSlow[index] === true ? slowDescendantFlag : 0);
      if (flags === 0 || !isOutgoingCall(span)) continue;
      for (const ancestor of iterateAncestors(trace, index))
        descendantFlags[ancestor] = (descendantFlags[ancestor] as number) | flags;
    }
    return descendantFlags;
  }

  /** Returns the grouping attributes of the request that contains the span. */
  #getRequestAttributes(trace: readonly WatchedSpan[], index: number): readonly CallAttribute[] {
    const requestIndex = [index, ...iterateAncestors(trace, index)].find((candidate) =>
      isRequest(trace[candidate] as WatchedSpan),
    );
    return requestIndex === undefined
      ? []
      : this.#requestKeys.getAttributes((trace[requestIndex] as WatchedSpan).attributes);
  }

  #recordCaller(
    trace: readonly WatchedSpan[],
    span: WatchedSpan,
    operations: readonly (WatchedOperation | null)[],
  ): void {
    const ancestor = trace[span.parent];
    const { service } = span.resource;
    if (ancestor === undefined || ancestor.resource.service === service || !isRequest(span)) return;
    this.#recordCallee(ancestor.resource.service, service);
    const caller = operations[span.parent];
    if (caller?.isRequest === false) caller.callee = service;
  }

  /**
   * Records an edge of the call graph. If a size limit is reached, the existing edges are discarded. Edges that are
   * still active are soon recorded again.
   */
  #recordCallee(caller: string, callee: string): void {
    if (caller.length > maxNameLength) return;
    const callees = this.callees.get(caller);
    if (callees?.has(callee) === true) return;
    if (callees !== undefined && callees.size < maxCallGraphSize) {
      callees.add(callee);
      return;
    }
    if (this.callees.size >= maxCallGraphSize) this.callees.clear();
    this.callees.set(caller, new Set([callee]));
  }
}

/** Yields the indexes of a span's ancestors in the same service, nearest first, up to the enclosing request. */
function* iterateAncestors(trace: readonly WatchedSpan[], index: number): Generator<number, void, void> {
  const startSpan = trace[index] as WatchedSpan;
  let span = startSpan;
  for (let depth = 0; depth < maxDepth && !isRequest(span); depth += 1) {
    const { parent } = span;
    const ancestor = trace[parent];
    if (ancestor === undefined || ancestor.resource.service !== startSpan.resource.service) return;
    yield parent;
    span = ancestor;
  }
}
