/** Removes archive files whose retention period has ended, but keeps their held traces. Runs on the leader. */
import { toError } from '../common/errors.ts';
import type { ArchiveState, LogIndex } from '../raft/types.ts';
import type { LogGroup } from '../replication/log-group.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import type { ArchivedFile, Hold } from '../store/log/archive-record.ts';
import { listHeldTraces } from '../store/log/hold-list.ts';
import type { ArchiveStep } from './archive-state.ts';
import type { ArchiveWorker } from './archive-worker.ts';
import { ArchiveExpiryClock } from './expiry-clock.ts';
import { parseHeldTraceId } from './file-name.ts';
import { listHeldCopies, listExpiredFiles, listFilesToDelete, listLiveFiles, listSkippedRanges } from './live-files.ts';

/** Soft limit on the copies of held traces in one `expire` entry. The remaining files expire at the next poll. */
const maxHeldCopiesPerEntry = 1_000;

type ExpireStep = ArchiveStep<'expire'>;

export class FileExpirer {
  readonly #node: RaftNode;
  readonly #worker: ArchiveWorker;
  readonly #isStopped: () => boolean;
  /**
   * The last `archive` entry whose removed or skipped files have been deleted from the object store. Null until this
   * leader's first cleanup.
   */
  #cleanedUpThrough: LogIndex | null = null;
  #nextCheckAtMs = 0;
  #holdsAtLastCheck: readonly Hold[] = [];
  #expiryClock = new ArchiveExpiryClock();

  constructor(node: RaftNode, worker: ArchiveWorker, isStopped: () => boolean) {
    this.#node = node;
    this.#worker = worker;
    this.#isStopped = isStopped;
  }

  /** Discards the state that is valid only while this node is the leader. */
  reset(): void {
    this.#cleanedUpThrough = null;
    this.#expiryClock = new ArchiveExpiryClock();
  }

  /**
   * Expires whole files in two steps: the log records the expiry, and then the files are deleted. A new leader repeats
   * the deletion, in case its predecessor crashed in between. `propose` returns whether the entry was appended.
   */
  async expireFiles(group: LogGroup, archive: ArchiveState, propose: (step: ExpireStep) => boolean): Promise<void> {
    const { archiveJournal, limits: nodeLimits, platform } = this.#node.context;
    const { entries } = archiveJournal;
    if (this.#cleanedUpThrough !== archive.newest.index) {
      const files = listFilesToDelete(entries, this.#cleanedUpThrough);
      if (files.length > 0) await this.#worker.remove(files, listHeldCopies(archiveJournal));
      const skippedRanges = listSkippedRanges(entries);
      if (skippedRanges.length > 0) await this.#worker.removeRanges(skippedRanges);
      this.#cleanedUpThrough = archive.newest.index;
    }
    const nowMs = platform.clock.monotonicMs();
    const timeMs = this.#expiryClock.advance(nowMs, group.expiry.safeTimeMs, () => listLiveFiles(entries));
    const { holds } = archiveJournal;
    // A change of holds bypasses the interval between expiry checks, so that released traces expire immediately.
    if (timeMs === null || (nowMs < this.#nextCheckAtMs && this.#holdsAtLastCheck === holds)) return;
    const { names, held: heldCopies } = await this.#copyHeldTraces(listExpiredFiles(archiveJournal, timeMs), holds);
    // If the journal has advanced in the meantime, the proposal fails and the next poll retries (rule J2).
    if (names.length > 0 && !propose({ what: 'expire', to: archive.to, names, held: heldCopies })) return;
    this.#holdsAtLastCheck = holds;
    this.#nextCheckAtMs = heldCopies.length < maxHeldCopiesPerEntry ? nowMs + nodeLimits.archiveExpireEveryMs : nowMs;
  }

  /**
   * Copies held traces out of expiring files. Returns the names of the files that may now expire, which excludes
   * unreadable ones, and the copies.
   */
  async #copyHeldTraces(
    files: readonly ArchivedFile[],
    holds: readonly Hold[],
  ): Promise<Pick<ExpireStep, 'names' | 'held'>> {
    const traces = listHeldTraces(holds);
    const names: string[] = [];
    const heldCopies: ArchivedFile[] = [];
    for (const file of files) {
      if (heldCopies.length >= maxHeldCopiesPerEntry || this.#isStopped()) break;
      try {
        if (traces.length > 0 && parseHeldTraceId(file.name) === null)
          heldCopies.push(...(await this.#worker.copyTraces(file, traces)));
        names.push(file.name);
      } catch (error) {
        const { message } = toError(error);
        this.#node.context.logger.warn(
          { error: message, file: file.name },
          'cannot expire an archive file: failed to copy traces under legal hold out of it',
        );
      }
    }
    return { names, held: heldCopies };
  }
}
