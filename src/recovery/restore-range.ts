/**
 * Selects the entries that a restore writes: those that the cluster had at the chosen point, as far as the backup has
 * them. A log has no gaps, so a missing or corrupt file also excludes the entries before it (rule BK8 in
 * docs/protocol.md). Every shortfall is reported.
 */
import { formatIsoTime } from '../common/format.ts';
import { limits } from '../common/limits.ts';
import type { Entry } from '../raft/types.ts';
import type { BaseRecord } from '../store/log/base-record.ts';
import { decodeTrim } from '../store/log/trim-record.ts';
import { CorruptionError } from '../store/storage-errors.ts';
import { type BackupFile, getPreviousFile, openBackupFile, readFileBase } from './backup-file.ts';
import { readAhead } from './read-ahead.ts';

/**
 * Selects the last entry to restore, by its index or by the time up to which entries were written. Null restores the
 * whole backup.
 */
export type RestorePoint = { readonly index: number } | { readonly timeMs: number } | null;

export interface RangeOptions {
  /** Must be nonempty and in log order. */
  readonly files: readonly BackupFile[];
  readonly until: RestorePoint;
  /** The cluster had no entries after the last file at this time. */
  readonly copiedAtMs?: number;
  /** Restores even if files are missing or corrupt, legal holds may be missing, or held traces would lose spans. */
  readonly acceptLoss?: boolean;
}

export interface RestoreRange {
  /** The entries after the base, up to and including `endEntry`, are restored. */
  readonly base: BaseRecord;
  readonly endEntry: Entry;
  /** Messages that describe the entries that were asked for, but are not in the range. */
  readonly losses: readonly string[];
}

export interface CorruptFile {
  readonly file: BackupFile;
  readonly corruption: CorruptionError;
}

const isAtOrBefore = ({ index, timeMs }: Entry, until: RestorePoint): boolean =>
  until === null || ('index' in until ? index <= until.index : timeMs <= until.timeMs);

/** Yields the entries up to `until`. If that is an index, the next entry is not read, because it may be corrupt. */
export async function* readEntriesUntil(
  file: BackupFile,
  entries: AsyncIterable<Entry>,
  until: RestorePoint,
  onFirstOmitted?: (entry: Entry) => unknown,
): AsyncGenerator<Entry, void, void> {
  for await (const entry of entries) {
    if (!isAtOrBefore(entry, until)) {
      onFirstOmitted?.(entry);
      return;
    }
    yield entry;
    // At the end of a file, continue so that its last entry is checked against the file name.
    if (until !== null && 'index' in until && entry.index === until.index && entry.index < file.last) return;
  }
}

/** The entries of one file up to the restore point, or up to its first corrupt byte. */
interface FileScan {
  base?: BaseRecord;
  lastEntry?: Entry;
  trimEntry?: Entry;
  firstOmitted?: Entry;
  corruption?: CorruptionError;
}

async function scanFile(file: BackupFile, until: RestorePoint): Promise<FileScan> {
  const scan: FileScan = {};
  try {
    const { base, entries } = await openBackupFile(file, null);
    scan.base = base;
    for await (const entry of readEntriesUntil(file, entries, until, (next) => (scan.firstOmitted = next))) {
      scan.lastEntry = entry;
      if (entry.kind === 'trim') scan.trimEntry = entry;
    }
  } catch (error) {
    if (!(error instanceof CorruptionError)) throw error;
    scan.corruption = error;
  }
  return scan;
}

/** Finds the last entry to restore, and the base as of that entry. Reads no file that the manifest rules out. */
export async function findRestoreRange(options: RangeOptions, nowMs: number): Promise<RestoreRange> {
  const { files, acceptLoss = false } = options;
  const { endEntry, endFileIndex, endScan, losses } = await findEnd(options, nowMs);
  const clusterId = endScan.base?.clusterId ?? '';
  let startIndex = endFileIndex;
  while (getPreviousFile(files, startIndex) !== null) startIndex -= 1;
  // The newest trim defines the base. Entries that the cluster had trimmed by then are not restored.
  let { trimEntry } = endScan;
  const candidates = trimEntry === undefined ? files.slice(startIndex, endFileIndex) : [];
  for await (const file of readAhead(candidates.filter(({ hasTrim }) => hasTrim !== false).toReversed())) {
    const { corruption, trimEntry: candidate } = await scanFile(file, null);
    if (corruption !== undefined)
      return skipCorruptFile(options, { base: { clusterId }, endEntry, losses }, { file, corruption });
    trimEntry = candidate;
    if (trimEntry !== undefined) break;
  }
  const trimmedBase = trimEntry && decodeTrim(trimEntry.payload);
  const [startFile, fileBeforeGap] = [files[startIndex] as BackupFile, files[startIndex - 1]];
  if (trimmedBase !== undefined && trimmedBase.position.index + 1 >= startFile.first)
    return { base: { ...trimmedBase, clusterId }, endEntry, losses };
  const fileBase = startIndex === endFileIndex ? (endScan.base as BaseRecord) : await tryReadBase(startFile);
  if (fileBase instanceof CorruptionError)
    return skipCorruptFile(
      options,
      { base: { clusterId }, endEntry, losses },
      { file: startFile, corruption: fileBase },
    );
  const base = { ...fileBase, clusterId };
  if (startFile.first === 1) return { base, endEntry, losses };
  const loss = `the spans stored up to ${formatIsoTime(base.timeMs)} (entry ${base.position.index}) that had not expired by the restored point`;
  if (fileBeforeGap === undefined)
    return { base, endEntry, losses: [...losses, `${loss}: the backup starts after them`] };
  const gap = `the backup is incomplete: it lacks entries ${fileBeforeGap.last + 1} to ${base.position.index}`;
  if (!acceptLoss) throw new Error(`${gap}; ${formatChoice(fileBeforeGap.last)}`);
  return { base, endEntry, losses: [...losses, `${loss}: ${gap}${formatEarlierHint(fileBeforeGap.last)}`] };
}

