/**
 * Keeps a trace whole if its parts are in files with different retention periods (rule J11 in docs/protocol.md).
 *
 * A writer sees only a minute beyond its range (adjacent-blocks.ts), because waiting longer would delay every file. The
 * other parts of a trace are therefore found at expiry, however far apart they arrived. A *neighbor* of an expiring
 * file is a live file with a longer period. The node's trace index finds the few neighbors that are worth reading.
 */
import { asIndex } from '../raft/types.ts';
import { hasBlockWithin } from '../replication/maintenance/archive-lookback.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { findArchiveSettings } from '../store/log/archive-journal.ts';
import type { ArchivedFile, ArchiveSettings } from '../store/log/archive-record.ts';
import type { HeldTrace } from '../store/log/hold-list.ts';
import type { FileOverlaps, TraceIndex } from './archive-reader.ts';
import type { ArchiveWorker, ComparedFile } from './archive-worker.ts';
import { hasRange, parseFileRange, parseHeldTraceId } from './file-name.ts';
import { computeExpiryMs, getRetentionMs, listLiveFiles } from './live-files.ts';
import { hasSelectiveRules } from './query-rule-settings.ts';
import { RangeReader } from './range-reader.ts';

/** One pass over the trace index serves this many expiring files, whose fingerprints in common it holds in memory. */
const maxFilesPerPass = 32;

export interface Continuations {
  readonly traces: readonly HeldTrace[];
  /** When the first of these traces no longer continues in any file. */
  readonly untilMs: number;
}

export interface ContinuationFinderOptions {
  readonly node: RaftNode;
  readonly worker: Pick<ArchiveWorker, 'findSharedTraces'>;
  /** Without an index, every neighbor is read. */
  readonly traceIndex: Pick<TraceIndex, 'findOverlaps'> | undefined;
  /** The settings of this node. */
  readonly settings: ArchiveSettings;
  /** The time of the expiry clock. */
  readonly timeMs: number;
  /** The files for which `find` may be called, in that order. */
  readonly expiredFiles: readonly ArchivedFile[];
}

const getEndMs = (file: ArchivedFile): number => file.lastMs + getRetentionMs(file);

/** Serves one expiry check, during which the journal must not change. */
export class ContinuationFinder {
  readonly #options: ContinuationFinderOptions;
  /** The files whose own period has not ended, with the last one to expire first. */
  readonly #unexpiredFiles: readonly ArchivedFile[];
  #lastPass: { readonly files: readonly ArchivedFile[]; readonly overlaps: FileOverlaps } | null = null;

  constructor(options: ContinuationFinderOptions) {
    const { node, timeMs, expiredFiles } = options;
    const shortestMs = expiredFiles.reduce((periodMs, file) => Math.min(periodMs, getRetentionMs(file)), Infinity);
    this.#options = options;
    this.#unexpiredFiles = listLiveFiles(node.context.archiveJournal.entries)
      .filter((file) => getRetentionMs(file) > shortestMs && getEndMs(file) > timeMs)
      .filter(({ name }) => parseHeldTraceId(name) === null)
      .sort((a, b) => getEndMs(b) - getEndMs(a) || 0);
  }

  /** Returns the traces of an expiring file that continue in a neighbor, or null if such a file may yet be written. */
  async find(file: ArchivedFile): Promise<Continuations | null> {
    if (await this.#mayGainNeighbor(file)) return null;
    const candidates = await this.#listCandidates(file);
    const tracesByFile = candidates.length === 0 ? [] : await this.#options.worker.findSharedTraces(file, candidates);
    const firstToExpire = candidates.findLast((_, position) => tracesByFile[position]?.length !== 0);
    const untilMs = firstToExpire === undefined ? Infinity : getEndMs(firstToExpire.file);
    return { traces: tracesByFile.flat(), untilMs: Math.min(Number.MAX_SAFE_INTEGER, untilMs) };
  }

  /** Whether a part that arrives during the lifetime of the file's spans may not be archived yet. */
  async #mayGainNeighbor(file: ArchivedFile): Promise<boolean> {
    const { node, settings, timeMs } = this.#options;
    const { entries } = node.context.archiveJournal;
    const allSettings = [settings, findArchiveSettings(entries, file.first), entries.at(-1)?.settings];
    if (!allSettings.some((candidate) => hasSelectiveRules(candidate ?? settings))) return false;
    // With a period shorter than --retention, the spans live for as long as the log has them.
    const { expiry, replica } = node.requireGroup();
    const logExpiryMs = file.lastMs + (expiry.expectedLimits.ageMs ?? 0);
    if (logExpiryMs <= timeMs) return hasUnarchivedBlockUntil(node, Math.max(computeExpiryMs(file), logExpiryMs));
    return file.last > replica.base.position.index || hasUnarchivedBlockUntil(node, computeExpiryMs(file));
  }

  /** Returns the neighbors that the trace index cannot rule out, with the last one to expire first. */
  async #listCandidates(file: ArchivedFile): Promise<readonly ComparedFile[]> {
    const retentionMs = getRetentionMs(file);
    const neighbors = this.#unexpiredFiles.filter((other) => getRetentionMs(other) > retentionMs);
    if (neighbors.length === 0) return [];
    const overlaps = await this.#findOverlaps(file);
    const ownRanges = [parseFileRange(file.name)].filter((range) => range !== null);
    return neighbors
      .map((other) => ({ file: other, fingerprints: overlaps?.listFingerprints(file, other) ?? null }))
      // Within one range, a trace has only one retention period.
      .filter(({ file: other, fingerprints }) => fingerprints?.length !== 0 && !hasRange(other.name, ownRanges));
  }

  async #findOverlaps(file: ArchivedFile): Promise<FileOverlaps | null> {
    const { traceIndex, expiredFiles } = this.#options;
    if (traceIndex === undefined) return null;
    if (this.#lastPass?.files.includes(file) !== true) {
      const start = expiredFiles.indexOf(file);
      const files = expiredFiles.slice(start, start + maxFilesPerPass);
      this.#lastPass = { files, overlaps: await traceIndex.findOverlaps(files, this.#unexpiredFiles) };
    }
    return this.#lastPass.overlaps;
  }
}

async function hasUnarchivedBlockUntil(node: RaftNode, untilMs: number): Promise<boolean> {
  const first = asIndex((node.context.archiveJournal.entries.at(-1)?.to ?? 0) + 1);
  const reader = new RangeReader(node);
  const [entry] = await reader.readEntries(first, first);
  const withinMs = untilMs - (entry?.timeMs ?? 0) + 1;
  const { applied } = node.requireGroup().replica.status;
  return (await hasBlockWithin(first, applied, withinMs, reader.readEntries.bind(reader))) === true;
}
