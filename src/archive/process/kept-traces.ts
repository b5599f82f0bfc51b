/**
 * How long each trace of some blocks is kept (--archive-keep). All spans of a trace are kept together, as long as the rule says that is
 * longest among those of its services.
 */
import { readServiceName } from '../../otlp/span-fields.ts';
import type { Codec } from '../../platform/codec.ts';
import { BlockReader } from '../../store/blocks/block-reader.ts';
import { type Fingerprint, FingerprintTable } from '../../store/blocks/fingerprint.ts';
import { getScope } from '../../store/blocks/scope-table.ts';
import { SpanCursor } from '../../store/blocks/span-cursor.ts';
import type { KeepRule } from '../../store/log/archive-record.ts';

/** Without a rule, a trace is kept for ever. */
const forever = Infinity;

export class KeptTraces {
  readonly #traces = new FingerprintTable();
  /** Days, by the number of the trace. */
  readonly #days: number[] = [];
  readonly #rules: ReadonlyMap<string, number>;
  readonly #others: number;

  constructor(rules: readonly KeepRule[]) {
    this.#rules = new Map(rules.map(({ service, days }) => [service, days]));
    this.#others = this.#rules.get('*') ?? forever;
  }

  /** All that occur, the shortest first. */
  get days(): readonly number[] {
    return [...new Set(this.#days)].toSorted((a, b) => a - b);
  }

  daysOf(trace: Fingerprint): number {
    return this.#days[this.#traces.find(trace)] ?? forever;
  }

  /** Throws `DamagedError` for a damaged block. */
  add(payload: Uint8Array, codec: Codec): void {
    this.#take(payload, codec, (fingerprint) => this.#traces.add(fingerprint));
  }

  /** A block beside the file: it counts for traces that the file has. */
  addAround(payload: Uint8Array, codec: Codec): void {
    this.#take(payload, codec, (fingerprint) => this.#traces.find(fingerprint));
  }

  #take(payload: Uint8Array, codec: Codec, numberOf: (trace: Fingerprint) => number): void {
    const ofScopes: number[] = [];
    for (const { fingerprint, raw, start, end, scopes } of new BlockReader(payload, codec).slices()) {
      const trace = numberOf(fingerprint);
      if (trace < 0) continue;
      const cursor = new SpanCursor(raw, start, end);
      while (cursor.next()) {
        const days = (ofScopes[cursor.scope] ??= this.#daysOfService(
          Buffer.from(readServiceName(getScope(scopes, cursor.scope).resourceBytes)).toString(),
        ));
        this.#days[trace] = Math.max(this.#days[trace] ?? 0, days);
      }
    }
  }

  #daysOfService(name: string): number {
    return this.#rules.get(name) ?? this.#others;
  }
}

/** The part of a file's name that says how long it is kept. */
export const keepName = (days: number): string => (days === forever ? 'always' : `${days}d`);
