/**
 * Keeps a trace whole if its spans are in files with different retention periods (rule J11 in docs/protocol.md).
 *
 * A writer sees only a minute beyond its range (adjacent-blocks.ts), because waiting longer would delay every file. The
 * rest of --archive-trace-window is therefore enforced at expiry, when all parts of a trace are known.
 */
import { limits } from '../common/limits.ts';
import { asIndex } from '../raft/types.ts';
import { hasBlockWithin } from '../replication/maintenance/archive-lookback.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { findArchiveSettings } from '../store/log/archive-journal.ts';
import type { ArchivedFile, ArchiveSettings } from '../store/log/archive-record.ts';
import type { HeldTrace } from '../store/log/hold-list.ts';
import type { ArchiveWorker } from './archive-worker.ts';
import { hasRange, parseFileRange, parseHeldTraceId } from './file-name.ts';
import { getRetentionMs, listLiveFiles } from './live-files.ts';
import { hasSelectiveRules } from './query-rule-settings.ts';
import { RangeReader } from './range-reader.ts';

export interface Continuations {
  readonly traces: readonly HeldTrace[];
  /** When the first of the files in which they continue expires. */
  readonly untilMs: number;
}

export interface ContinuationSearch {
  readonly node: RaftNode;
  readonly worker: Pick<ArchiveWorker, 'findSharedTraces'>;
  /** The settings of this node. */
  readonly settings: ArchiveSettings;
  /** The time of the expiry clock. */
  readonly timeMs: number;
}

/**
 * Returns the traces of an expiring file that continue in a nearby file with a longer retention period. Returns null if
 * such a file may yet be written.
 */
export async function findContinuations(
  file: ArchivedFile,
  { node, worker, settings, timeMs }: ContinuationSearch,
): Promise<Continuations | null> {
  const { entries } = node.context.archiveJournal;
  // A leader with other flags must not shorten the window under which the spans were stored.
  const allSettings = [settings, findArchiveSettings(entries, file.first) ?? settings];
  const windowMs = Math.max(...allSettings.map(({ traceWindowMs = limits.archiveTraceWindowMs }) => traceWindowMs));
  const [fromMs, toMs] = [file.firstMs - windowMs, file.lastMs + windowMs];
  const mayDiffer = [...allSettings, entries.at(-1)?.settings ?? settings].some(hasSelectiveRules);
  if (mayDiffer && (timeMs < toMs || (await hasUnarchivedBlockUntil(node, toMs)))) return null;

  const ownRanges = [parseFileRange(file.name)].filter((range) => range !== null);
  const getEndMs = (other: ArchivedFile): number => other.lastMs + getRetentionMs(other);
  const neighbors = listLiveFiles(entries)
    .filter(({ firstMs, lastMs }) => firstMs <= toMs && lastMs >= fromMs)
    .filter((other) => getRetentionMs(other) > getRetentionMs(file) && getEndMs(other) > timeMs)
    // Within one range, a trace has only one retention period.
    .filter(({ name }) => parseHeldTraceId(name) === null && !hasRange(name, ownRanges));
  const tracesByNeighbor = neighbors.length === 0 ? [] : await worker.findSharedTraces(file, neighbors);
  const endTimesMs = neighbors.filter((_, index) => tracesByNeighbor[index]?.length !== 0).map(getEndMs);
  return { traces: tracesByNeighbor.flat(), untilMs: Math.min(Number.MAX_SAFE_INTEGER, ...endTimesMs) };
}

async function hasUnarchivedBlockUntil(node: RaftNode, untilMs: number): Promise<boolean> {
  const first = asIndex((node.context.archiveJournal.entries.at(-1)?.to ?? 0) + 1);
  const reader = new RangeReader(node);
  const [entry] = await reader.readEntries(first, first);
  const withinMs = untilMs - (entry?.timeMs ?? 0) + 1;
  const { applied } = node.requireGroup().replica.status;
  return (await hasBlockWithin(first, applied, withinMs, reader.readEntries.bind(reader))) === true;
}
