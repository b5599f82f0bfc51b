/**
 * Computes the retention period of each trace in a set of blocks (--archive-keep). All spans and log records of a trace
 * are kept together, for the longest period among the rules of the services that sent them. Traces of different
 * tenants are independent, even if they have the same ID.
 */
import { readTenant } from '../../otlp/provenance.ts';
import { readServiceName } from '../../otlp/span-fields.ts';
import type { Codec } from '../../platform/codec.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import { type Fingerprint, FingerprintTable } from '../../store/blocks/fingerprint.ts';
import { type BlockScope, getScope } from '../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../store/blocks/span-cursor.ts';
import type { KeepRule } from '../../store/log/archive-record.ts';
import { findKeepDays } from '../../store/log/keep-rules.ts';

/** A trace that matches no rule is kept forever. */
const unlimitedDays = Infinity;

interface TenantTraces {
  readonly traces: FingerprintTable;
  /** Retention in days, indexed by the trace's number in `traces`. */
  readonly daysByTrace: number[];
}

export class TraceRetention {
  readonly #tracesByTenant = new Map<string, TenantTraces>();
  readonly #rules: readonly KeepRule[];

  constructor(rules: readonly KeepRule[]) {
    this.#rules = rules;
  }

  /** The distinct retention periods, shortest first. */
  get distinctRetentionDays(): readonly number[] {
    const periods = this.#tracesByTenant.values().flatMap(({ daysByTrace }) => daysByTrace);
    return [...new Set(periods)].toSorted((a, b) => a - b);
  }

  getRetentionDays(trace: Fingerprint, tenant: string): number {
    const tenantTraces = this.#tracesByTenant.get(tenant);
    return tenantTraces?.daysByTrace[tenantTraces.traces.find(trace)] ?? unlimitedDays;
  }

  /** Throws `CorruptionError` for a corrupt block. */
  addBlock(payload: Uint8Array, codec: Codec): void {
    this.#applyRules(payload, codec, (traces, fingerprint) => traces.add(fingerprint));
  }

  /** Adds a block adjacent to the range being archived. It affects only the traces that `addBlock` has seen. */
  addAdjacentBlock(payload: Uint8Array, codec: Codec): void {
    this.#applyRules(payload, codec, (traces, fingerprint) => traces.find(fingerprint));
  }

  #applyRules(
    payload: Uint8Array,
    codec: Codec,
    getTraceNumber: (traces: FingerprintTable, fingerprint: Fingerprint) => number,
  ): void {
    const resolvedScopes: (TenantTraces & { readonly days: number })[] = [];
    for (const { fingerprint, raw, start, end, scopes } of new BlockReader(payload, codec).slices()) {
      const cursor = new SpanCursor(raw, start, end);
      while (cursor.next()) {
        const { traces, daysByTrace, days } = (resolvedScopes[cursor.scope] ??= this.#resolveScope(
          getScope(scopes, cursor.scope),
        ));
        const traceNumber = getTraceNumber(traces, fingerprint);
        if (traceNumber >= 0) daysByTrace[traceNumber] = Math.max(daysByTrace[traceNumber] ?? 0, days);
      }
    }
  }

  /** Returns the traces of the scope's tenant, and the period of the rule that applies to the scope. */
  #resolveScope(scope: BlockScope): TenantTraces & { readonly days: number } {
    const tenant = readTenant(scope);
    const tenantTraces = this.#tracesByTenant.get(tenant) ?? { traces: new FingerprintTable(), daysByTrace: [] };
    this.#tracesByTenant.set(tenant, tenantTraces);
    const service = Buffer.from(readServiceName(scope.resourceBytes)).toString();
    return { ...tenantTraces, days: findKeepDays(this.#rules, tenant, service) };
  }
}

/** Formats a retention period for the `keep=` part of a file name. */
export const formatRetention = (retentionDays: number): string =>
  retentionDays === unlimitedDays ? 'always' : `${retentionDays}d`;
