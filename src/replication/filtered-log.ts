/**
 * A view of the log whose blocks omit the spans of deleted traces. All code that serves clients reads the log through
 * it, so no response can miss a deletion. The lint rule `quorate/no-raw-log` enforces this.
 *
 * Blocks on disk are purged in the background. Until then, an affected block is rebuilt on every read.
 */
import { emptyLog, type Entry, type LogIndex } from '../raft/types.ts';
import { mayContainTraces, removeTraces } from '../store/blocks/trace-removal.ts';
import type { TombstoneSet } from '../store/tombstone-set.ts';
import type { Limiter } from '../platform/semaphore.ts';
import { withPurgedPayload } from '../store/log/entry.ts';
import type { LogReader } from '../store/log/log-reader.ts';
import { mayHaveDeletedSpans } from '../store/packs/deleted-spans.ts';
import type { EntryRange } from '../store/packs/pack-format.ts';
import type { Pack } from '../store/packs/pack.ts';
import type { OpenPackOptions } from '../store/packs/pack-store.ts';
import type { PackedLogStore } from '../store/packs/packed-log-store.ts';
import type { Platform } from '../platform/platform.ts';

export interface FilteredLogOptions {
  readonly platform: Pick<Platform, 'codec' | 'executor'>;
  readonly logReader: Pick<LogReader, 'read' | 'readRange'>;
  readonly packs: Pick<PackedLogStore, 'catalog' | 'openPack' | 'readPackRecord'>;
  /** Returns the deleted traces, or null if this node has no log yet. */
  readonly getTombstones: () => TombstoneSet | null;
}

export class FilteredLog {
  readonly #options: FilteredLogOptions;
  /** For each open pack, the log index up to which no deletion affects it. */
  readonly #checkedIndexByPack = new WeakMap<Pack, LogIndex>();
  readonly #purgeListeners = new Set<() => void>();

  constructor(options: FilteredLogOptions) {
    this.#options = options;
  }

  /** Like `LogReader.read`, without the spans of deleted traces. */
  async read(index: LogIndex, deadlineMs?: number, limiter?: Limiter): Promise<Entry> {
    return this.filter(await this.#options.logReader.read(index, deadlineMs, limiter));
  }

  /** Like `LogReader.readRange`, without the spans of deleted traces. */
  async readRange(first: LogIndex, last: LogIndex, maxBytes: number, deadlineMs?: number): Promise<Entry[]> {
    const entries = await this.#options.logReader.readRange(first, last, maxBytes, deadlineMs);
    if (this.tombstones === null) return entries;
    const filteredEntries: Entry[] = [];
    for (const entry of entries) filteredEntries.push(await this.filter(entry));
    return filteredEntries;
  }

  /**
   * Opens the pack that holds an entry. Resolves with null if there is none, if it is unreadable, or if it may contain
   * a deleted trace. The caller must then `read` the entry.
   */
  async openPack(index: LogIndex, options?: OpenPackOptions): Promise<Pack | null> {
    const pack = await this.#options.packs.openPack(index, options);
    const { tombstones } = this;
    if (pack === null || tombstones === null || this.#checkedIndexByPack.get(pack) === tombstones.newestIndex)
      return pack;
    if (mayHaveDeletedSpans(pack, tombstones)) return null;
    this.#checkedIndexByPack.set(pack, tombstones.newestIndex);
    return pack;
  }

  /**
   * Reads a pack from the catalog for a scan, which must hide the traces in `tombstones`. Resolves with null if the
   * pack has been dropped or is unreadable.
   */
  async readPackWithDeleted(range: EntryRange): Promise<Uint8Array | null> {
    const { packs } = this.#options;
    const isListed = (): boolean => packs.catalog.find(range.first) === range;
    const record = isListed() ? await packs.readPackRecord(range) : null;
    // A pack that replaces it can have the same key.
    return isListed() ? record : null;
  }

  /** Removes deleted traces from an entry of the Raft log or a local log. */
  async filter(entry: Entry): Promise<Entry> {
    const { tombstones } = this;
    const { codec, executor } = this.#options.platform;
    if (tombstones === null || entry.kind !== 'block' || !mayContainTraces(entry.payload, tombstones, codec))
      return entry;
    const { newestIndex } = tombstones;
    // Use a snapshot, so that no deletion newer than the block's purge watermark (`cleanTo`) is applied to it.
    const payload = await executor.run(removeTraces(entry.payload, tombstones.asOf(newestIndex), codec));
    return payload === entry.payload ? entry : withPurgedPayload(entry, payload, newestIndex);
  }

  /** Returns the tenants that have deleted a trace with this ID. */
  listDeletingTenants(traceId: Uint8Array): readonly string[] {
    return this.tombstones?.listTenants(traceId) ?? [];
  }

  /**
   * Returns a reader for looking up a single trace. A lookup decodes no other traces, so its blocks are not filtered.
   * The caller must instead hide the spans of the tenants that `listDeletingTenants` returns.
   */
  getTraceReader(): Pick<LogReader, 'read'> & Pick<PackedLogStore, 'openPack'> {
    const { logReader, packs } = this.#options;
    return { read: (...args) => logReader.read(...args), openPack: (...args) => packs.openPack(...args) };
  }

  /** Null if no trace has ever been deleted. */
  get tombstones(): TombstoneSet | null {
    const tombstoneSet = this.#options.getTombstones();
    return tombstoneSet === null || tombstoneSet.isEmpty ? null : tombstoneSet;
  }

  /** The index of the newest deletion that this view applies. */
  get tombstoneIndex(): LogIndex {
    return this.tombstones?.newestIndex ?? emptyLog.index;
  }

  /** Like `tombstoneIndex`, for the deletions of these tenants. Null stands for all of them. */
  getTombstoneIndex(tenants: Iterable<string> | null): LogIndex {
    return this.tombstones?.getNewestIndex(tenants) ?? emptyLog.index;
  }

  /** Registers a reader that must drop its copies of deleted data before a purge completes. Returns its removal. */
  addPurgeListener(listener: () => void): () => void {
    this.#purgeListeners.add(listener);
    return () => void this.#purgeListeners.delete(listener);
  }

  notifyPurgeListeners(): void {
    for (const listener of this.#purgeListeners) listener();
  }

  /**
   * Returns a getter for state that is derived from spans. The getter caches the state, and recreates it after each
   * deletion. Operations that started before a deletion must keep using the instance that they already have.
   */
  memoizeUntilDeletion<Value>(create: () => Value): () => Value {
    let { tombstoneIndex } = this;
    let value = create();
    return () => {
      if (this.tombstoneIndex !== tombstoneIndex) {
        ({ tombstoneIndex } = this);
        value = create();
      }
      return value;
    };
  }
}
