/**
 * Removes archive files whose retention period has ended, but keeps their held traces, and those that continue in a
 * file with a longer period (rules J10 and J11 in docs/protocol.md). Runs on the leader.
 */
import { toError } from '../common/errors.ts';
import type { ArchiveState, LogIndex } from '../raft/types.ts';
import type { LogGroup } from '../replication/log-group.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import type { ArchivedFile, ArchiveSettings, Hold } from '../store/log/archive-record.ts';
import { listHeldTraces } from '../store/log/hold-list.ts';
import { hasTrace, toHeldTraceSet } from '../store/tombstone-set.ts';
import type { TraceIndex } from './archive-reader.ts';
import type { ArchiveStep } from './archive-state.ts';
import type { ArchiveWorker } from './archive-worker.ts';
import { ArchiveExpiryClock } from './expiry-clock.ts';
import { parseHeldTraceId } from './file-name.ts';
import {
  listHeldCopies,
  listExpiredFiles,
  listFilesToDelete,
  listLiveFiles,
  listSkippedRanges,
  listUnpurgedFiles,
} from './live-files.ts';
import { ContinuationFinder } from './trace-continuations.ts';

/** Soft limit on the copies of held traces in one `expire` entry. The remaining files expire at the next poll. */
const maxHeldCopiesPerEntry = 1_000;

type ExpireStep = ArchiveStep<'expire'>;

interface FileExpirerOptions {
  readonly worker: ArchiveWorker;
  readonly traceIndex: TraceIndex | undefined;
  /** The settings of this node. */
  readonly settings: ArchiveSettings;
  readonly isStopped: () => boolean;
}

export class FileExpirer {
  readonly #node: RaftNode;
  readonly #options: FileExpirerOptions;
  /**
   * The last `archive` entry whose removed or skipped files have been deleted from the object store. Null until this
   * leader's first cleanup.
   */
  #cleanedUpThrough: LogIndex | null = null;
  #nextCheckAtMs = 0;
  #holdsAtLastCheck: readonly Hold[] = [];
  #expiryClock = new ArchiveExpiryClock();

  constructor(node: RaftNode, options: FileExpirerOptions) {
    this.#node = node;
    this.#options = options;
  }

  /** Discards the state that is valid only while this node is the leader. */
  reset(): void {
    this.#cleanedUpThrough = null;
    this.#expiryClock = new ArchiveExpiryClock();
  }

  /**
   * Expires whole files in two steps: the log records the expiry, and then the files are deleted. A new leader repeats
   * the deletion, in case its predecessor crashed in between. `propose` returns whether the entry was appended, and so
   * does this method.
   */
  async expireFiles(group: LogGroup, archive: ArchiveState, propose: (step: ExpireStep) => boolean): Promise<boolean> {
    const { archiveJournal, limits: nodeLimits, platform } = this.#node.context;
    const { entries } = archiveJournal;
    if (this.#cleanedUpThrough !== archive.newest.index) {
      const files = listFilesToDelete(entries, this.#cleanedUpThrough);
      if (files.length > 0) await this.#options.worker.remove(files, listHeldCopies(archiveJournal));
      const skippedRanges = listSkippedRanges(entries);
      if (skippedRanges.length > 0) await this.#options.worker.removeRanges(skippedRanges);
      this.#cleanedUpThrough = archive.newest.index;
    }
    const nowMs = platform.clock.monotonicMs();
    const timeMs = this.#expiryClock.advance(nowMs, group.expiry.safeTimeMs, () => listLiveFiles(entries));
    const { holds } = archiveJournal;
    // A change of holds bypasses the interval between expiry checks, so that released traces expire immediately.
    if (timeMs === null || (nowMs < this.#nextCheckAtMs && this.#holdsAtLastCheck === holds)) return false;
    const { names, held: heldCopies } = await this.#prepareExpiry(timeMs, holds);
    // If the journal has advanced in the meantime, the proposal fails and the next poll retries (rule J2).
    if (names.length > 0 && !propose({ what: 'expire', to: archive.to, names, held: heldCopies })) return false;
    this.#holdsAtLastCheck = holds;
    this.#nextCheckAtMs = heldCopies.length < maxHeldCopiesPerEntry ? nowMs + nodeLimits.archiveExpireEveryMs : nowMs;
    return names.length > 0;
  }

  /** Returns the names of the files that may now expire, which excludes unreadable ones, and their replacements. */
  async #prepareExpiry(timeMs: number, holds: readonly Hold[]): Promise<Pick<ExpireStep, 'names' | 'held'>> {
    const { archiveJournal, logger } = this.#node.context;
    const names: string[] = [];
    const held: ArchivedFile[] = [];
    const expiredFiles = listExpiredFiles(archiveJournal, timeMs);
    const finder = new ContinuationFinder({ ...this.#options, node: this.#node, timeMs, expiredFiles });
    for (const file of expiredFiles) {
      if (held.length >= maxHeldCopiesPerEntry || this.#options.isStopped()) break;
      try {
        const replacements =
          parseHeldTraceId(file.name) === null ? await this.#preserveTraces(file, finder, holds) : [];
        if (replacements === null) continue;
        held.push(...replacements);
        names.push(file.name);
      } catch (error) {
        logger.warn(
          { error: toError(error).message, file: file.name },
          'cannot expire an archive file: failed to preserve its held or longer-lived traces',
        );
      }
    }
    return { names, held };
  }

  /** Writes the traces that outlive the file to new files. Returns null if the file must wait for a later check. */
  async #preserveTraces(
    file: ArchivedFile,
    finder: ContinuationFinder,
    holds: readonly Hold[],
  ): Promise<ArchivedFile[] | null> {
    const node = this.#node;
    const { worker } = this.#options;
    const continuations = await finder.find(file);
    if (continuations === null) return null;
    const { traces: retainedTraces, untilMs: keepUntilMs } = continuations;
    const { replica, tombstones, tombstoneTracker } = node.requireGroup();
    const { applied } = replica.status;
    const replacements: ArchivedFile[] = [];
    if (retainedTraces.length > 0) {
      // A pending purge would write different contents under the same name (rule J4).
      const unpurgedFiles = listUnpurgedFiles(node.context.archiveJournal.entries, tombstones.newestIndex);
      if (tombstoneTracker.isRebuilding || unpurgedFiles.some((item) => item.file.name === file.name)) return null;
      const task = { file: { ...file, keepUntilMs }, deletedTraces: [], retainedTraces, cleanTo: applied };
      replacements.push(...(await worker.purge(task)));
    }
    const retained = toHeldTraceSet(retainedTraces);
    const traces = listHeldTraces(holds);
    const tracesToCopy = traces.filter((trace) => !hasTrace(retained, trace));
    if (tracesToCopy.length === 0) return replacements;
    return [...replacements, ...(await worker.copyTraces(file, tracesToCopy))];
  }
}
