/** Keeps a node's archive trace index in step with the journal, so that no lookup has to wait for a build. */
import { BackgroundJob } from '../platform/background-job.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import type { ArchiveReader, IndexPolicy } from './archive-reader.ts';
import { mapRemovedFiles } from './coverage.ts';
import { computeExpiryMs, getRetentionMs } from './live-files.ts';

const retryDelayMs = 30_000;
/** In multiples of the free space below which the node accepts no spans. A merge returns its space afterward. */
const reserves = { growth: 2, merge: 1.5 };

export class IndexUpdater {
  readonly job: BackgroundJob;
  readonly #node: RaftNode;
  readonly #reader: ArchiveReader | null;
  readonly #loadFiles: () => Promise<readonly ArchivedFile[]>;
  #indexedThrough = 0;

  constructor(node: RaftNode, reader: ArchiveReader | null, loadFiles: () => Promise<readonly ArchivedFile[]>) {
    const { platform, logger } = node.context;
    this.#node = node;
    this.#reader = reader;
    this.#loadFiles = loadFiles;
    this.job = new BackgroundJob({
      name: 'archive-indexing',
      clock: platform.clock,
      logger,
      failureMessage: 'failed to update the archive trace index; will retry',
      cooldownMs: retryDelayMs,
    });
  }

  /** `entryIndex` is that of the latest `archive` entry. */
  poll(entryIndex: number): void {
    const index = this.#reader?.traceIndex;
    if (index === undefined || entryIndex === this.#indexedThrough) return;
    this.job.poll(async () => {
      const files = await this.#loadFiles();
      await index.update(files, this.#createPolicy());
      this.#indexedThrough = entryIndex;
    });
  }

  #createPolicy(): IndexPolicy {
    const { archiveJournal, diskMonitor, log } = this.#node.context;
    const removedFiles = mapRemovedFiles(archiveJournal.entries);
    return {
      // An expired file shows which traces of the live files are incomplete, so it stays for one more period.
      keepsRemovedFile(name) {
        const { file, reason } = removedFiles.get(name) ?? {};
        return (
          file !== undefined && (reason === 'lost' || log.lastTimeMs < computeExpiryMs(file) + getRetentionMs(file))
        );
      },
      hasSpace(bytes, purpose) {
        const { totalBytes, freeBytes, lowMarkBytes } = diskMonitor.status;
        return totalBytes === 0 || freeBytes - bytes >= reserves[purpose] * lowMarkBytes;
      },
    };
  }
}
