/**
 * One run of `quorate backup`: checks the stored files, copies the new log entries and the lists, prunes old files,
 * purges deleted traces, and reports to the cluster. The lists are fetched after each log file, so that every commit is
 * restorable by itself.
 */
import { toError } from '../../common/errors.ts';
import { pluralize } from '../../common/format.ts';
import { isSameLineage } from '../../raft/cluster-id.ts';
import { toArchiveState } from '../../store/log/archive-record.ts';
import { type DeletionList, mergeDeletionLists } from '../../store/log/deletion-list.ts';
import { decodeJournal, mergeJournals } from '../../store/log/journal-chain.ts';
import { groupCompleteDeletions } from '../../store/log/tombstone-record.ts';
import { CommandError, printWarning } from '../command.ts';
import { formatGapError, listLossyGaps, recordUnknownGaps } from '../../backup/backup-gaps.ts';
import { pruneBackup } from '../../backup/backup-prune.ts';
import { purgeBackup } from '../../backup/backup-purge.ts';
import { dropFile, findDamagedFiles, repairFile, repairGap } from './backup-repair.ts';
import { describeBackup } from '../../backup/backup-report.ts';
import { BackupGapError } from '../../backup/backup-store.ts';
import { findAllObsoleteObjects, removeObsoleteObjects } from '../../backup/backup-sweeper.ts';
import type { BackupWriter } from '../../backup/backup-writer.ts';
import { DeletionFetcher, fetchArchiveJournal, fetchLogBase, reportBackup } from './cluster-state.ts';
import type { DamagedFile } from '../../backup/file-catalog.ts';
import { copyExpiryMarkers, DivergedLogError, LogCopier, readClusterId } from './log-copier.ts';
import { listUnpurgedRanges } from '../../backup/purge-progress.ts';

export interface BackupRunOptions {
  readonly url: string;
  readonly keepMs: number | null;
  /** Applies `keepMs` even to entries that the cluster still has. */
  readonly prunesUnexpired?: boolean;
  /** Checks all files, drops the damaged ones that cannot be copied again, and acknowledges all gaps. */
  readonly acceptLoss?: boolean;
  readonly onProgress: (text: string) => void;
  /** Limits the time spent on purging, so that a large deletion does not delay the next copy. */
  readonly purgeBudgetMs?: number;
  /** Set if an earlier run saw files, so that an emptied location is a gap instead of a new backup. */
  readonly mustExist?: boolean;
  /** Runs that share a fetcher download each deletion only once. */
  readonly deletionFetcher?: DeletionFetcher;
}

/** The public fields describe what the run has achieved, even if it failed later. */
export class BackupRun {
  readonly copier: LogCopier;
  rewrittenFileCount = 0;
  repairedFileCount = 0;
  prunedFileCount = 0;
  /** Whether files older than `keepMs` remain, because the cluster still has their entries. */
  isKeepOverridden = false;
  /** False if the node could not confirm that it is up to date, or a gateway skipped cells. */
  isCurrent = true;
  /** Whether the backup has all entries that the node had committed. */
  isCopied = false;
  /** Whether a manifest with log files is known to exist. */
  hasFiles = false;
  readonly #backup: BackupWriter;
  readonly #options: BackupRunOptions;
  readonly #deletionFetcher: DeletionFetcher;
  readonly #startMs = Date.now();
  /** The cluster's list, and its union with the backup's. */
  #clusterDeletions: DeletionList | null = null;
  #deletions: DeletionList | null = null;
  #archivedThrough = 0;
  /** The damaged files that remain, by name. */
  readonly #damagedFiles = new Map<string, DamagedFile>();

