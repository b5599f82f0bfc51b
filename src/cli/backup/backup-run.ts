/**
 * One run of `quorate backup`: copies the new log entries and the lists, prunes old files, and purges deleted traces.
 * The lists are fetched after each log file, so that every commit is restorable by itself.
 */
import { toError } from '../../common/errors.ts';
import { formatBytes } from '../../common/format.ts';
import { isSameLineage } from '../../raft/cluster-id.ts';
import { asIndex } from '../../raft/types.ts';
import { toArchiveState } from '../../store/log/archive-record.ts';
import { type DeletionList, mergeDeletionLists } from '../../store/log/deletion-list.ts';
import { getPosition } from '../../store/log/entry.ts';
import { decodeJournal, mergeJournals } from '../../store/log/journal-chain.ts';
import { readSegment } from '../../store/log/log-segment.ts';
import { groupCompleteDeletions } from '../../store/log/tombstone-record.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import { fetchClusterStatus } from '../client/cluster-api.ts';
import { hasErrorCode } from '../client/fetch-json.ts';
import { LogDownload } from '../client/log-download.ts';
import { CommandError, printWarning } from '../command.ts';
import { type BackupFile, type BackupFileRange, openBackupFile } from '../offline/backup-file.ts';
import { BackupGapError, type BackupStore, type CheckedRange, formatNewBackupHint } from './backup-store.ts';
import { DeletionFetcher, fetchArchiveJournal } from './cluster-state.ts';
import { pruneBackup, purgeBackup } from './maintenance.ts';

export interface BackupRunOptions {
  readonly url: string;
  readonly keepMs: number | null;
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
  addedBytes = 0;
  /** When the last added entry was written, or null if there was none. */
  endTimeMs: number | null = null;
  rewrittenFileCount = 0;
  prunedFileCount = 0;
  mode = '';
  /** False if the node could not confirm that it is up to date, or a gateway skipped cells. */
  isCurrent = true;
  /** Whether the backup has all entries that the node had committed. */
  isCopied = false;
  /** Whether the cluster has an archive, but the node is too old to provide its journal. */
  isJournalMissing = false;
  readonly #backup: BackupStore;
  readonly #options: BackupRunOptions;
  readonly #deletionFetcher: DeletionFetcher;
  #deletions: DeletionList | null = null;
  #archivedThrough = 0;

  constructor(backup: BackupStore, options: BackupRunOptions) {
    this.#backup = backup;
    this.#options = options;
    this.#deletionFetcher = options.deletionFetcher ?? new DeletionFetcher();
  }

  /** The number of deletions whose traces may remain in the backup, or null if the node provided no list. */
  get pendingDeletions(): number | null {
    return this.#deletions && groupCompleteDeletions(this.#deletions.parts.slice(this.#backup.completedParts)).length;
  }

  async run(): Promise<void> {
    const [backup, { url, mustExist = false }] = [this.#backup, this.#options];
    // On earlier releases, `GET /api/v1/log` has no read barrier, so this linearizable read serves as one.
    const { list, isCurrent } = await this.#deletionFetcher.fetch(url, 'the backup may lack recent spans');
    [this.#deletions, this.isCurrent] = [list, isCurrent];
    await backup.update(async () => {
      if (mustExist && backup.listFiles().length === 0)
        throw new BackupGapError(
          `the backup in ${backup.location} has disappeared: recover it, or restart this command to start a new backup`,
        );
      try {
        await this.#copyLog();
      } catch (error) {
        if (error instanceof BackupGapError) await this.#purgeDiscontinued(error);
        throw error;
      }
      await this.#finish(true);
    });
  }

  async #copyLog(): Promise<void> {
    for (let targetIndex = Number.POSITIVE_INFINITY; ;) {
      const previousFile = this.#backup.listFiles().at(-1) ?? null;
      // Behind a load balancer, each request can reach another node, and so needs its own read barrier.
      const download = new LogDownload(this.#options.url, previousFile?.last ?? null, {
        isLinearizable: this.isCurrent,
      });
      const range = await this.#addFile(download, previousFile);
      // Entries that are committed during this run are left for the next one.
      targetIndex = Math.min(targetIndex, download.commitIndex);
      this.mode = download.mode;
      this.endTimeMs = range?.endTimeMs ?? this.endTimeMs;
      await this.#copyDeletions();
      await this.#copyJournal();
      if (range === null || range.last >= targetIndex) return;
      await this.#backup.commit();
    }
  }

