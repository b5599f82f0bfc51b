/**
 * Collects the deletions, the legal holds and the archive from a backup. Deletions and holds do not roll back with `--until`, so this also
 * reads the entries after the restored ones. It reads those before them only if the backup's files `archive` and `deletions` do not
 * suffice, as in a backup by Quorate 0.6.0 or older.
 */
import type { Entry, LogIndex } from '../../raft/types.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import { toArchiveState } from '../../store/log/archive-record.ts';
import type { BaseRecord } from '../../store/log/base-record.ts';
import { type DeletionList, addMissingDeletions } from '../../store/log/deletion-list.ts';
import { decodeTombstoneRecord, type TombstonePart } from '../../store/log/tombstone-record.ts';
import type { FindEntry } from '../../store/log/journal-chain.ts';
import { type BackupFile, openFile } from './backup-file.ts';
import { type CarriedState, incompleteJournal } from './compliance-state.ts';
import { filterHolds, type InheritedArchive, readInheritedArchive } from './inherited-archive.ts';

export interface BackupStateOptions {
  readonly files: readonly BackupFile[];
  /** The entries after `base` up to `end` are restored. */
  readonly base: BaseRecord;
  readonly end: LogIndex;
  /** The entries in the backup's file `archive`. */
  readonly journal: readonly Entry[];
  readonly deletions: DeletionList | null;
}

export class BackupState {
  readonly #options: BackupStateOptions;
  /** By hash. */
  readonly #archiveEntries = new Map<string, Entry>();
  readonly #erasures = new Map<LogIndex, TombstonePart>();
  readonly #losses: string[] = [];

  constructor(options: BackupStateOptions) {
    this.#options = options;
    for (const entry of options.journal) this.take(entry);
  }

  /** Call this with every restored entry. */
  take(entry: Entry): void {
    const { kind, index, hash } = entry;
    // The payload is a view of a much larger buffer.
    const copyPayload = (): Uint8Array => new Uint8Array(entry.payload);
    if (kind === 'archive') this.#archiveEntries.set(hash, { ...entry, payload: copyPayload() });
    if (kind === 'erase') this.#erasures.set(index, { ...decodeTombstoneRecord(copyPayload()), index, hash });
  }

  /** `losses` lists what cannot be preserved, in sentences, apart from incomplete holds. */
  async finish(): Promise<CarriedState & { readonly losses: readonly string[] }> {
    const { base, end, deletions: listed } = this.#options;
    await this.#scan(({ last }) => last > end);
    let archive = await this.#readArchive();
    const erasedTo = base.facts?.erased?.newest.index ?? 0;
    const isListed = this.#erasures.has(erasedTo as LogIndex) || (listed?.parts.at(-1)?.index ?? 0) >= erasedTo;
    if (!isListed || (archive !== null && !(archive.hasAllHolds && archive.chain?.isComplete === true))) {
      await this.#scan(({ first }) => first <= base.position.index);
      archive = await this.#readArchive();
    }
    const erasures = [...this.#erasures.values()].toSorted((a, b) => a.index - b.index);
    const { parts } = addMissingDeletions(listed ?? { clusterId: base.clusterId, atMs: 0, parts: [] }, erasures);
    const isRelisted = (listed?.parts.length ?? 0) > 0 || erasures.some(({ index }) => index > end);
    if (archive !== null && archive.chain?.isComplete !== true) this.#losses.push(incompleteJournal);
    return {
      archive: archive && { ...archive, holds: filterHolds(archive.holds, parts) },
      deletions: isRelisted ? parts : null,
      losses: this.#losses,
    };
  }

  /** Damage outside the restored entries does not prevent a restore: `--until` is the way around it. */
  async #scan(isWanted: (file: BackupFile) => boolean): Promise<void> {
    for (const file of this.#options.files.filter(isWanted))
      try {
        for await (const entry of (await openFile(file, null)).entries) this.take(entry);
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        this.#losses.push(`deletions and holds that only ${file.name} records: ${error.message}`);
      }
  }

  #readArchive(): Promise<InheritedArchive | null> {
    const { base, end } = this.#options;
    const stored = base.facts?.archive;
    const facts = [
      ...[...this.#archiveEntries.values()].map(toArchiveState),
      ...(stored === undefined ? [] : [stored]),
    ];
    const find: FindEntry = ({ hash }) => Promise.resolve(this.#archiveEntries.get(hash) ?? null);
    return readInheritedArchive(facts, { base: base.position.index, end }, find);
  }
}
