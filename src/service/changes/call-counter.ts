/**
 * Adds the calls of complete traces to the call table. A span counts as failed only if none of its outgoing calls
 * failed, and as slow only if none of them was slow, so a problem is attributed to its origin rather than to every
 * caller. Outgoing calls inherit the attributes of their request, so that a slow query can be attributed to a customer.
 *
 * A caller can also fail because of a callee without a failed outgoing call, for example if it has no client spans. A
 * failed or slow request is therefore also counted under each dependency that failed or was slow during it.
 *
 * Each tenant has its own counter, so that its call graph and grouping attributes depend only on its own spans.
 */
import { minuteMs } from '../../common/units.ts';
import { type CallObservation, CallTable, type WatchedOperation } from './call-table.ts';
import { OutlierTracker, selectOutliers } from './outlier-values.ts';
import { ResourceKeySelector } from './resource-keys.ts';
import { RequestKeySelector } from './request-keys.ts';
import {
  type CallAttribute,
  type HashedAttribute,
  isOutgoingCall,
  isRequest,
  noParent,
  toCalleeAttribute,
  toPeerAttribute,
  type WatchedSpan,
} from './watched-span.ts';

/** Maximum number of callers, and of callees per caller. Service names can contain IDs, so both need a limit. */
const maxCallGraphSize = 1_000;
/** Longer span and service names are ignored, because the table and the call graph limit only their entry counts. */
const maxNameLength = 4_096;
/** Invalid parent links can form a cycle. */
const maxDepth = 64;

/** Limits the rows to which one call is added. */
const maxDependenciesPerRequest = 16;

/** What the calls of one request have in common. */
interface RequestContext {
  readonly attributes: readonly CallAttribute[];
  readonly outlierCandidates: readonly HashedAttribute[];
  /** The dependencies that failed or were slow. */
  readonly dependencies: CallAttribute[];
}

const noRequest: RequestContext = { attributes: [], outlierCandidates: [], dependencies: [] };

const failedDescendantFlag = 1;
const slowDescendantFlag = 2;

export class CallCounter {
  readonly table: CallTable;
  /** The call graph: the services that each service calls. */
  readonly callees = new Map<string, Set<string>>();
  readonly #outliers: OutlierTracker;
  readonly #requestKeys = new RequestKeySelector();
  readonly #resourceKeys = new ResourceKeySelector();

  /** The time of the log entry at which the last trace was added, in minutes since the Unix epoch. */
  lastMinute = 0;

  constructor(table = new CallTable(), outliers = new OutlierTracker(table)) {
    this.table = table;
    this.#outliers = outliers;
  }

  /** `nowMs` is the time of the current log entry. */
  add(trace: readonly WatchedSpan[], nowMs: number): void {
    const nowMinute = Math.floor(nowMs / minuteMs);
    this.lastMinute = nowMinute;
    this.table.advanceTo(nowMinute);
    this.#requestKeys.add(trace, nowMinute);
    this.#outliers.startTrace(nowMinute);
    const operations = trace.map((span) => this.#getOperation(span));
    const isSlow = trace.map(
      ({ durationMs }, index) => durationMs > (operations[index]?.baseline.slowThresholdMs ?? Infinity),
    );
    const descendantFlags = this.#computeDescendantFlags(trace, isSlow);
    const requests = this.#findRequests(trace);
    for (const [index, span] of trace.entries())
      if (span.hasFailed || isSlow[index] === true) markDependency(trace, index, operations[index] ?? null, requests);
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
      const request = requests[index] ?? noRequest;
      // An outgoing call can be canceled because another one failed, but it is not slowed down by it.
      const isTroubled = span.hasFailed || (operation.isRequest && isSlow[index] === true);
      const attributes = [...resourceAttributes, ...request.attributes, ...(isTroubled ? request.dependencies : [])];
      if (operation.serviceTotal !== null) this.#count(operation.serviceTotal, attributes, request, call);
      this.#count(operation, attributes, request, call);
      if (!operation.isEvicted) this.#outliers.add(operation, request.outlierCandidates, call);
    }
  }

  #count(
    operation: WatchedOperation,
    attributes: readonly CallAttribute[],
    { outlierCandidates }: RequestContext,
    call: CallObservation,
  ): void {
    const outliers = selectOutliers(operation, outlierCandidates);
    this.table.add(operation, outliers.length === 0 ? attributes : [...attributes, ...outliers], call);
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
      for (let depth = 0, ancestor = index; depth < maxDepth; depth += 1) {
        ancestor = findLocalParent(trace, ancestor);
        if (ancestor === noParent) break;
        descendantFlags[ancestor] = (descendantFlags[ancestor] as number) | flags;
      }
    }
    return descendantFlags;
  }

  /** Returns for each span the request that contains it, if any. */
  #findRequests(trace: readonly WatchedSpan[]): (RequestContext | undefined)[] {
    const requests = trace.map((span): RequestContext | undefined =>
      isRequest(span)
        ? {
            attributes: this.#requestKeys.getAttributes(span.attributes),
            outlierCandidates: this.#requestKeys.getOutlierCandidates(span.attributes),
            dependencies: [],
          }
        : undefined,
    );
    for (let index = 0; index < trace.length; index += 1)
      for (let depth = 0, ancestor = index; depth < maxDepth && requests[index] === undefined; depth += 1) {
        ancestor = findLocalParent(trace, ancestor);
        if (ancestor === noParent) break;
        requests[index] = requests[ancestor];
      }
    return requests;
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

/** Records a failed or slow span in the request that depends on it, if it is either side of a call. */
function markDependency(
  trace: readonly WatchedSpan[],
  index: number,
  operation: WatchedOperation | null,
  requests: readonly (RequestContext | undefined)[],
): void {
  if (operation === null) return;
  const mark = (request: RequestContext | undefined, dependency: CallAttribute): void => {
    if (request === undefined || request.dependencies.length === maxDependenciesPerRequest) return;
    if (!request.dependencies.some(({ id }) => id === dependency.id)) request.dependencies.push(dependency);
  };
  const { service, peer, callee } = operation;
  if (operation.isRequest) {
    const { parent } = trace[index] as WatchedSpan;
    if (trace[parent]?.resource.service !== service) mark(requests[parent], toCalleeAttribute(service));
    return;
  }
  mark(requests[index], toPeerAttribute(peer));
  if (callee !== null) mark(requests[index], toCalleeAttribute(callee));
}

/** Returns the index of a span's parent within the same request, or `noParent`. */
function findLocalParent(trace: readonly WatchedSpan[], index: number): number {
  const span = trace[index] as WatchedSpan;
  return !isRequest(span) && trace[span.parent]?.resource.service === span.resource.service ? span.parent : noParent;
}