  /** Returns null if the node has no new entries. */
  #addFile(download: LogDownload, previousFile: BackupFileRange | null): Promise<CheckedRange | null> {
    const [{ location }, { url }, previousBytes] = [this.#backup, this.#options, this.addedBytes];
    return this.#backup.addFile({
      chunks: this.#receive(download, previousFile?.last ?? 0),
      check: async (read, visit) => {
        const { base, entries } = await readSegment(read());
        let [end, endTimeMs] = [base.position, 0];
        for await (const entry of entries) {
          visit(entry);
          [end, endTimeMs] = [getPosition(entry), entry.timeMs];
        }
        if (previousFile !== null && base.position.hash !== previousFile.hash)
          throw new BackupGapError(
            `entry ${previousFile.last} on ${url} differs from the backup in ${location}: the node belongs to another cluster or was restored to an earlier point; ${formatNewBackupHint(location)}`,
          );
        if (end.index > base.position.index)
          return { first: asIndex(base.position.index + 1), last: end.index, hash: end.hash, endTimeMs };
        this.addedBytes = previousBytes;
        if (end.index >= download.commitIndex) return null;
        throw new CommandError(
          `the log entries after ${end.index} expired on ${url} while they were being copied: run the command again`,
        );
      },
    });
  }

  async *#receive(download: LogDownload, afterIndex: number): AsyncGenerator<Uint8Array, void, undefined> {
    const { location } = this.#backup;
    try {
      for await (const chunk of download.chunks) {
        this.addedBytes += chunk.length;
        this.#options.onProgress(
          `copying entries ${afterIndex + 1} to ${download.commitIndex}: ${formatBytes(this.addedBytes)} written`,
        );
        yield chunk;
      }
    } catch (error) {
      if (hasErrorCode(error, 'not-ready') && (await this.#isAnotherCluster()))
        throw new BackupGapError(
          `${this.#options.url} has not committed entry ${afterIndex} yet, where the backup in ${location} ends: the node belongs to another cluster or was restored to an earlier point; ${formatNewBackupHint(location)}`,
        );
      if (!hasErrorCode(error, 'expired')) throw error;
      throw new BackupGapError(
        `the backup in ${location} ends at entry ${afterIndex}, and the entries that follow have expired: keep this backup, and ${formatNewBackupHint(location)}`,
      );
    }
  }

  /** Distinguishes a log that will never continue the backup from that of a lagging node. */
  async #isAnotherCluster(): Promise<boolean> {
    const [list, lastFile] = [this.#deletions, this.#backup.listFiles().at(-1)];
    if (!this.isCurrent || list === null || lastFile === undefined) return false;
    return list.clusterId !== (await readClusterId(lastFile));
  }

  async #copyDeletions(): Promise<void> {
    const consequence = 'the backup may lack recent legal holds, and may still contain deleted traces';
    const { list, isCurrent } = await this.#deletionFetcher.fetch(this.#options.url, consequence);
    this.isCurrent &&= isCurrent;
    // The node may lack a deletion that the backup has, for example after a restore.
    const lists = [await this.#backup.readDeletions(true), list];
    this.#deletions = mergeDeletionLists(lists.filter((candidate) => candidate !== null));
    if (this.#deletions !== null && this.#deletions.parts.length > 0)
      await this.#backup.writeDeletions(this.#deletions);
  }

  async #copyJournal(): Promise<void> {
    const { url } = this.#options;
    const bytes = await fetchArchiveJournal(url, this.isCurrent);
    this.isJournalMissing = bytes === null && (await fetchClusterStatus(url)).archive != null;
    const entries = bytes === null ? [] : decodeJournal(bytes, `the archive journal from ${url}`);
    const [newestEntry] = entries.toSorted((a, b) => b.index - a.index);
    const archive = newestEntry && toArchiveState(newestEntry);
    this.#archivedThrough = archive?.holdsBack === true ? archive.to : Number.POSITIVE_INFINITY;
    if (entries.length === 0) return;
    const storedEntries = await this.#backup.readJournal().catch((error: unknown) => {
      if (!(error instanceof CommandError && error.cause instanceof CorruptionError)) throw error;
      printWarning(`${error.cause.message}; replacing it with the cluster's archive journal`);
      return [];
    });
    const baseIndex = (this.#backup.listFiles()[0]?.first ?? 1) - 1;
    await this.#backup.writeJournal(mergeJournals(storedEntries, entries, baseIndex));
  }

  /**
   * Operators keep a backup that cannot be extended, so deleted traces must leave it too. The hash chain cannot tie it
   * to this cluster, so the cluster ID in its last file must match.
   */
  async #purgeDiscontinued(gap: BackupGapError): Promise<void> {
    const [list, lastFile] = [this.#deletions, this.#backup.listFiles().at(-1)];
    if (list === null || list.parts.length === 0 || lastFile === undefined) return;
    try {
      // A recovered or restored cluster has a new ID, but its deletions still apply to the backups of its predecessors.
      if (!isSameLineage(await readClusterId(lastFile), list.clusterId)) return;
      await this.#copyDeletions();
      await this.#finish(false);
    } catch (error) {
      throw new BackupGapError(`${gap.message}. In addition, ${toError(error).message}`, { cause: error });
    }
  }

  async #finish(isExtended: boolean): Promise<void> {
    const [backup, list, { onProgress, purgeBudgetMs: budgetMs = Infinity }] = [
      this.#backup,
      this.#deletions,
      this.#options,
    ];
    const commit = async (): Promise<void> => {
      await backup.commit();
      this.isCopied = isExtended;
    };
    const pruneError = isExtended ? await this.#prune() : null;
    // A purge can take long or fail, and must not hold back the new entries and deletions.
    if ((this.pendingDeletions ?? 0) > 0) await commit();
    const purge = list && (await purgeBackup(backup, list, { budgetMs, onProgress }));
    await commit();
    const purgedParts = backup
      .listFiles()
      .reduce((min, file) => Math.min(min, backup.getPurgedParts(file)), list?.parts.length ?? 0);
    onProgress('removing obsolete files');
    await backup.cleanUp(purgedParts).catch((error: unknown) => {
      if ((this.pendingDeletions ?? 0) === 0 || error instanceof BackupGapError) throw error;
      throw new CommandError(
        `the deletion is incomplete, and deleted traces may remain in the backup: ${toError(error).message}`,
      );
    });
    this.rewrittenFileCount = purge?.rewrittenFileCount ?? 0;
    if (purge?.corruption != null)
      throw new CommandError(
        `${purge.corruption.message}; deleted traces were purged from the intact files, but corrupt files may still contain them: ${formatNewBackupHint(backup.location)}, then delete ${backup.location}`,
      );
    if (pruneError !== null) throw pruneError;
  }

  /** Returns an error about a corrupt file instead of throwing it, so that the purge still runs. */
  async #prune(): Promise<CommandError | null> {
    const { keepMs } = this.#options;
    if (keepMs === null || !this.isCurrent || this.isJournalMissing) return null;
    // One wrong clock, here or on the node, must not empty the backup.
    const nowMs = Math.min(Date.now(), this.#deletions?.atMs ?? Infinity);
    try {
      this.prunedFileCount = await pruneBackup(this.#backup, { nowMs, keepMs, archivedThrough: this.#archivedThrough });
      return null;
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error;
      return new CommandError(`failed to prune the backup (${error.message}): run \`quorate backup verify\``);
    }
  }
}

async function readClusterId(file: BackupFile): Promise<string> {
  const chunks = file.read()[Symbol.asyncIterator]();
  try {
    const { base } = await openBackupFile({ ...file, read: () => ({ [Symbol.asyncIterator]: () => chunks }) }, null);
    return base.clusterId;
  } finally {
    await chunks.return?.();
  }
}
