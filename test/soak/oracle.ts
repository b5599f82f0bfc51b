/**
 * Tracks what the cluster has acknowledged, and compares it with lookups, events and archive files. Every check throws
 * on a violation. Memory is allocated once, at five bytes per trace, because the workload regenerates the content.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  type Item,
  parsePosition,
  parseTraceNumber,
  recordsPerTrace,
  type Signal,
  spansPerTrace,
  tenants,
  type TraceRef,
  type Workload,
} from './workload.ts';

const flags = {
  sent: 1,
  /** The exports of its spans and of its log records were both acknowledged. */
  acknowledged: 2,
  lookedUp: 4,
  /** A NATS event has listed the trace. */
  announced: 8,
  /** A deletion was requested, so the trace may be present or absent until that deletion is acknowledged. */
  deleting: 16,
  deleted: 32,
};
type Flag = keyof typeof flags;

const itemsPerTrace = spansPerTrace + recordsPerTrace;
if (itemsPerTrace > 32) throw new Error('the items of a trace must fit in a 32-bit mask');

export class Oracle {
  readonly workload: Workload;
  readonly #flags: Uint8Array;
  /** One bit for each span and record that was found in an archive file. */
  readonly #archivedMasks: Uint32Array;

  constructor(workload: Workload, tracesPerTenant: number) {
    this.workload = workload;
    this.#flags = new Uint8Array(tracesPerTenant * tenants.length);
    this.#archivedMasks = new Uint32Array(this.#flags.length);
  }

  mark(trace: TraceRef, flag: Flag): void {
    this.#flags[toSlot(trace)] = (this.#flags[toSlot(trace)] ?? 0) | flags[flag];
  }

  has(trace: TraceRef, flag: Flag): boolean {
    return ((this.#flags[toSlot(trace)] ?? 0) & flags[flag]) !== 0;
  }

  *listTraces(flag: Flag): Generator<TraceRef, void, void> {
    for (let number = 0; number < this.#flags.length / tenants.length; number += 1)
      for (const tenant of tenants) if (this.has({ tenant, number }, flag)) yield { tenant, number };
  }

  formatTrace(trace: TraceRef): string {
    return `trace ${this.workload.getTraceId(trace)} of tenant ${trace.tenant}`;
  }

  /** `wasDeleted` is whether the trace's deletion had been acknowledged when the read began. */
  checkLookup(trace: TraceRef, signal: Signal, items: readonly Item[], wasDeleted: boolean): void {
    const subject = `a lookup of ${this.formatTrace(trace)}`;
    if (wasDeleted && items.length > 0) throw new Error(`${subject} returned deleted ${signal}`);
    const missing = new Map(this.workload.listItems(trace, signal).map((item) => [item.spanId, item]));
    for (const item of items) {
      if (!isDeepStrictEqual(item, missing.get(item.spanId)))
        throw new Error(`${subject} returned a duplicate, altered or foreign item: ${JSON.stringify(item)}`);
      missing.delete(item.spanId);
    }
    if (missing.size > 0 && !this.has(trace, 'deleting'))
      throw new Error(`${subject} is missing acknowledged ${signal}: ${[...missing.keys()].join(' ')}`);
  }

  recordEvent(tenant: string, traceId: string): void {
    this.mark(this.findSentTrace('a NATS event', tenant, traceId), 'announced');
  }

  /** Call this only after all deletions have been purged. A retried export may be archived twice. */
  recordArchived(item: Item, signal: Signal): void {
    const trace = this.findSentTrace('the archive', item.tenant, item.traceId);
    if (this.has(trace, 'deleted')) throw new Error(`the archive contains the deleted ${this.formatTrace(trace)}`);
    const position = parsePosition(item.spanId);
    const [firstBit, count] = signal === 'spans' ? [0, spansPerTrace] : [spansPerTrace, recordsPerTrace];
    if (position >= count || !isDeepStrictEqual(item, this.workload.createItem(trace, signal, position)))
      throw new Error(`the archive contains an altered or foreign item: ${JSON.stringify(item)}`);
    this.#archivedMasks[toSlot(trace)] = (this.#archivedMasks[toSlot(trace)] ?? 0) | (1 << (firstBit + position));
  }

  /** Checks that each acknowledged trace was deleted, or else looked up, announced and archived in full. */
  checkCompleteness(): void {
    for (const trace of this.listTraces('acknowledged')) {
      if (this.has(trace, 'deleted')) continue;
      if (!this.has(trace, 'lookedUp')) throw new Error(`${this.formatTrace(trace)} was never looked up`);
      if (!this.has(trace, 'announced')) throw new Error(`no NATS event lists ${this.formatTrace(trace)}`);
      if (this.#archivedMasks[toSlot(trace)] !== 2 ** itemsPerTrace - 1)
        throw new Error(`the archive is missing acknowledged spans or records of ${this.formatTrace(trace)}`);
    }
  }

  findSentTrace(source: string, tenantName: string, traceId: string): TraceRef {
    const tenant = tenants.find((name) => name === tenantName);
    const trace = tenant === undefined ? null : { tenant, number: parseTraceNumber(traceId) };
    if (trace === null || !this.has(trace, 'sent') || this.workload.getTraceId(trace) !== traceId)
      throw new Error(`${source} contains trace ${traceId} of tenant ${tenantName}, which was never sent`);
    return trace;
  }
}

const toSlot = ({ tenant, number }: TraceRef): number => number * tenants.length + tenants.indexOf(tenant);
