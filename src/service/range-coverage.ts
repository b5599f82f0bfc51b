/**
 * Decides which part of a time range the sources of a read lack (rule D7 in docs/protocol.md). Every search, statistic
 * and report of a node takes its range gaps from here. Call it after the read, which can miss the entries that expire
 * while it runs.
 */
import type { ReadableArchive } from '../archive/archive-reader.ts';
import { findKeptFromMs } from '../archive/kept-traces.ts';
import type { Gap } from '../common/gaps.ts';
import { nsPerMs } from '../common/units.ts';
import type { TraceCondition } from '../query/language/query.ts';
import type { TimeRangeNs } from '../query/time/time-range.ts';
import type { Visibility } from '../query/visibility.ts';
import { emptyLog } from '../raft/types.ts';
import type { NodeContext } from '../replication/log-group.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import { estimateArchiveScan } from './archive/archive-finder.ts';
import type { ArchivedTimes } from './archive/archived-times.ts';

interface CoverageDeps {
  readonly context: NodeContext;
  readonly archive: ReadableArchive | null;
  readonly archivedTimes: ArchivedTimes;
  readonly visibility: Visibility;
}

/** What a read has covered. Without `traces`, it needs all spans of its range. */
export interface CoveredRead {
  readonly time: TimeRangeNs;
  readonly traces?: TraceCondition | undefined;
  /** Absent if the read covers only the log. */
  readonly files?: readonly ArchivedFile[] | undefined;
}

export class RangeCoverage {
  readonly #deps: CoverageDeps;

  constructor(deps: CoverageDeps) {
    this.#deps = deps;
  }

  /** Call this before a read of only the log. Returns null if there is nothing to wait for. */
  prepare(): Promise<void> | null {
    return this.#deps.archivedTimes.prepare();
  }

  /** Returns the gaps of a read of the log that the archive would close. */
  findArchivedGaps(time: TimeRangeNs): readonly Gap[] {
    const gap = this.#deps.archivedTimes.findGap(time, this.#deps.visibility);
    return gap === null ? [] : [{ kind: 'expired' }, gap];
  }

  findGaps(read: CoveredRead): readonly Gap[] {
    const { context, archive } = this.#deps;
    const { time, files } = read;
    const baseIndex = context.log.base?.position.index ?? emptyLog.index;
    const archivedGaps = files === undefined ? this.findArchivedGaps(time) : [];
    const lostFiles = (archive?.getLostFiles() ?? []).filter(({ first }) => first <= baseIndex);
    if (estimateArchiveScan(lostFiles, time).files > 0) return [{ kind: 'lost' }, ...archivedGaps];
    const hasExpired = this.getRetainedFromMs(read) > Number(time.fromNs / nsPerMs);
    return hasExpired && archivedGaps.length === 0 ? [{ kind: 'expired' }] : archivedGaps;
  }

  /** A read of the log is as complete as one with the archive, if that has no spans in its range. */
  #listIrrelevantFiles(time: TimeRangeNs, baseMs: number): readonly ArchivedFile[] {
    const { archive, archivedTimes } = this.#deps;
    if (archive === null || baseMs <= Number(time.fromNs / nsPerMs)) return [];
    return this.findArchivedGaps(time).length === 0 ? archivedTimes.listFilesBeforeLog() : [];
  }

  /** Returns the entry time since which the sources have every selected span, or 0 if none has expired. */
  getRetainedFromMs({ time, traces, files }: CoveredRead): number {
    const { context, archive, visibility } = this.#deps;
    const { log, archiveJournal, platform } = context;
    if (log.base === null || log.base.position.index === emptyLog.index) return 0;
    const [oldest] = files ?? this.#listIrrelevantFiles(time, log.base.timeMs);
    if (oldest === undefined) return log.base.timeMs;
    const oldestMs = oldest.first <= emptyLog.index + 1 ? 0 : oldest.firstMs;
    const completeFromMs = Math.max(oldestMs, archive?.getCompleteFromMs() ?? 0);
    if (traces === undefined || completeFromMs <= Number(time.fromNs / nsPerMs)) return completeFromMs;
    const selection = { traces, time, tenants: visibility.tenants };
    const nowMs = Math.max(platform.clock.nowMs(), log.lastTimeMs);
    return Math.min(completeFromMs, Math.ceil(findKeptFromMs(archiveJournal.entries, log.base, selection, nowMs)));
  }
}