  constructor(backup: BackupWriter, options: BackupRunOptions) {
    this.#backup = backup;
    this.#options = options;
    this.#deletionFetcher = options.deletionFetcher ?? new DeletionFetcher();
    this.copier = new LogCopier(backup, {
      ...options,
      getNode: () => ({ isCurrent: this.isCurrent, clusterId: this.#clusterDeletions?.clusterId ?? null }),
      copyLists: () => this.#copyLists(),
    });
  }

  /** The number of deletions whose traces may remain in the backup, or null until the node has provided its list. */
  get pendingDeletions(): number | null {
    const { completedParts } = this.#backup.state;
    return this.#deletions && groupCompleteDeletions(this.#deletions.parts.slice(completedParts)).length;
  }

  async run(): Promise<void> {
    const [backup, { url, mustExist = false, acceptLoss = false }] = [this.#backup, this.#options];
    // This read also reveals whether the node can serve the log with a read barrier.
    const { list, isCurrent } = await this.#deletionFetcher.fetch(url, 'the backup may lack recent spans');
    [this.#clusterDeletions, this.#deletions, this.isCurrent] = [list, list, isCurrent];
    await backup.update(async () => {
      this.hasFiles = backup.state.end !== null;
      if (mustExist && !this.hasFiles)
        throw new BackupGapError(
          `the backup in ${backup.location} has disappeared: recover it, or restart this command to start a new backup`,
        );
      const missingManifest = backup.revision === null ? await backup.store.describeMissingManifest() : null;
      if (missingManifest !== null)
        printWarning(`${missingManifest}; creating it from the files in ${backup.location}`);
      const knownGaps = new Set(backup.state.gaps);
      const damagedFiles = await findDamagedFiles(backup, acceptLoss);
      recordUnknownGaps(backup);
      try {
        await this.copier.copy();
      } catch (error) {
        if (error instanceof DivergedLogError) await this.#purgeDiscontinued(error);
        throw error;
      }
      if (this.isCurrent) backup.change({ copiedAtMs: this.#startMs });
      for (const gap of backup.state.gaps)
        if (gap.cause === 'missing' && !knownGaps.has(gap) && (await repairGap(backup, gap, url)))
          printWarning(
            `entries ${gap.first} to ${gap.last} were missing from ${backup.location}, and have been copied again`,
          );
      // Only this run reports them, even if it prunes them or fails for another reason too.
      const newGaps = acceptLoss ? [] : listLossyGaps(backup.state).filter((gap) => !knownGaps.has(gap));
      const gapError = newGaps.length === 0 ? null : new BackupGapError(formatGapError(newGaps, backup.location));
      const error = await this.#extend(damagedFiles).then(() => null, toError);
      throwAll([this.isCopied ? gapError : null, error]);
    });
  }

  async #copyLists(): Promise<void> {
    await this.#copyDeletions();
    await this.#copyJournal();
    const { end } = this.#backup.state;
    if (this.isCurrent) this.#backup.change({ listsThrough: end?.index ?? 0 });
  }

  async #copyDeletions(): Promise<void> {
    const consequence = 'the backup may lack recent legal holds, and may still contain deleted traces';
    const { list, isCurrent } = await this.#deletionFetcher.fetch(this.#options.url, consequence);
    this.isCurrent &&= isCurrent;
    // The node may lack a deletion that the backup has, for example after a restore.
    const lists = [await this.#backup.readDeletions(true), list];
    [this.#clusterDeletions, this.#deletions] = [
      list,
      mergeDeletionLists(lists.filter((candidate) => candidate !== null)),
    ];
    if (this.#deletions !== null && (this.#deletions.parts.length > 0 || this.#backup.state.deletions !== null))
      await this.#backup.writeDeletions(this.#deletions);
  }

  async #copyJournal(): Promise<void> {
    const { url } = this.#options;
    const bytes = await fetchArchiveJournal(url, this.isCurrent);
    const entries = decodeJournal(bytes, `the archive journal from ${url}`);
    const [newestEntry] = entries.toSorted((a, b) => b.index - a.index);
    const archive = newestEntry && toArchiveState(newestEntry);
    this.#archivedThrough = archive?.holdsBack === true ? archive.to : Number.POSITIVE_INFINITY;
    if (entries.length === 0) return;
    const baseIndex = (this.#backup.catalog.range?.first ?? 1) - 1;
    await this.#backup.writeJournal(mergeJournals(await this.#backup.readJournal(true), entries, baseIndex));
  }

  /**
   * Operators keep a backup that cannot be extended, so deleted traces must leave it too. The hash chain cannot tie it
   * to this cluster, so its cluster ID must match.
   */
  async #purgeDiscontinued(divergence: DivergedLogError): Promise<void> {
    try {
      const [list, clusterId] = [this.#clusterDeletions, await readClusterId(this.#backup)];
      // A recovered or restored cluster has a new ID, but its deletions still apply to the backups of its predecessors.
      if (list === null || clusterId === null || !isSameLineage(clusterId, list.clusterId)) return;
      await this.#copyDeletions();
      await this.#finish(true);
    } catch (error) {
      throw new BackupGapError(`${divergence.message}. In addition, ${toError(error).message}`, { cause: error });
    }
  }

  async #extend(damagedFiles: readonly DamagedFile[]): Promise<void> {
    const backup = this.#backup;
    // Repairs, pruning and purges can take long or fail, and must not hold back the new entries and deletions.
    await backup.commit();
    [this.isCopied, this.hasFiles] = [true, backup.state.end !== null];
    const committedState = backup.state;
    // If the cluster lacks the entries of one file, it lacks those of the older ones too.
    let canRepair = true;
    for (const damaged of damagedFiles.toReversed()) canRepair = await this.#heal(damaged, canRepair);
    await this.#prune();
    await this.#finish(false, committedState);
  }

  /** Returns whether the file was copied again. */
  async #heal(damaged: DamagedFile, canRepair: boolean): Promise<boolean> {
    const { name } = damaged.file;
    if (canRepair && (await repairFile(this.#backup, damaged, this.#options.url))) {
      printWarning(`${name} in ${this.#backup.location} was damaged (${damaged.problem}), and has been copied again`);
      this.repairedFileCount += 1;
      return true;
    }
    if (this.#options.acceptLoss === true) await dropFile(this.#backup, damaged);
    else if (!this.#damagedFiles.has(name)) this.#damagedFiles.set(name, damaged);
    return false;
  }

  async #prune(): Promise<void> {
    const [backup, { url, keepMs, prunesUnexpired = false }] = [this.#backup, this.#options];
    if (keepMs === null || !this.isCurrent) return;
    const result = await pruneBackup(backup, {
      // One wrong clock, here or on the node, must not empty the backup.
      nowMs: Math.min(Date.now(), this.#deletions?.atMs ?? Infinity),
      keepMs,
      archivedThrough: this.#archivedThrough,
      fetchBase: prunesUnexpired ? null : () => fetchLogBase(url),
      onPrune: async (base) => {
        // The pruned files would otherwise be the only record of some partly expired traces.
        const { markersBase } = backup.state;
        const isCovered = markersBase !== null && markersBase.timeMs > Date.now() - keepMs;
        if (!isCovered && markersBase?.index !== base.position.index) await copyExpiryMarkers(backup, url, base);
      },
    });
    [this.prunedFileCount, this.isKeepOverridden] = [result.fileCount, result.isKeepOverridden];
    const first = backup.catalog.range?.first ?? 0;
    for (const [name, { page, file }] of this.#damagedFiles)
      if (file.last < first && this.#damagedFiles.delete(name)) page.damagedCount -= 1;
  }

  /** `committedState` spares a run without further changes a second commit. */
  async #finish(isDiscontinued: boolean, committedState?: BackupWriter['state']): Promise<void> {
    const [backup, list, { onProgress, acceptLoss, purgeBudgetMs: budgetMs = Infinity }] = [
      this.#backup,
      this.#deletions,
      this.#options,
    ];
    if (isDiscontinued) await backup.commit();
    if (list !== null)
      await purgeBackup(backup, list, {
        budgetMs,
        onProgress,
        onRewrite: () => void (this.rewrittenFileCount += 1),
        onCorruption: async (damaged) => (await this.#heal(damaged, true)) || acceptLoss === true,
      });
    if (acceptLoss === true) backup.change({ gaps: backup.state.gaps.map((gap) => ({ ...gap, isAccepted: true })) });
    if (backup.state !== committedState) await backup.commit();
    onProgress('removing obsolete files');
    const cleanUpError = await this.#cleanUp().then(() => null, toError);
    const reportError = await this.#report(isDiscontinued).then(() => null, toError);
    throwAll([this.#describeDamage(), cleanUpError, reportError]);
  }

  /** Removes obsolete objects after a commit, and then records the deletions that are complete. */
  async #cleanUp(): Promise<void> {
    const [backup, partCount] = [this.#backup, this.#deletions?.parts.length ?? this.#backup.state.completedParts];
    const { obsolete, locked, purged, completedParts } = backup.state;
    const { range } = backup.catalog;
    const purgedParts = (range && listUnpurgedRanges(purged, range, partCount)[0]?.parts) ?? partCount;
    try {
      let failure = await removeObsoleteObjects(backup);
      // Format 1 relied on later runs to find the objects that an interrupted one had left.
      if (failure === null && (purgedParts > completedParts || backup.isLegacy)) {
        await findAllObsoleteObjects(backup);
        failure = await removeObsoleteObjects(backup);
      }
      if (failure === null || purgedParts < completedParts) backup.change({ completedParts: purgedParts });
      const { state } = backup;
      if (obsolete.length > 0 || state.locked.length !== locked.length || state.completedParts !== completedParts)
        await backup.commit().catch((error: unknown) => {
          backup.change({ completedParts });
          throw error;
        });
      if (failure !== null) throw failure;
    } catch (error) {
      if ((this.pendingDeletions ?? 0) === 0) throw error;
      throw new CommandError(
        `the deletion is incomplete, and deleted traces may remain in the backup: ${toError(error).message}`,
      );
    }
  }

  #describeDamage(): BackupGapError | null {
    const { location, catalog } = this.#backup;
    const damaged = [...this.#damagedFiles.values()].toSorted((a, b) => a.file.first - b.file.first);
    const count = Math.max(
      damaged.length,
      catalog.pages.reduce((sum, page) => sum + page.damagedCount, 0),
    );
    if (damaged[0] === undefined) return null;
    const others = count > 1 ? `, and so ${count === 2 ? 'is' : 'are'} ${pluralize(count - 1, 'other file')}` : '';
    const purgeNote = (this.pendingDeletions ?? 0) > 0 ? ' Damaged files may still contain deleted traces.' : '';
    return new BackupGapError(
      `${damaged[0].file.key} in ${location} is damaged (${damaged[0].problem})${others}, and the cluster no longer has its entries.${purgeNote} Check for lifecycle rules and cleanup jobs, and recover the file, or run \`quorate backup --accept-loss\` once to continue without it`,
    );
  }

  async #report(isDiscontinued: boolean): Promise<void> {
    if (this.#backup.catalog.range === null || !this.isCurrent) return;
    await reportBackup(this.#options.url, {
      ...(await describeBackup(this.#backup, this.#deletions, this.#clusterDeletions)),
      isDiscontinued,
      hasNewData: this.copier.hasNewData && !isDiscontinued,
    });
  }
}

/** Throws the first error, with the messages of the others added. */
function throwAll(candidates: readonly (Error | null)[]): void {
  const errors = candidates.filter((error) => error !== null);
  const [firstError] = errors;
  if (firstError === undefined) return;
  if (errors.length > 1) firstError.message = errors.map(({ message }) => message).join('. In addition, ');
  throw firstError;
}
