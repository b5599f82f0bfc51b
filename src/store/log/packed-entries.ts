/**
 * The interface between the log and its packs. Everything else reaches packed entries through the log's key-value
 * store, which presents them as ordinary records (see packs/packed-log-store.ts).
 */
import type { KeyValueStore } from '../../platform/key-value.ts';
import type { EntryHash, LogIndex, LogPosition, TermRun } from '../../raft/types.ts';

/** The last packed entry. */
export interface PackedEnd {
  readonly position: LogPosition;
  readonly timeMs: number;
  /**
   * The index of the newest trim entry up to this entry, or 0 if there is none. Covers only the ranges that are packed,
   * or were skipped because a pack would save too little.
   */
  readonly trimIndex: LogIndex;
}

/** Pack metadata that is available without reading the pack, so that a corrupt pack does not prevent startup. */
export interface PackOutline {
  readonly first: LogIndex;
  readonly last: LogIndex;
  readonly termRuns: readonly TermRun[];
  /** The hash to which the first entry chains. */
  readonly previousHash: EntryHash;
  /** The position of the last entry. */
  readonly end: LogPosition;
}

export interface PackedEntries {
  /** The underlying store, which has only the entries that are not packed. */
  readonly unpackedStore: KeyValueStore;
  /** Null if nothing is packed. */
  readonly end: PackedEnd | null;
  /** Handles a failed write to either store, and returns the error to throw (rule A5 in docs/protocol.md). */
  onWriteFailure: (cause: unknown) => Error;
  /** Returns null if the entry is not packed. */
  findOutline(index: LogIndex): PackOutline | null;
  /** Returns the last entry in [first, last] that is neither packed nor skipped, or null if there is none. */
  findLastUncatalogedIndex(first: number, last: number): LogIndex | null;
  /** Makes the next read of the pack that starts at `index` go to disk. */
  evictPackStartingAt(index: LogIndex): void;
  /**
   * Drops the next batch of packs that start at or before `index`. If a pack extends past `index`, its later entries
   * are unpacked first. Resolves with the number of dropped entries; call it again until that is 0.
   */
  dropThrough(index: LogIndex): Promise<number>;
  /** Once this resolves, no file contains a pack that was dropped or abandoned before the call. */
  collectGarbage(): Promise<void>;
}
