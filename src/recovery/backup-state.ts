/**
 * Collects the deletions, the legal holds and the archive from a backup. Deletions and holds do not roll back with
 * `--until`, so this also reads the later entries that the backup's `archive` and `deletions` files may not cover. Other
 * entries outside the range are read only if those files are insufficient, as in a backup by Quorate 0.6.0 or older.
 */
import { findContentKinds } from '../archive/unarchived-blocks.ts';
import type { Codec } from '../platform/codec.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import { computeFingerprint } from '../store/blocks/fingerprint.ts';
import { findMissingHolds, getHoldTenant } from '../store/log/hold-list.ts';
import type { Entry, LogIndex } from '../raft/types.ts';
import { CorruptionError } from '../store/storage-errors.ts';
import { type Hold, toArchiveState } from '../store/log/archive-record.ts';
import type { BaseRecord } from '../store/log/base-record.ts';
import { type DeletionList, addMissingDeletions } from '../store/log/deletion-list.ts';
import { decodeTombstoneRecord, type TombstonePart } from '../store/log/tombstone-record.ts';
import type { EntryFinder } from '../store/log/journal-chain.ts';
import { type BackupFile, openBackupFile } from './backup-file.ts';
import { type CarriedState, incompleteJournalMessage } from './compliance-state.ts';
import { readAhead } from './read-ahead.ts';
import { dropHoldsOnDeletedTraces, type InheritedArchive, readInheritedArchive } from './inherited-archive.ts';

export interface BackupStateOptions {
  readonly files: readonly BackupFile[];
  /** The entries after `base`, up to and including `endIndex`, are restored. */
  readonly base: BaseRecord;
  readonly endIndex: LogIndex;
  /** The entries in the backup's `archive` file. */
  readonly journal: readonly Entry[];
  readonly deletions: DeletionList | null;
  /** `journal` and `deletions` were fetched after this entry was committed. */
  readonly listsThrough: number;
}

export class BackupStateCollector {
  readonly #options: BackupStateOptions;
  /** Keyed by entry hash. */
  readonly #archiveEntries = new Map<string, Entry>();
  readonly #tombstones = new Map<LogIndex, TombstonePart>();
  readonly #losses: string[] = [];

  constructor(options: BackupStateOptions) {
    this.#options = options;
    for (const entry of options.journal) this.add(entry);
  }

  /** Call this with every restored entry. */
  add(entry: Entry): void {
    const { kind, index, hash } = entry;
    // Copy the payload, because it is a view of a much larger buffer.
    const copyPayload = (): Uint8Array => new Uint8Array(entry.payload);
    if (kind === 'archive') this.#archiveEntries.set(hash, { ...entry, payload: copyPayload() });
    if (kind === 'erase') this.#tombstones.set(index, { ...decodeTombstoneRecord(copyPayload()), index, hash });
  }

