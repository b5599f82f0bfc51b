/**
 * Packs one range of the log: reads its entries, cuts them into runs, builds a pack from each run, and installs the
 * packs together (rule P2 in docs/protocol.md). One round holds several packs, so that the pack store gets files of a
 * useful size and the log is compacted once for all of them. A pack that was received from the leader (rule P6) or
 * prepared in memory (rule P7) determines the boundaries of its run.
 */
import { toError } from '../../common/errors.ts';
import type { Limits } from '../../common/limits.ts';
import type { Codec } from '../../platform/codec.ts';
import { WorkerCrashError } from '../../platform/compute.ts';
import { asIndex, type Entry, type LogIndex } from '../../raft/types.ts';
import { NotInLogError } from '../../store/log/block-log.ts';
import { getEntryStats } from '../../store/log/entry.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import { createPackInfo, type PackInfo } from '../../store/packs/pack-catalog.ts';
import { describePack, type EntryRange } from '../../store/packs/pack-format.ts';
import { verifyPackTask, writePackTask } from '../../store/packs/pack-tasks.ts';
import type { PackCandidate, PackedLogStore } from '../../store/packs/packed-log-store.ts';
import { measureRawBytes, raftLogName, type SegmentCache } from '../../store/segments/segment-cache.ts';
import { CorruptEntryError } from '../../store/storage-errors.ts';
import { type BackgroundRunner, StoppedError } from './background-runner.ts';
import { computeContentKey, type ReceivedPacks } from './received-packs.ts';

export interface PackRoundDeps {
  readonly codec: Codec;
  readonly limits: Pick<Limits, 'packRawBytesTarget' | 'packEntriesMax' | 'packRoundBytes' | 'packSavingsPercentMin'>;
  readonly logReader: Pick<LogReader, 'readStoredEntry'>;
  readonly packs: Pick<PackedLogStore, 'beginPacking' | 'install'>;
  readonly runner: BackgroundRunner;
  /** The number of packs that are built at once. */
  readonly concurrency: number;
  readonly receivedPacks: Pick<ReceivedPacks, 'findNext' | 'isReceiving'>;
  readonly segments: Pick<SegmentCache, 'findNextPrepared' | 'onPackInstalled' | 'onPackSkipped' | 'discardThrough'>;
  /**
   * Whether a block still has spans of deleted traces. Such a block must not be packed, because the purger would unpack
   * it again.
   */
  readonly isUnpurged: (index: LogIndex) => boolean;
}

export interface PackRoundResult {
  readonly installed: readonly PackInfo[];
  /** The entry at which the round stopped because it cannot be packed now, or null. */
  readonly blockedIndex: LogIndex | null;
  /** Whether the blocked entry is corrupt, which can last indefinitely. */
  readonly isCorrupt: boolean;
}

/** The pack writer failed, or wrote a pack that does not reproduce its entries. */
export class PackWriterError extends Error {
  override readonly name = 'PackWriterError';
}

/** Unless `includesPartialRun` is set, entries at the end of the range that do not fill a pack are left for later. */
export async function packRange(
  range: EntryRange,
  includesPartialRun: boolean,
  deps: PackRoundDeps,
): Promise<PackRoundResult> {
  const { limits, packs, receivedPacks, segments } = deps;
  packs.beginPacking(range);
  const pendingCandidates: Promise<PackCandidate>[] = [];
  const outcomes: Promise<unknown>[] = [];
  let blockedIndex: LogIndex | null = null;
  let isCorrupt = false;
  let roundBytes = 0;
  for (let first = range.first; first <= range.last && roundBytes < limits.packRoundBytes && blockedIndex === null;) {
    const { generation } = deps.runner;
    // A run either matches the next existing pack exactly, or ends before that pack starts.
    const nextReceived = receivedPacks.findNext(first);
    const next = nextReceived ?? segments.findNextPrepared(first);
    // Wait for the rest of that pack to become eligible.
    const shouldWait = nextReceived === null ? !includesPartialRun : receivedPacks.isReceiving;
    if (next?.first === first && next.last > range.last && shouldWait) break;
    const existing = next?.first === first && next.last <= range.last ? next : null;
    const boundary = existing?.last ?? (next !== null && next.first > first ? next.first - 1 : Infinity);
    const runLimits =
      existing === null ? limits : { ...limits, packRawBytesTarget: Infinity, packEntriesMax: Infinity };
    const run = await readRun({ first, last: asIndex(Math.min(boundary, range.last)) }, { ...deps, limits: runLimits });
    ({ blockedIndex, isCorrupt } = run);
    const isFull = run.isFull || run.entries.at(-1)?.index === boundary;
    // A partial run that ends at a corrupt entry cannot grow, so it is packed now.
    const shouldPackNow = isFull || (blockedIndex === null ? includesPartialRun : run.isCorrupt);
    if (run.entries.length === 0 || !shouldPackNow) break;
    // The entries differ from the existing pack if they have been purged since it was built.
    const record = existing?.contentKey === computeContentKey(run.entries) ? existing.record : null;
    await outcomes.at(-deps.concurrency);
    const candidate =
      record !== null && nextReceived !== null
        ? Promise.resolve(toCandidate(run.entries, record))
        : buildCandidate(run.entries, record, generation, deps);
    pendingCandidates.push(candidate);
    outcomes.push(Promise.allSettled([candidate]));
    roundBytes += sumEntryBytes(run.entries);
    first = asIndex(first + run.entries.length);
  }
  const discardAndThrow = (error: unknown): never => {
    // Queries must stop reading a prepared pack that may not reproduce its entries.
    if (error instanceof PackWriterError) segments.discardThrough(raftLogName, range.last);
    throw error;
  };
  await Promise.all(outcomes);
  const candidates = await Promise.all(pendingCandidates).catch(discardAndThrow);
  const installed = await packs.install(candidates).catch(discardAndThrow);
  for (const { info, record } of candidates)
    if (record === null) segments.onPackSkipped(info);
    else if (installed.includes(info)) segments.onPackInstalled(info, record);
  return { installed, blockedIndex, isCorrupt };
}