const tryReadBase = (file: BackupFile): Promise<BaseRecord | CorruptionError> =>
  readFileBase(file).catch((error: unknown) => {
    if (error instanceof CorruptionError) return error;
    throw error;
  });

const formatChoice = (lastIntactIndex: number): string =>
  `recover the file, or restore only the later entries with --accept-loss${lastIntactIndex === 0 ? '' : `, or only the earlier ones with --until ${lastIntactIndex}`}`;

const formatEarlierHint = (lastIntactIndex: number): string =>
  lastIntactIndex === 0
    ? ''
    : `; to get the earlier entries, restore to another directory with --until ${lastIntactIndex}`;

/** Returns the part of the range that follows a corrupt file. Rejects unless `acceptLoss` is set. */
export async function skipCorruptFile(
  options: RangeOptions,
  range: Omit<RestoreRange, 'base'> & { readonly base: Pick<BaseRecord, 'clusterId'> },
  { file, corruption }: CorruptFile,
): Promise<RestoreRange> {
  const { files, acceptLoss = false } = options;
  const lastIntactIndex = file.first === files[0]?.first ? 0 : file.first - 1;
  const nextFile = files.find(({ first }) => first > file.last && first <= range.endEntry.index);
  if (nextFile === undefined) throw corruption;
  if (!acceptLoss)
    throw new CorruptionError(corruption.location, `${corruption.reason}; ${formatChoice(lastIntactIndex)}`);
  const base = await tryReadBase(nextFile);
  const loss = `entries up to ${file.last}, because ${corruption.message}${formatEarlierHint(lastIntactIndex)}`;
  const skipped = { ...range, losses: [...range.losses, loss] };
  if (base instanceof CorruptionError) return skipCorruptFile(options, skipped, { file: nextFile, corruption: base });
  const losses = [...range.losses, `the spans stored up to ${formatIsoTime(base.timeMs)}: ${loss}`];
  return { ...range, base: { ...base, clusterId: range.base.clusterId }, losses };
}

async function findEnd({ files, until, copiedAtMs = 0, acceptLoss = false }: RangeOptions, nowMs: number) {
  const [firstIndex, lastIndex] = [files[0]?.first ?? 0, files.at(-1)?.last ?? 0];
  if (until !== null && 'index' in until && until.index > lastIndex)
    throw new Error(`the backup ends at entry ${lastIndex}: --until must not exceed it`);
  const endsAfter = ({ last, endTimeMs = 0 }: BackupFile): boolean =>
    until !== null && ('index' in until ? last >= until.index : endTimeMs > until.timeMs);
  const problems: string[] = [];
  let firstOmitted: Entry | undefined;
  const lastCandidate = files.findIndex(endsAfter);
  for (let fileIndex = lastCandidate < 0 ? files.length - 1 : lastCandidate; fileIndex >= 0; fileIndex -= 1) {
    const file = files[fileIndex] as BackupFile;
    const isAfterPoint = until !== null && 'index' in until && file.first > until.index;
    const endScan = isAfterPoint ? {} : await scanFile(file, until);
    const { lastEntry: endEntry, corruption } = endScan;
    firstOmitted = endScan.firstOmitted ?? firstOmitted;
    if (corruption !== undefined) problems.push(corruption.message);
    if (endEntry === undefined) continue;
    const nextFile = files[fileIndex + 1];
    const isAtPoint = until !== null && 'index' in until && until.index === endEntry.index;
    if (!isAtPoint && endEntry.index === file.last && nextFile !== undefined && nextFile.first > file.last + 1)
      problems.push(`the backup is incomplete: it lacks entries ${file.last + 1} to ${nextFile.first - 1}`);
    assertNotInFuture(firstOmitted, nowMs);
    if (problems.length > 0 && !acceptLoss)
      throw new Error(
        `${problems[0]}; to restore the entries before that, use --until ${endEntry.index} or --accept-loss`,
      );
    const coveredUntilMs = Math.max(endEntry.timeMs, copiedAtMs);
    const endsEarly =
      until !== null && 'timeMs' in until && endEntry.index === lastIndex && until.timeMs > coveredUntilMs;
    const losses = [
      ...problems.map(
        (problem) => `the spans stored after ${formatIsoTime(endEntry.timeMs)} (entry ${endEntry.index}): ${problem}`,
      ),
      ...(endsEarly ? [`the spans stored after ${formatIsoTime(coveredUntilMs)}: the backup ends before --until`] : []),
    ];
    return { endEntry, endFileIndex: fileIndex, endScan, losses };
  }
  assertNotInFuture(firstOmitted, nowMs);
  throw new Error(
    problems[0] ?? `the backup starts at entry ${firstIndex}, which is after --until: use a later --until`,
  );
}

/** Later entries inherit a wrong timestamp (rule E3), so any number of them may have been written before `until`. */
function assertNotInFuture(firstOmitted: Entry | undefined, nowMs: number): void {
  if (firstOmitted !== undefined && firstOmitted.timeMs > nowMs + 2 * limits.clockToleranceMs)
    throw new Error(
      `entry ${firstOmitted.index} has a timestamp in the future, so --until cannot select entries by time: check this machine's clock, or pass an entry index`,
    );
}
