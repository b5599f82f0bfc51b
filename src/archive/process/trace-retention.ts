/**
 * Computes the retention period of each trace in a set of blocks (--archive-keep). All spans and log records of a trace
 * are kept together, for the longest period among the rules of the services that sent them, and the query rules
 * (--archive-rules) that one of them matches. Traces of different tenants are independent, even if they have the same ID.
 */
import { readTenant } from '../../otlp/provenance.ts';
import { readServiceName, SpanFields } from '../../otlp/span-fields.ts';
import type { Codec } from '../../platform/codec.ts';
import type { ScopeMatcher } from '../../query/filter/span-matcher.ts';
import type { QueryRule } from '../../raft/types.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import { type Fingerprint, FingerprintTable } from '../../store/blocks/fingerprint.ts';
import { type BlockScope, getScope } from '../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../store/blocks/span-cursor.ts';
import type { KeepRule } from '../../store/log/archive-record.ts';
import { findKeepDays } from '../../store/log/keep-rules.ts';
import { getQueryRuleKey } from '../../store/log/query-rules.ts';
import { QueryRuleMatcher } from './query-rule-matcher.ts';

/** A trace that matches no rule is kept forever. */
const unlimitedDays = Infinity;

interface TenantTraces {
  readonly traces: FingerprintTable;
  /** Retention in days, indexed by the trace's number in `traces`. */
  readonly daysByTrace: number[];
  /** For each query rule, the numbers of the traces that have matched it. */
  readonly matchesByRule: readonly Set<number>[];
}

interface ResolvedScope extends TenantTraces {
  readonly days: number;
  readonly tests: readonly {
    readonly rule: QueryRuleMatcher;
    readonly matcher: Pick<ScopeMatcher, 'matches'>;
    readonly matches: Set<number>;
  }[];
}

export class TraceRetention {
  readonly #tracesByTenant = new Map<string, TenantTraces>();
  readonly #rules: readonly KeepRule[];
  readonly #queryRules: readonly QueryRuleMatcher[];
  readonly #fields = new SpanFields();

  constructor(rules: readonly KeepRule[], queryRules: readonly QueryRule[] = []) {
    this.#rules = rules;
    this.#queryRules = queryRules.map((rule) => new QueryRuleMatcher(rule));
  }

  /** The number of traces that each query rule has matched, by its key. Null without query rules. */
  get ruleMatches(): Record<string, number> | null {
    const counts: Record<string, number> = {};
    for (const [position, { rule }] of this.#queryRules.entries())
      counts[getQueryRuleKey(rule)] = this.#tracesByTenant
        .values()
        .reduce((sum, { matchesByRule }) => sum + (matchesByRule[position]?.size ?? 0), 0);
    return this.#queryRules.length === 0 ? null : counts;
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
    const resolvedScopes: ResolvedScope[] = [];
    for (const { fingerprint, raw, start, end, scopes } of new BlockReader(payload, codec).slices()) {
      const cursor = new SpanCursor(raw, start, end);
      while (cursor.next()) {
        const { traces, daysByTrace, days, tests } = (resolvedScopes[cursor.scope] ??= this.#resolveScope(
          getScope(scopes, cursor.scope),
        ));
        const traceNumber = getTraceNumber(traces, fingerprint);
        if (traceNumber < 0) continue;
        let [traceDays, hasFields] = [Math.max(daysByTrace[traceNumber] ?? 0, days), false];
        for (const { rule, matcher, matches } of tests) {
          if (!rule.isSampled(fingerprint) || matches.has(traceNumber)) continue;
          if (!hasFields) this.#fields.read(raw, cursor.start, cursor.end);
          hasFields = true;
          if (!matcher.matches(raw, this.#fields)) continue;
          matches.add(traceNumber);
          traceDays = Math.max(traceDays, rule.rule.days);
        }
        daysByTrace[traceNumber] = traceDays;
      }
    }
  }

  /** Returns the traces of the scope's tenant, and the period of the rule that applies to the scope. */
  #resolveScope(scope: BlockScope): ResolvedScope {
    const tenant = readTenant(scope);
    const tenantTraces = this.#tracesByTenant.getOrInsertComputed(tenant, () => ({
      traces: new FingerprintTable(),
      daysByTrace: [],
      matchesByRule: this.#queryRules.map(() => new Set<number>()),
    }));
    const service = Buffer.from(readServiceName(scope.resourceBytes)).toString();
    const tests = this.#queryRules.flatMap((rule, position) => {
      const [matcher, matches] = [rule.forScope(scope, tenant), tenantTraces.matchesByRule[position]];
      return matcher === null || matches === undefined ? [] : { rule, matcher, matches };
    });
    return { ...tenantTraces, tests, days: findKeepDays(this.#rules, tenant, service) };
  }
}

/** Formats a retention period for the `keep=` part of a file name. */
export const formatRetention = (retentionDays: number): string =>
  retentionDays === unlimitedDays ? 'always' : `${retentionDays}d`;