interface Run extends Omit<PackRoundResult, 'installed'> {
  readonly entries: readonly Entry[];
  readonly isFull: boolean;
}

/** Reads entries from disk until they fill a pack. Each is verified, and must chain to the previous one. */
async function readRun({ first, last }: EntryRange, deps: PackRoundDeps): Promise<Run> {
  const { codec, limits, logReader, isUnpurged } = deps;
  const entries: Entry[] = [];
  let rawBytes = 0;
  for (let index = first; index <= last; index = asIndex(index + 1)) {
    const entry = await logReader.readStoredEntry(index).catch((error: unknown) => {
      if (error instanceof CorruptEntryError) return 'corrupt';
      if (error instanceof NotInLogError) return null;
      throw error;
    });
    const previous = entries.at(-1);
    const isCorrupt =
      entry === 'corrupt' || (previous !== undefined && entry !== null && entry.previousHash !== previous.hash);
    if (entry === null || entry === 'corrupt' || isCorrupt || isUnpurged(index))
      return { entries, isFull: false, blockedIndex: index, isCorrupt };
    entries.push(entry);
    rawBytes += measureRawBytes(entry, codec);
    if (rawBytes >= limits.packRawBytesTarget || entries.length >= limits.packEntriesMax)
      return { entries, isFull: true, blockedIndex: null, isCorrupt: false };
  }
  return { entries, isFull: false, blockedIndex: null, isCorrupt: false };
}

const sumEntryBytes = (entries: readonly Entry[]): number =>
  entries.reduce((sum, entry) => sum + getEntryStats(entry).bytes, 0);

/**
 * `record` must be known to reproduce the entries, because it has been verified or because they were rebuilt from it. A
 * byte comparison then verifies the write.
 */
function toCandidate(entries: readonly Entry[], record: Uint8Array): PackCandidate {
  const info = createPackInfo(entries, { bytes: record.length, entryBytes: sumEntryBytes(entries) });
  const verify = async (storedRecord: Uint8Array): Promise<void> => {
    if (Buffer.compare(storedRecord, record) !== 0)
      throw new PackWriterError(`failed to write the ${describePack(info)}: the disk returned different bytes`);
  };
  return { info, record, verify };
}

/** A `preparedRecord` saves writing the pack, but is verified like any other. */
async function buildCandidate(
  entries: readonly Entry[],
  preparedRecord: Uint8Array | null,
  generation: number,
  deps: PackRoundDeps,
): Promise<PackCandidate> {
  const { limits, runner } = deps;
  const entryBytes = sumEntryBytes(entries);
  const baseInfo = createPackInfo(entries, { bytes: 0, entryBytes });
  const rejectAsWriterError = (error: unknown): never => {
    if (error instanceof StoppedError || error instanceof WorkerCrashError) throw error;
    throw new PackWriterError(`failed to write the ${describePack(baseInfo)}: ${toError(error).message}`, {
      cause: error,
    });
  };
  const record =
    preparedRecord ?? (await runner.runTask(writePackTask, entries, generation).catch(rejectAsWriterError)).record;
  if (record.length > entryBytes * (1 - limits.packSavingsPercentMin / 100))
    return { info: { ...baseInfo, state: 'skipped' }, record: null, verify: async () => undefined };
  await runner.runTask(verifyPackTask, { record, entries }, generation).catch(rejectAsWriterError);
  return toCandidate(entries, record);
}
