/**
 * Appends a node's new entries to a backup. If retention has overtaken the backup, it records the gap and continues
 * after it, provided that the node belongs to the very cluster that the backup came from (rule BK8 in docs/protocol.md).
 */
import { toError } from '../../common/errors.ts';
import { formatBytes } from '../../common/format.ts';
import { hourMs } from '../../common/units.ts';
import { isBackupListEntry } from '../../raft/format-level.ts';
import { asIndex, type EntryRef, type LogBase } from '../../raft/types.ts';
import { readFileBase } from '../../recovery/backup-file.ts';
import type { BaseRecord } from '../../store/log/base-record.ts';
import { getPosition } from '../../store/log/entry.ts';
import { readLogStream } from '../../store/log/log-stream.ts';
import { decodeTrim } from '../../store/log/trim-record.ts';
import { ignoreCorruption } from '../../store/storage-errors.ts';
import { hasErrorCode } from '../client/fetch-json.ts';
import { LogDownload } from '../client/log-download.ts';
import { CommandError, printWarning } from '../command.ts';
import { formatDivergence, recordGap } from '../../backup/backup-gaps.ts';
import { BackupGapError } from '../../backup/backup-store.ts';
import type { BackupWriter } from '../../backup/backup-writer.ts';
import { fetchExpiryMarkers } from './cluster-state.ts';
import type { CatalogFile } from '../../backup/file-catalog.ts';

const maxFruitlessDownloads = 4;
/** A restore reads the filters of the files between the newest markers and the base of its log. */
const markerIntervalMs = hourMs;

/** The cluster's log does not continue the backup, and never will. */
export class DivergedLogError extends BackupGapError {}

export interface LogCopierOptions {
  readonly url: string;
  readonly onProgress: (text: string) => void;
  /** Whether the node can confirm that it is up to date, and its cluster. */
  readonly getNode: () => { readonly isCurrent: boolean; readonly clusterId: string | null };
  /** Called after each download, before it is committed. */
  readonly copyLists: () => Promise<void>;
}

export class LogCopier {
  addedBytes = 0;
  /** Whether any added entry is not a report of a backup. */
  hasNewData = false;
  mode = '';
  readonly #backup: BackupWriter;
  readonly #options: LogCopierOptions;
  /** The newest base of the node's log that the added files reveal. */
  #newestBase: Pick<LogBase, 'position' | 'timeMs'> | null = null;

  constructor(backup: BackupWriter, options: LogCopierOptions) {
    this.#backup = backup;
    this.#options = options;
  }

  /** Leaves the last file uncommitted. Entries that are committed in the meantime are left for the next run. */
  async copy(): Promise<void> {
    const [backup, { url, getNode, copyLists }] = [this.#backup, this.#options];
    const isFirstRun = backup.state.end === null;
    let [targetIndex, fruitlessCount, hasExpired] = [Infinity, 0, false];
    while (fruitlessCount < maxFruitlessDownloads) {
      const { end } = backup.state;
      // Behind a load balancer, each request can reach another node, and so needs its own read barrier.
      const download = new LogDownload(url, hasExpired ? null : (end?.index ?? null), {
        isLinearizable: getNode().isCurrent,
      });
      const result: Download | 'expired' = await this.#addFile(download, end, hasExpired).catch(
        async (error: unknown) => {
          if (end === null || !hasErrorCode(error, 'expired', 'not-ready')) throw error;
          const isExpired = hasErrorCode(error, 'expired');
          // A node that lags behind the backup may catch up.
          if (isExpired || getNode().isCurrent) await this.#assertSameCluster(getNode().clusterId, end, isExpired);
          if (isExpired) return 'expired' as const;
          throw error;
        },
      );
      hasExpired = result === 'expired';
      fruitlessCount += 1;
      if (result === 'expired') continue;
      const { base, file } = result;
      if (file === null && (end?.index ?? base.position.index) < download.commitIndex) continue;
      [targetIndex, fruitlessCount, this.mode] = [Math.min(targetIndex, download.commitIndex), 0, download.mode];
      if (file !== null && file.first - 1 !== end?.index) await this.#startChain(base, end, isFirstRun);
      await copyLists();
      if (file === null || file.last >= targetIndex) return this.#refreshMarkers();
      await backup.commit();
    }
    throw new CommandError(`the log entries expired on ${url} while they were being copied: run the command again`);
  }