  /**
   * Returns the state to carry over. `losses` describes what cannot be preserved. An incomplete list of holds is
   * reported by `archive.hasAllHolds` instead. `droppedHolds` are those whose traces are deleted.
   */
  async finish(): Promise<
    CarriedState & { readonly losses: readonly string[]; readonly droppedHolds: readonly Hold[] }
  > {
    const { base, endIndex, deletions: deletionList, listsThrough } = this.#options;
    await this.#scanFiles(({ last }) => last > Math.max(endIndex, listsThrough));
    let archive = await this.#readArchive();
    // The index of the newest tombstone that was trimmed from the restored log. `facts` is the log metadata, and
    // `erased` is the head of the tombstone journal.
    const tombstonedThrough = base.facts?.erased?.newest.index ?? 0;
    const areTrimmedTombstonesKnown =
      this.#tombstones.has(tombstonedThrough as LogIndex) ||
      (deletionList?.parts.at(-1)?.index ?? 0) >= tombstonedThrough;
    if (
      !areTrimmedTombstonesKnown ||
      (archive !== null && !(archive.hasAllHolds && archive.chain?.isComplete === true))
    ) {
      await this.#scanFiles(
        ({ first, last }) => first <= base.position.index || (last > endIndex && last <= listsThrough),
      );
      archive = await this.#readArchive();
    }
    const tombstones = [...this.#tombstones.values()].toSorted((a, b) => a.index - b.index);
    const { parts } = addMissingDeletions(
      deletionList ?? { clusterId: base.clusterId, atMs: 0, parts: [] },
      tombstones,
    );
    const needsNewJournal = (deletionList?.parts.length ?? 0) > 0 || tombstones.some(({ index }) => index > endIndex);
    if (archive !== null && archive.chain?.isComplete !== true) this.#losses.push(incompleteJournalMessage);
    const holds = dropHoldsOnDeletedTraces(archive?.holds ?? [], parts);
    const { index: baseIndex } = base.position;
    const isBehindBase = archive !== null && archive.holdsBack && archive.to < baseIndex;
    if (isBehindBase && holds.length > 0)
      this.#losses.push(`unarchived spans of held traces in the entries before ${baseIndex + 1}`);
    return {
      // The archiver cannot read entries that were not restored.
      archive: archive && { ...archive, holds, to: isBehindBase ? baseIndex : archive.to },
      droppedHolds: findMissingHolds(holds, archive?.holds ?? []),
      deletions: needsNewJournal ? parts : null,
      losses: [...this.#losses],
    };
  }

  /**
   * Returns the holds whose traces have spans after the restored range. Archived spans do not count, because a take-over
   * adopts their files. Call `finish` first.
   */
  async findTruncatedHolds(holds: readonly Hold[], codec: Codec): Promise<readonly Hold[]> {
    if (holds.length === 0) return [];
    const keptThrough = this.#archiveEntries
      .values()
      .reduce<number>((max, entry) => Math.max(max, toArchiveState(entry).to), this.#options.endIndex);
    const holdsByFingerprint = Map.groupBy(holds, ({ traceId }) => computeFingerprint(Buffer.from(traceId, 'hex')));
    const truncatedHolds = new Set<Hold>();
    const checkBlock = (entry: Entry): void => {
      if (entry.kind !== 'block' || entry.index <= keptThrough) return;
      for (const { fingerprint } of new BlockReader(entry.payload, codec).slices())
        for (const hold of holdsByFingerprint.get(fingerprint) ?? []) {
          const trace = { traceId: Buffer.from(hold.traceId, 'hex'), tenant: getHoldTenant(hold) };
          if (findContentKinds([entry], codec, trace).size > 0) truncatedHolds.add(hold);
        }
    };
    await this.#scanFiles(({ last }) => last > keptThrough, checkBlock);
    return [...truncatedHolds];
  }

  /**
   * Visits the entries of the matching files. Corruption outside the restored range does not prevent a restore,
   * because operators use `--until` to work around corruption.
   */
  async #scanFiles(predicate: (file: BackupFile) => boolean, visit = this.add.bind(this)): Promise<void> {
    for await (const file of readAhead(this.#options.files.filter(predicate)))
      try {
        for await (const entry of (await openBackupFile(file, null)).entries) visit(entry);
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error;
        this.#losses.push(`deletions and holds recorded only in ${file.name}: ${error.message}`);
      }
  }

  #readArchive(): Promise<InheritedArchive | null> {
    const { base, endIndex } = this.#options;
    const baseArchiveState = base.facts?.archive;
    const states = [
      ...[...this.#archiveEntries.values()].map(toArchiveState),
      ...(baseArchiveState === undefined ? [] : [baseArchiveState]),
    ];
    const findEntry: EntryFinder = ({ hash }) => Promise.resolve(this.#archiveEntries.get(hash) ?? null);
    return readInheritedArchive(states, { base: base.position.index, end: endIndex }, findEntry);
  }
}
