/**
 * Spreads the simulated traces across tenants that reuse each other's trace IDs. Outside the default tenant, a span ID
 * starts with the name of its tenant. The checkers can therefore tell from raw bytes to which tenant a span or log
 * record was sent, independently of what the node has recorded.
 */
import { defaultTenant } from '../../src/common/tenants.ts';
import type { NodeReadApi, TraceStore } from '../../src/service/trace-store.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import type { SeededRandom } from '../support/seeded-random.ts';
import { parseTraceKey, toTraceKey } from '../support/trace-keys.ts';
import type { ExportRequest } from './export-request.ts';
import type { SimRandom } from './platform/random.ts';

const namedTenants = ['prod', 'test'];
const tenantNames = [defaultTenant, ...namedTenants];
/** A span ID is `NAME:` followed by a counter. */
const [prefixBytes, counterBytes] = [5, 3];
/** Fraction of new traces that reuse the ID of a recent trace, if another tenant has one. */
const reuseShare = 0.7;
const recentTraceCount = 8;

/** Returns the tenant to which the span with the ID at `offset` was sent. */
export function readSpanTenant(bytes: Buffer, offset: number): string {
  const prefix = bytes.toString('latin1', offset, offset + prefixBytes);
  return namedTenants.find((tenant) => prefix === `${tenant}:`) ?? defaultTenant;
}

export class SimTenants {
  /** Null if the seed has no tenants. Every trace then belongs to the default tenant, and has no writer. */
  readonly #random: SimRandom | null;
  /** The keys of all traces, oldest first. A key is a trace ID together with its tenant. */
  readonly #traces: string[] = [];
  #spanCount = 0;

  constructor(random: SimRandom | null) {
    this.#random = random;
  }

  get isEnabled(): boolean {
    return this.#random !== null;
  }

  get names(): readonly string[] {
    return this.isEnabled ? tenantNames : [defaultTenant];
  }

  pickTenant(): string {
    return this.#random?.pick(tenantNames) ?? defaultTenant;
  }

  /** Returns the key of a new trace. Its ID is either `unusedId` or that of a trace in another tenant. */
  createTrace(unusedId: string): string {
    const random = this.#random;
    if (random === null) return unusedId;
    const tenant = this.pickTenant();
    const reusable = this.#traces
      .slice(-recentTraceCount)
      .map((key) => toTraceKey({ ...parseTraceKey(key), tenant }))
      .filter((key) => !this.#traces.includes(key));
    const isReused = reusable.length > 0 && random.chance(reuseShare);
    const key = isReused ? random.pick(reusable) : toTraceKey({ tenant, traceId: unusedId });
    this.#traces.push(key);
    return key;
  }

  /** Returns the traces of other tenants that have the same ID. */
  listTracesWithSameId(trace: string): readonly string[] {
    const { traceId } = parseTraceKey(trace);
    return this.#traces.filter((key) => key !== trace && key.startsWith(traceId));
  }

  /** Returns whether the ID of this trace is in use only in other tenants. */
  isForeign(trace: string): boolean {
    return !this.#traces.includes(trace) && this.listTracesWithSameId(trace).length > 0;
  }

  /** Creates an export of new spans. Each has its ID in the attribute `span`. */
  createExport(random: SeededRandom, trace: string, spans: number): ExportRequest {
    const { tenant, traceId } = parseTraceKey(trace);
    const { body, spanIds } = createSmallExport(random, {
      spans,
      traceId,
      hasIdAttribute: true,
      ...(tenant !== defaultTenant && { createSpanId: () => this.#createSpanId(tenant) }),
    });
    return { trace, body, spanIds };
  }

  #createSpanId(tenant: string): Buffer {
    const id = Buffer.alloc(prefixBytes + counterBytes, `${tenant}:`);
    id.writeUIntBE(this.#spanCount++, prefixBytes, counterBytes);
    return id;
  }

  /** Returns the name that a node records for the client. */
  getWriter(client: string): string | undefined {
    return this.isEnabled ? client : undefined;
  }

  /** Returns the read operations of a client of this tenant. */
  getReadApi(store: TraceStore, tenant: string): NodeReadApi {
    return store.getScopedReadApi({ services: null, ...(this.isEnabled && { tenants: new Set([tenant]) }) });
  }
}