  /** `file` is null if the download has nothing to add. */
  async #addFile(download: LogDownload, end: EntryRef | null, isAfterGap: boolean): Promise<Download> {
    const [backup, previousBytes] = [this.#backup, this.addedBytes];
    let base!: BaseRecord;
    const file = await backup.appendFile({
      chunks: this.#receive(download, end?.index ?? 0),
      check: async (read, visit) => {
        const stream = await readLogStream(read());
        ({ base } = stream);
        let last = base.position;
        for await (const entry of stream.entries) {
          visit(entry);
          last = getPosition(entry);
          this.hasNewData ||= !isBackupListEntry(entry);
          if (entry.kind === 'trim') this.#newestBase = decodeTrim(entry.payload);
        }
        if (end !== null && isAfterGap) await this.#assertSameCluster(base.clusterId, end, true);
        if (base.position.index === end?.index && base.position.hash !== end.hash)
          throw new DivergedLogError(
            `entry ${end.index} on ${this.#options.url} differs from the backup in ${backup.location}: ${formatDivergence(backup.location)}`,
          );
        // Another node behind the same address may still have the entries.
        if (last.index === base.position.index || base.position.index < (end?.index ?? 0)) return null;
        return { first: asIndex(base.position.index + 1), last: last.index, hash: last.hash };
      },
    });
    if (file === null) this.addedBytes = previousBytes;
    else backup.change({ clusterId: base.clusterId });
    return { base, file };
  }

  async *#receive(download: LogDownload, afterIndex: number): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const chunk of download.chunks) {
      this.addedBytes += chunk.length;
      this.#options.onProgress(
        `copying entries ${afterIndex + 1} to ${download.commitIndex}: ${formatBytes(this.addedBytes)} written`,
      );
      yield chunk;
    }
  }

  /** A restored or recovered cluster has a new ID, so only an equal one shows that the logs agree without comparing them. */
  async #assertSameCluster(clusterId: string | null, end: EntryRef, isExpired: boolean): Promise<void> {
    if (clusterId === null || clusterId === (await readClusterId(this.#backup))) return;
    const [{ location }, { url }] = [this.#backup, this.#options];
    const problem = isExpired
      ? `the backup in ${location} ends at entry ${end.index}, and the entries that follow have expired on ${url}`
      : `${url} has not committed entry ${end.index} yet, where the backup in ${location} ends`;
    throw new DivergedLogError(`${problem}: ${formatDivergence(location)}`);
  }

  /** Handles a new file that does not continue `end`. */
  async #startChain(base: BaseRecord, end: EntryRef | null, isFirstRun: boolean): Promise<void> {
    const [backup, last] = [this.#backup, base.position.index];
    const olderFiles = async (page: (typeof backup.catalog.pages)[number]): Promise<CatalogFile[]> =>
      (await backup.readPage(page)).filter((file) => file.last <= last);
    if (end === null || isFirstRun) {
      // Everything that a first run has copied so far has expired, so it starts again.
      for (const page of backup.catalog.pages) await backup.removeFiles(page, await olderFiles(page));
      backup.change({ startMs: Math.floor(base.timeMs) });
    } else {
      let startMs = 0;
      for (const page of backup.catalog.pages.slice(-2))
        startMs = (await olderFiles(page)).at(-1)?.endTimeMs ?? startMs;
      // The report of a run follows its last file, and expires with it on an idle cluster.
      const reportCount = (base.facts?.backups?.items ?? []).filter(
        ({ index }) => index > end.index && index <= last,
      ).length;
      const cause = reportCount === last - end.index ? 'reports' : 'expired';
      recordGap(backup, { first: end.index + 1, last, startMs, endMs: Math.ceil(base.timeMs), cause });
    }
    if (last > 0) await copyExpiryMarkers(backup, this.#options.url, base);
  }

  async #refreshMarkers(): Promise<void> {
    const [base, { markersBase }] = [this.#newestBase, this.#backup.state];
    if (base !== null && base.timeMs - (markersBase?.timeMs ?? -Infinity) >= markerIntervalMs)
      await copyExpiryMarkers(this.#backup, this.#options.url, base);
  }
}

interface Download {
  readonly base: BaseRecord;
  readonly file: CatalogFile | null;
}

/** A failure only warns, because a restore reports what it lacks without the markers. */
export async function copyExpiryMarkers(
  backup: BackupWriter,
  url: string,
  { timeMs }: Pick<LogBase, 'timeMs'>,
): Promise<void> {
  const markers = await fetchExpiryMarkers(url).catch((error: unknown) => {
    if (!(error instanceof CommandError)) throw error;
    printWarning(`failed to copy the list of partly expired traces: ${toError(error).message}`);
    return null;
  });
  if (markers === null) return;
  await backup.writeMarkers(markers.through, markers.bytes);
  backup.change({ markersBase: { index: markers.through, timeMs: Math.floor(timeMs) } });
}

/** Returns the cluster that the newest entries came from, or null if that is unknown. */
export async function readClusterId(backup: BackupWriter): Promise<string | null> {
  const page = backup.catalog.pages.at(-1);
  if (backup.state.clusterId !== null || page === undefined) return backup.state.clusterId;
  const file = (await backup.readPage(page)).at(-1);
  const base = file && (await readFileBase(backup.openFile(file)).catch(ignoreCorruption(null)));
  return base?.clusterId ?? null;
}
