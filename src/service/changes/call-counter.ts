/**
 * Counts the calls of whole traces. A request fails or is slow only if none of the calls that it made was, so a fault counts where
 * it began, and not in every caller. Calls take the attributes of the request that made them, so a slow query has a tenant.
 */
import { minuteMs } from '../../common/units.ts';
import { CallTable, type CountedCall, type Operation } from './call-table.ts';
import { PlaceKeys } from './place-keys.ts';
import { RequestKeys } from './request-keys.ts';
import { type CallAttribute, isCall, isRequest, type WatchedSpan } from './watched-span.ts';

/** Services that are remembered as callers, and of each the ones that it calls. Names of services can be made of ids. */
const calleesMax = 1_000;
/** Parents can form a circle by mistake. */
const depthMax = 64;

const failedBelow = 1;
const slowBelow = 2;

export class CallCounter {
  readonly table = new CallTable();
  /** Which services call which others, by the caller. */
  readonly callees = new Map<string, Set<string>>();
  readonly #requestKeys = new RequestKeys();
  readonly #placeKeys = new PlaceKeys();

  /** `nowMs`: the time of the log. */
  add(trace: readonly WatchedSpan[], nowMs: number): void {
    const nowMinute = Math.floor(nowMs / minuteMs);
    this.table.reach(nowMinute);
    this.#requestKeys.add(trace, nowMinute);
    const operations = trace.map((span) => this.#operationOf(span));
    const isSlow = trace.map(({ tookMs }, at) => tookMs > (operations[at]?.usual.limitMs ?? Infinity));
    const below = this.#faultsBelow(trace, isSlow);
    for (const [at, span] of trace.entries()) {
      const operation = operations[at];
      if (operation == null) continue;
      const minute = Math.floor(span.startMs / minuteMs);
      operation.usual.add(span.tookMs, minute);
      this.#noteCaller(trace, span, operations);
      const call = {
        minute,
        tookMs: span.tookMs,
        hasFailed: span.hasFailed && ((below[at] as number) & failedBelow) === 0,
        isSlow: isSlow[at] === true && ((below[at] as number) & slowBelow) === 0,
      };
      this.#count(
        operation,
        [...this.#placeKeys.valuesOf(span.place, nowMinute), ...this.#attributesOf(trace, at)],
        call,
      );
    }
  }

  #count(operation: Operation, attributes: readonly CallAttribute[], call: CountedCall): void {
    if (operation.whole !== null) this.table.add(operation.whole, attributes, call);
    this.table.add(operation, attributes, call);
  }

  /** null: the span does not count. */
  #operationOf(span: WatchedSpan): Operation | null {
    const isAsked = isRequest(span);
    if ((!isAsked && !isCall(span)) || !this.table.counts(Math.floor(span.startMs / minuteMs))) return null;
    const { place, name, kind, to } = span;
    return this.table.operation({ service: place.service, name, kind, to: isAsked ? null : to, isRequest: isAsked });
  }

  /** For each span: whether a call that it made, directly or not, has failed or was slow. */
  #faultsBelow(trace: readonly WatchedSpan[], isSlow: readonly boolean[]): Uint8Array {
    const below = new Uint8Array(trace.length);
    for (const [at, span] of trace.entries()) {
      const fault = (span.hasFailed ? failedBelow : 0) | (isSlow[at] === true ? slowBelow : 0);
      if (fault === 0 || !isCall(span)) continue;
      for (const above of spansAbove(trace, at)) below[above] = (below[above] as number) | fault;
    }
    return below;
  }

  /** Those of the request that a span belongs to. */
  #attributesOf(trace: readonly WatchedSpan[], at: number): readonly CallAttribute[] {
    const request = [at, ...spansAbove(trace, at)].find((one) => isRequest(trace[one] as WatchedSpan));
    return request === undefined ? [] : this.#requestKeys.valuesOf((trace[request] as WatchedSpan).attributes);
  }

  #noteCaller(trace: readonly WatchedSpan[], span: WatchedSpan, operations: readonly (Operation | null)[]): void {
    const above = trace[span.parent];
    const { service } = span.place;
    if (above === undefined || above.place.service === service || !isRequest(span)) return;
    this.#noteCallee(above.place.service, service);
    const caller = operations[span.parent];
    if (caller?.isRequest === false) caller.callee = service;
  }

  /** Once there are too many, all are forgotten: those that still call each other are soon known again. */
  #noteCallee(caller: string, callee: string): void {
    const known = this.callees.get(caller);
    if (known?.has(callee) === true) return;
    if (known !== undefined && known.size < calleesMax) {
      known.add(callee);
      return;
    }
    if (this.callees.size >= calleesMax) this.callees.clear();
    this.callees.set(caller, new Set([callee]));
  }
}

/** The spans of the same service that a span is a part of, the nearest first. */
function* spansAbove(trace: readonly WatchedSpan[], at: number): Generator<number, void, void> {
  const first = trace[at] as WatchedSpan;
  let span = first;
  for (let depth = 0; depth < depthMax && !isRequest(span); depth += 1) {
    const { parent } = span;
    const above = trace[parent];
    if (above === undefined || above.place.service !== first.place.service) return;
    yield parent;
    span = above;
  }
}
