/**
 * Computes the retention period of each trace in a set of blocks (--archive-keep). All spans and log records of a trace
 * are kept together, for the longest period among the rules of the services that sent them.
 */
import { readServiceName } from '../../otlp/span-fields.ts';
import type { Codec } from '../../platform/codec.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import { type Fingerprint, FingerprintTable } from '../../store/blocks/fingerprint.ts';
import { getScope } from '../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../store/blocks/span-cursor.ts';
import type { KeepRule } from '../../store/log/archive-record.ts';

/** A trace that matches no rule is kept forever. */
const unlimitedDays = Infinity;

export class TraceRetention {
  readonly #traces = new FingerprintTable();
  /** Retention in days, indexed by the trace's number in `#traces`. */
  readonly #daysByTrace: number[] = [];
  readonly #daysByService: ReadonlyMap<string, number>;
  readonly #defaultDays: number;

  constructor(rules: readonly KeepRule[]) {
    this.#daysByService = new Map(rules.map(({ service, days: ruleDays }) => [service, ruleDays]));
    this.#defaultDays = this.#daysByService.get('*') ?? unlimitedDays;
  }

  /** The distinct retention periods, shortest first. */
  get distinctRetentionDays(): readonly number[] {
    return [...new Set(this.#daysByTrace)].toSorted((a, b) => a - b);
  }

  getRetentionDays(trace: Fingerprint): number {
    return this.#daysByTrace[this.#traces.find(trace)] ?? unlimitedDays;
  }

  /** Throws `CorruptionError` for a corrupt block. */
  addBlock(payload: Uint8Array, codec: Codec): void {
    this.#applyRules(payload, codec, (fingerprint) => this.#traces.add(fingerprint));
  }

  /** Adds a block from just outside the range. It affects only traces that were already added. */
  addAdjacentBlock(payload: Uint8Array, codec: Codec): void {
    this.#applyRules(payload, codec, (fingerprint) => this.#traces.find(fingerprint));
  }

  #applyRules(payload: Uint8Array, codec: Codec, getTraceNumber: (fingerprint: Fingerprint) => number): void {
    const daysByScope: number[] = [];
    for (const { fingerprint, raw, start, end, scopes } of new BlockReader(payload, codec).slices()) {
      const traceNumber = getTraceNumber(fingerprint);
      if (traceNumber < 0) continue;
      const cursor = new SpanCursor(raw, start, end);
      while (cursor.next()) {
        const serviceDays = (daysByScope[cursor.scope] ??= this.#getServiceDays(
          Buffer.from(readServiceName(getScope(scopes, cursor.scope).resourceBytes)).toString(),
        ));
        this.#daysByTrace[traceNumber] = Math.max(this.#daysByTrace[traceNumber] ?? 0, serviceDays);
      }
    }
  }

  #getServiceDays(name: string): number {
    return this.#daysByService.get(name) ?? this.#defaultDays;
  }
}

/** Formats a retention period for the `keep=` part of a file name. */
export const formatRetention = (retentionDays: number): string =>
  retentionDays === unlimitedDays ? 'always' : `${retentionDays}d`;
