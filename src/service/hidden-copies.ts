/**
 * A scan hides the copy of a span, and counts the original. A view can normally read entries that expire while it is
 * open, but not if they are corrupt, or their index windows are dropped. A span that is still stored would then be
 * missing from the count, so the read must be repeated (rule S7 in docs/protocol.md).
 */
import { QuorateError } from '../common/errors.ts';
import type { Limiter } from '../platform/semaphore.ts';
import type { PinnedLog, ViewDuplicates } from '../query/read-view.ts';
import type { LogIndex } from '../raft/types.ts';
import { raftLogName } from '../store/segments/segment-cache.ts';

/** Records the duplicate marks that the scans of one view apply. */
export class HiddenCopies {
  readonly #logNames = new Map<ViewDuplicates, string>();
  #hasLostEntry = false;

  track(log: PinnedLog): PinnedLog {
    return {
      ...log,
      read: async (index) => {
        const entry = await log.read(index);
        this.#hasLostEntry ||= entry === null;
        return entry;
      },
      readDuplicates: async (window) => {
        const duplicates = await log.readDuplicates(window);
        return { ...duplicates, onMarksApplied: () => void this.#logNames.set(duplicates, log.name) };
      },
    };
  }

  /** Rejects with `not-ready` if the view of the Raft log may have lost the original of a copy that is still stored. */
  async check({ afterIndex: pinnedBase, windows }: PinnedLog, base: LogIndex, limiter: Limiter): Promise<void> {
    if (base <= pinnedBase || this.#logNames.size === 0) return;
    // The oldest window is dropped first.
    if (!this.#hasLostEntry && (await windows[0]?.summary(limiter)) !== null) return;
    const hasJustExpired = (index: number): boolean => index > pinnedBase && index <= base;
    for (const [{ readMarks }, logName] of this.#logNames)
      for (const { block, marks } of (await readMarks()) ?? []) {
        if (logName === raftLogName && block <= base) continue;
        if (
          marks.some(({ original, originalOfWriter }) => hasJustExpired(original) || hasJustExpired(originalOfWriter))
        )
          throw new QuorateError('not-ready', 'the first copy of a resent span expired during the query: retry');
      }
  }
}
