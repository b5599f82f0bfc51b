/**
 * Maintains the set of deleted traces on this node, from the log's tombstones (`erase` entries). Tombstones never
 * expire: trimmed ones are loaded from the tombstone journal, or fetched from other nodes. The node is not ready until
 * it has all of them.
 */
import { toError } from '../common/errors.ts';
import type { Logger } from '../common/logger.ts';
import { emptyLog, type Entry, type LogIndex, type TombstoneState } from '../raft/types.ts';
import type { LogConsumer } from './replica/log-consumer.ts';
import { MutableTombstoneSet, type TombstoneSet } from '../store/tombstone-set.ts';
import { decodeTombstoneRecord } from '../store/log/tombstone-record.ts';
import type { TombstoneJournal } from '../store/log/tombstone-journal.ts';
import type { LogMetadataTracker } from '../store/log/log-metadata.ts';

export interface TombstoneTrackerOptions {
  readonly tombstoneJournal: Pick<TombstoneJournal, 'hasLoaded' | 'loadThrough'>;
  readonly metadata: Pick<LogMetadataTracker, 'current'>;
  readonly logger: Logger;
}

export class TombstoneTracker implements LogConsumer {
  readonly name = 'list of deleted traces';
  readonly applied = null;
  readonly #options: TombstoneTrackerOptions;
  readonly #tombstones = new MutableTombstoneSet();
  #activeLoad: Promise<void> | null = null;

  constructor(options: TombstoneTrackerOptions) {
    this.#options = options;
  }

  get tombstones(): TombstoneSet {
    return this.#tombstones;
  }

  get #newestIndex(): LogIndex {
    return this.#options.metadata.current.erased?.newest.index ?? emptyLog.index;
  }

  get isRebuilding(): boolean {
    return this.#tombstones.appliedIndex < this.#newestIndex;
  }

  apply({ kind, index, payload }: Entry): void {
    if (kind !== 'erase' || index <= this.#tombstones.appliedIndex) return;
    const record = decodeTombstoneRecord(payload);
    // Apply the record only if it continues the chain, or starts a new one as in a restored cluster. If earlier
    // tombstones are missing, `load` fetches this record together with them.
    const { index: previousIndex } = record.previous;
    if (previousIndex === this.#tombstones.appliedIndex || previousIndex === emptyLog.index)
      this.#tombstones.apply({ ...record, index });
  }

  /** Adds the missing tombstones, fetching them if necessary. Called repeatedly until it succeeds. Never rejects. */
  load(): Promise<void> {
    if (this.#missingJournalHead === null) return Promise.resolve();
    this.#activeLoad ??= this.#load()
      .catch((error: unknown) => this.#options.logger.debug({}, toError(error).message))
      .finally(() => (this.#activeLoad = null));
    return this.#activeLoad;
  }

  /**
   * The newest tombstone if the journal or the in-memory set lacks it, and otherwise null. Other components also load
   * the journal, so it can be ahead of the set.
   */
  get #missingJournalHead(): TombstoneState | null {
    const { tombstoneJournal, metadata } = this.#options;
    const { erased: state } = metadata.current;
    return state !== undefined && (this.isRebuilding || !tombstoneJournal.hasLoaded(state)) ? state : null;
  }

  async #load(): Promise<void> {
    for (let state = this.#missingJournalHead; state !== null; state = this.#missingJournalHead) {
      const entries = await this.#options.tombstoneJournal.loadThrough(state);
      for (const entry of entries) if (entry.index > this.#tombstones.appliedIndex) this.#tombstones.apply(entry);
    }
  }

  installBase(): void {
    void this.load();
  }

  close(): Promise<void> {
    return this.#activeLoad ?? Promise.resolve();
  }
}
