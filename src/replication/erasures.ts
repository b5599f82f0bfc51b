/**
 * What this node knows of the deleted traces. It follows the log, and reads the entries that the log has trimmed from the journal, or from
 * other nodes. Until it has all of them, the node is not ready.
 */
import { toError } from '../common/errors.ts';
import type { Logger } from '../common/logger.ts';
import { emptyLog, type Entry, type LogIndex } from '../raft/types.ts';
import type { LogConsumer } from './replica/log-consumer.ts';
import { type TombstoneSet, TombstoneTable } from '../store/tombstone-set.ts';
import { decodeTombstoneRecord } from '../store/log/tombstone-record.ts';
import type { TombstoneJournal } from '../store/log/tombstone-journal.ts';
import type { LogMetadataTracker } from '../store/log/log-metadata.ts';

export interface ErasuresOptions {
  readonly eraseJournal: TombstoneJournal;
  readonly facts: Pick<LogMetadataTracker, 'current'>;
  readonly logger: Logger;
}

export class Erasures implements LogConsumer {
  readonly name = 'list of deleted traces';
  readonly applied = null;
  readonly #options: ErasuresOptions;
  readonly #table = new TombstoneTable();
  #loading: Promise<void> | null = null;

  constructor(options: ErasuresOptions) {
    this.#options = options;
  }

  get traces(): TombstoneSet {
    return this.#table;
  }

  get #newest(): LogIndex {
    return this.#options.facts.current.erased?.newest.index ?? emptyLog.index;
  }

  get rebuilding(): boolean {
    return this.#table.applied < this.#newest;
  }

  apply({ kind, index, payload }: Entry): void {
    if (kind !== 'erase' || index <= this.#table.applied) return;
    const record = decodeTombstoneRecord(payload);
    // Otherwise entries before this one are missing, and `load` brings it with them. In a restored cluster, the list begins anew.
    const { index: before } = record.previous;
    if (before === this.#table.applied || before === emptyLog.index) this.#table.apply({ ...record, index });
  }

  /** Gets what the journal lacks, and with it what is missing here. Called again until that succeeds. Never rejects. */
  load(): Promise<void> {
    const { eraseJournal, facts } = this.#options;
    const { erased } = facts.current;
    if (erased === undefined || eraseJournal.has(erased)) return Promise.resolve();
    this.#loading ??= this.#load()
      .catch((error: unknown) => this.#options.logger.debug({}, toError(error).message))
      .finally(() => (this.#loading = null));
    return this.#loading;
  }

  async #load(): Promise<void> {
    const { eraseJournal, facts } = this.#options;
    for (
      let { erased } = facts.current;
      erased !== undefined && !eraseJournal.has(erased);
      { erased } = facts.current
    ) {
      const entries = await eraseJournal.loadUpTo(erased);
      for (const entry of entries) if (entry.index > this.#table.applied) this.#table.apply(entry);
    }
  }

  trimTo(): void {
    // Nothing is forgotten.
  }

  installBase(): void {
    void this.load();
  }

  close(): Promise<void> {
    return this.#loading ?? Promise.resolve();
  }
}
