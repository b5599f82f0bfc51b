/**
 * A view can normally read the entries that expire while it is open, but not if they are corrupt, or if their index
 * windows are dropped, or rebuilt by a purge. If it loses a copy of a resent span in that way, a count can be wrong,
 * and the read must be repeated (rule S7 in docs/protocol.md).
 */
import { QuorateError } from '../common/errors.ts';
import type { PinnedLog, ViewDuplicates } from '../query/read-view.ts';
import type { LogIndex } from '../raft/types.ts';
import { raftLogName } from '../store/segments/segment-cache.ts';

/** Records the duplicate marks on which the counts of one view depend. */
export class MarkUsage {
  /** The marks that have hidden spans from a scan. */
  readonly #applied = new Map<ViewDuplicates, { readonly isLocal: boolean }>();
  /** The start of the oldest window of the Raft log that was counted, and of the oldest that may have copies. */
  #firstCounted = Infinity;
  #firstWithCopies = Infinity;
  #countsLocalLog = false;
  #hasLostEntry = false;

  track(log: PinnedLog): PinnedLog {
    const isLocal = log.name !== raftLogName;
    return {
      ...log,
      read: async (index) => {
        const entry = await log.read(index);
        this.#hasLostEntry ||= entry === null;
        return entry;
      },
      readDuplicates: async (window) => {
        const duplicates = await log.readDuplicates(window);
        if (isLocal) this.#countsLocalLog = true;
        else {
          this.#firstCounted = Math.min(this.#firstCounted, window.first);
          if (duplicates.counts.length > 0 || duplicates.markedThrough < window.last || window.reroutedSpans.length > 0)
            this.#firstWithCopies = Math.min(this.#firstWithCopies, window.first);
        }
        return { ...duplicates, onMarksApplied: () => void this.#applied.set(duplicates, { isLocal }) };
      },
    };
  }

  /**
   * Rejects with `not-ready` if a count may be wrong. `base` is the current base of the Raft log, and `discardedThrough`
   * is the last entry that its index no longer describes.
   */
  async check({ afterIndex }: PinnedLog, base: LogIndex, discardedThrough: LogIndex): Promise<void> {
    if (base <= afterIndex || (this.#firstCounted === Infinity && !this.#countsLocalLog)) return;
    if (!this.#hasLostEntry && discardedThrough <= afterIndex) return;
    // Rollups are read before their copies are counted, and before the local log is searched for further ones.
    const mayIncludeCopy = (this.#countsLocalLog ? this.#firstCounted : this.#firstWithCopies) <= base;
    if (mayIncludeCopy || (await this.#hidesLastCopy(afterIndex, base)))
      throw new QuorateError('not-ready', 'spans expired while the query was checking them for duplicates: retry');
  }

  /** Whether a scan has hidden a stored span whose original has expired since. */
  async #hidesLastCopy(pinnedBase: LogIndex, base: LogIndex): Promise<boolean> {
    const hasJustExpired = (index: number): boolean => index > pinnedBase && index <= base;
    for (const [{ readMarks }, { isLocal }] of this.#applied)
      for (const { block, marks } of (await readMarks()) ?? []) {
        if (!isLocal && block <= base) continue;
        if (marks.some((mark) => [mark.original, mark.originalOfWriter, mark.supersededBy].some(hasJustExpired)))
          return true;
      }
    return false;
  }
}
