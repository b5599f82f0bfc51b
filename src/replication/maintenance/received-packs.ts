/**
 * The packs that the leader has sent, which the packer installs instead of building its own (rule P6 in
 * docs/protocol.md). They are only a cache in memory: their entries are in the log, and are packed in the usual way if
 * a pack is missing from here.
 */
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Entry, LogIndex } from '../../raft/types.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';

export interface ReceivedPack extends EntryRange {
  /** The encoded pack. */
  readonly record: Uint8Array;
  /** The result of `computeContentKey` for the entries that the pack reproduces. */
  readonly contentKey: string;
}

/** The time without a new pack after which the transfer is assumed to have ended. */
const transferIdleMs = 5_000;

/**
 * Identifies the exact contents of a chain of entries. The last hash covers all headers, but a purge changes a payload
 * without changing its header (rule J7).
 */
export function computeContentKey(entries: readonly Entry[]): string {
  const purgeFields = entries.flatMap(({ index, rewritten }) =>
    rewritten === undefined ? [] : [index, rewritten.payloadHash, rewritten.cleanTo],
  );
  return [entries.at(-1)?.hash, ...purgeFields].join(' ');
}

export class ReceivedPacks {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** Keyed by their first entry. */
  readonly #packs = new Map<LogIndex, ReceivedPack>();
  #receivedAtMs = -Infinity;

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** Whether more entries are likely to arrive soon. */
  get isReceiving(): boolean {
    return this.#clock.monotonicMs() - this.#receivedAtMs < transferIdleMs;
  }

  /** Ignores the pack if the memory limit is reached. `entries` must be all of its entries. */
  add(record: Uint8Array, entries: readonly Entry[]): void {
    const [first, last] = [entries[0]?.index, entries.at(-1)?.index];
    const bytes = this.#packs.values().reduce((sum, pack) => sum + pack.record.length, record.length);
    if (first === undefined || last === undefined || bytes > limits.receivedPackBytesMax) return;
    this.#packs.set(first, { first, last, record, contentKey: computeContentKey(entries) });
    this.#receivedAtMs = this.#clock.monotonicMs();
  }

  /** Returns the pack with the lowest first entry at or after `index`, or null. */
  findNext(index: LogIndex): ReceivedPack | null {
    let next: ReceivedPack | null = null;
    for (const pack of this.#packs.values())
      if (pack.first >= index && pack.first < (next?.first ?? Infinity)) next = pack;
    return next;
  }

  deleteWhere(predicate: (pack: ReceivedPack) => boolean): void {
    for (const pack of this.#packs.values()) if (predicate(pack)) this.#packs.delete(pack.first);
  }
}
