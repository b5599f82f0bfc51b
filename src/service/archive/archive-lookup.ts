/**
 * Extends a trace lookup to the archive. For recently expired entries, the trace index still records whether they
 * held the trace. For earlier ones, the node consults its local index of archived traces. The archive itself is read
 * only if a file may contain the trace. Archived spans come first, followed by those from the log, without duplicates.
 *
 * Spans and log records are in separate files. Files of a kind that the lookup does not select are neither read nor
 * reported.
 *
 * If the archive is unreachable, the client receives the spans from the log, marked as incomplete, and never "not
 * found". The same holds for an unreadable file, which is skipped and reported.
 */
import {
  type ReadableArchive,
  requireStillArchived,
  type TraceLocation,
  UnindexedFilesError,
} from '../../archive/archive-reader.ts';
import type { RemovedFile } from '../../archive/coverage.ts';
import {
  getContentKind,
  isHeldByOtherTenant,
  parseHeldTrace,
  parseHeldTraceId,
  parseRevision,
  toParquetKey,
} from '../../archive/file-name.ts';
import { ArchiveFileError, type FileFault, listSkippedFiles, deduplicateFaults } from '../../common/archive-faults.ts';
import { toError, QuorateError } from '../../common/errors.ts';
import { type Gap, toFaultGaps, isPermanentGap, mergeGaps } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { encodeScopedSpans, splitByScope } from '../../otlp/logs/scoped-spans.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { decodeTrace } from '../../otlp/read-trace.ts';
import { mergeTrace } from '../../otlp/trace-merge.ts';
import { runToCompletion } from '../../otlp/walk.ts';
import type { Clock } from '../../platform/clock.ts';
import { crc32 } from '../../platform/digest.ts';
import type { Executor } from '../../platform/executor.ts';
import { withTimeout } from '../../platform/timers.ts';
import type { Semaphore } from '../../platform/semaphore.ts';
import type { Visibility } from '../../query/visibility.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import type { PageCursor, TraceLookupPage } from '../lookup.ts';

/** The `origin` of a page cursor normally names a local log. This value marks a position in the archive instead. */
const archiveOrigin = 'from-the-archive';
/** An upper bound on the row groups in a file. */
const maxRowGroups = 1_000;
/** The number of row groups that are read concurrently. */
const readConcurrency = 2;

/** With this header, a gateway asks a node to look up a trace only in its logs. */
export const skipArchiveHeader = 'quorate-skip-archive';

/**
 * With this header, a lookup, search or estimate fails with 503 if the cluster is archiving but the node runs without
 * `--archive`. The gateway can then try another member.
 */
export const requireArchiveHeader = 'quorate-require-archive';

export const createArchiveUnreadableError = (): QuorateError =>
  new QuorateError(
    'unavailable',
    'the cluster has an archive, but the node that was reached cannot read it: start all nodes with --archive',
  );

/** With this header, a gateway asks a node for a lookup with `requiresAllFiles`. */
export const requireAllFilesHeader = 'quorate-require-all-files';

export const isArchiveCursor = (after: PageCursor | null): boolean => after?.origin === archiveOrigin;

const isRaftCursor = (after: PageCursor | null): after is PageCursor & { readonly origin: null } =>
  after?.origin === null;

/** True for the first page, for pages in the archive, and for a page whose cursor has expired from the Raft log. */
export const needsArchiveLookup = ({ base }: TraceLookupPage, after: PageCursor | null): boolean =>
  after === null || isArchiveCursor(after) || (isRaftCursor(after) && base > after.index);

export interface ArchiveLookupRequest {
  readonly traceId: Uint8Array;
  readonly visibility: Visibility;
  /** The end of the previous page. Null for the first page. */
  readonly after: PageCursor | null;
  /** The first entry that the trace index covers. */
  readonly firstIndexedEntry: LogIndex;
  /** If set, files that start after this entry are ignored. */
  readonly maxIndex?: LogIndex | null;
  /**
   * If true, a file that cannot be checked marks the result as incomplete even if it predates the root span, because
   * the trace may have an earlier root. A search needs this if missing spans can cause a false match.
   */
  readonly requiresAllFiles?: boolean;
}

type TraceReader = Pick<ReadableArchive['reader'], 'locateTrace' | 'readTrace'>;

/** The reader of a node that runs without `--archive` in a cluster that has one. */
export const missingArchiveReader: TraceReader = {
  locateTrace: async (_traceId, files) => {
    if (files.length === 0) return [];
    throw new Error('this node runs without --archive; add the flag, or run `quorate archive stop`');
  },
  readTrace: () => Promise.reject(createArchiveUnreadableError()),
};

export interface ArchiveLookupDeps {
  readonly archive: Omit<ReadableArchive, 'getCompleteFromMs' | 'getLostFiles' | 'reader'> & {
    readonly reader: TraceReader;
  };
  readonly clock: Clock;
  readonly executor: Executor;
  readonly largeLookupSemaphore: Semaphore;
}

/** Returns the files that may contain expired spans of the trace, according to the trace index. */
const selectCandidateFiles = (
  files: readonly ArchivedFile[],
  { expiredBlocks = [] }: TraceLookupPage,
  { after, firstIndexedEntry, maxIndex }: ArchiveLookupRequest,
): readonly ArchivedFile[] =>
  files.filter(
    (file) =>
      (!isRaftCursor(after) || file.last > after.index) &&
      file.first <= (maxIndex ?? Infinity) &&
      (file.first < firstIndexedEntry || coversAny(file, expiredBlocks)),
  );

const coversAny = ({ first, last }: ArchivedFile, blocks: readonly LogIndex[]): boolean =>
  blocks.some((block) => first <= block && block <= last);

/**
 * A lookup as of an earlier log index needs a file that also covers later entries. A file does not record the entry of
 * each span, so the later spans cannot be filtered out.
 */
class SnapshotExpiredError extends QuorateError {
  constructor() {
    super(
      'conflict',
      'the requested version of this trace has expired, and is archived together with later spans: omit `asOf`, or restart the search',
    );
  }
}

function mayHaveLaterSpans(
  file: ArchivedFile,
  { laterBlocks = [] }: TraceLookupPage,
  { maxIndex = null, firstIndexedEntry }: ArchiveLookupRequest,
): boolean {
  // `laterBlocks` is complete only for the entries that the trace index still covers.
  const lastUnindexedEntry = Math.min(file.last, firstIndexedEntry - 1);
  return coversAny(file, laterBlocks) || (maxIndex !== null && maxIndex < lastUnindexedEntry);
}

/**
 * Adds the archived spans that precede `page`, a page from the log for which `needsArchiveLookup` holds. Rejects
 * with `conflict` if the result could include spans that arrived after `maxIndex`.
 */
export async function addArchivedSpans<Page extends TraceLookupPage>(
  page: Page,
  lookup: ArchiveLookupRequest,
  { archive, clock, executor, largeLookupSemaphore }: ArchiveLookupDeps,
): Promise<Page> {
  const { traceId, visibility, after } = lookup;
  let releasePermit = (): void => undefined;
  /**
   * Files that may or may not contain the trace. Null if the file list is unavailable, or the archive is known to have
   * more spans.
   */
  let uncheckedFiles: readonly ArchivedFile[] | null = null;
  const isSelected = ({ name }: ArchivedFile): boolean => isVisibleFile(name, visibility);
  try {
    const files = (await archive.files()).filter(({ first }) => first <= page.base);
    const removedFiles = archive.getRemovedFiles();
    if (files.length === 0 && removedFiles.size === 0)
      return { ...page, gaps: [...page.gaps, ...(await findUnadoptedGaps(page.trace, lookup, archive))] };
    const confirmFaults = (faults: readonly FileFault[]): Promise<void> => requireStillArchived(archive, files, faults);
    const candidateFiles = selectCandidateFiles(files, page, lookup);
    uncheckedFiles = candidateFiles;
    const otherNames: string[] = [];
    const allLocations = await withArchiveTimeout(
      catchUnindexedFiles(archive.reader.locateTrace(traceId, candidateFiles, (name) => otherNames.push(name))),
      clock,
    );
    const traceLocations: TraceLocations = {
      locations: allLocations.locations.filter(({ file }) => isSelected(file)),
      uncheckedFiles: allLocations.uncheckedFiles.filter(isSelected),
      error: allLocations.error,
    };
    const { locations } = traceLocations;
    const formerFiles = otherNames
      .flatMap((name) => removedFiles.get(name) ?? [])
      .filter(
        ({ file }) =>
          after === null && isSelected(file) && file.first <= Math.min(page.base, lookup.maxIndex ?? Infinity),
      );
    const gaps = mergeGaps(
      page.gaps.filter((gap) => !isPermanentGap(gap)),
      findPermanentGaps(page.expiredBlocks ?? [], allLocations, { files, removedFiles, formerFiles }),
    );
    if (locations.length === 0 && after === null)
      return {
        ...page,
        gaps: [
          ...gaps,
          ...(await findReadGaps(page.trace, { traceLocations, skipped: [], lookup, confirmFaults })),
          ...(await findUnadoptedGaps(page.trace, lookup, archive)),
        ],
      };
    uncheckedFiles = null;
    // The cursor must not depend on the kind of content, because a client can change that between pages.
    const cursorFiles = allLocations.locations
      .map(({ file }) => file)
      .filter(({ name }) => !isHeldByOtherTenant(name, visibility.tenants));
    const archivePage = await withArchiveTimeout(
      readPage(lookup, locations, cursorFiles, { archive, clock, executor }),
      clock,
    ).catch(async (error: unknown) => {
      await confirmFaults(listSkippedFiles(error));
      throw error;
    });
    await confirmFaults(archivePage.skipped);
    if (archivePage.slices.length > 0 && locations.some(({ file }) => mayHaveLaterSpans(file, page, lookup)))
      throw new SnapshotExpiredError();
    const slices = [...archivePage.slices, ...(archivePage.next === null ? [page.trace ?? []].flat() : [])];
    const bytes = slices.reduce((sum, { length }) => sum + length, 0);
    if (bytes > limits.largeLookupBytes) {
      page.release();
      const deadlineMs = clock.monotonicMs() + limits.readDeadlineMs;
      releasePermit = await largeLookupSemaphore.acquire(deadlineMs, visibility.tenants);
    }
    const trace = await executor.run(mergeTrace(slices, traceId, visibility.allowsScope));
    const next = archivePage.next ?? page.next;
    const pageTrace = trace.length === 0 && next === null && after === null ? null : trace;
    return {
      ...page,
      trace: pageTrace,
      next,
      isArchived: archivePage.slices.length > 0,
      gaps: [
        ...gaps,
        ...(await findReadGaps(pageTrace, { traceLocations, skipped: archivePage.skipped, lookup, confirmFaults })),
        ...(await findUnadoptedGaps(pageTrace, lookup, archive)),
      ],
      release: () => {
        releasePermit();
        page.release();
      },
    };
  } catch (error) {
    releasePermit();
    if (error instanceof SnapshotExpiredError) {
      page.release();
      throw error;
    }
    if (page.trace !== null && after === null)
      return uncheckedFiles === null ||
        selectFilesWithPossibleSpans(page.trace, uncheckedFiles.filter(isSelected), lookup).length > 0
        ? { ...page, gaps: [...page.gaps, { kind: 'archive-unreachable' }] }
        : page;
    page.release();
    if (error instanceof ArchiveFileError)
      throw new ArchiveFileError(
        visibility.maskFaults(listSkippedFiles(error)),
        'this trace may be in a part of the archive that cannot be read: ',
      );
    throw new QuorateError(
      'unavailable',
      `${after === null ? 'this trace' : 'the next page of this trace'} is not in the log, and the archive is unavailable (${toError(error).message}): retry later`,
    );
  }
}

interface TraceLocations {
  readonly locations: readonly TraceLocation[];
  readonly uncheckedFiles: readonly ArchivedFile[];
  readonly error: UnindexedFilesError | null;
}

async function catchUnindexedFiles(promise: Promise<readonly TraceLocation[]>): Promise<TraceLocations> {
  try {
    return { locations: await promise, uncheckedFiles: [], error: null };
  } catch (error) {
    if (!(error instanceof UnindexedFilesError)) throw error;
    return { locations: error.locations, uncheckedFiles: error.unindexedFiles, error };
  }
}

interface FileHistory {
  readonly files: readonly ArchivedFile[];
  readonly removedFiles: ReadonlyMap<string, RemovedFile>;
  /** The removed files that contained the trace, according to the node's index of archived traces. */
  readonly formerFiles: readonly RemovedFile[];
}

/** Reports the parts of a trace that are in neither the log nor the archive. */
function findPermanentGaps(
  expiredBlocks: readonly LogIndex[],
  { locations, uncheckedFiles }: TraceLocations,
  { files, removedFiles, formerFiles }: FileHistory,
): Gap[] {
  const traceFiles = [...locations.map(({ file }) => file), ...uncheckedFiles];
  const selectUncovered = (blocks: readonly LogIndex[], coveringFiles: readonly ArchivedFile[]): LogIndex[] =>
    blocks.filter((block) => !coveringFiles.some((file) => coversAny(file, [block])));
  // A range has one file per retention period, so a live file can cover a block without having this trace's part of it.
  const absentBlocks = selectUncovered(expiredBlocks, traceFiles);
  const blockFiles =
    absentBlocks.length === 0 ? [] : [...removedFiles.values()].filter(({ file }) => coversAny(file, absentBlocks));
  // A held trace is copied out of a file before it expires.
  const wasCopied = ({ file, reason }: RemovedFile): boolean =>
    reason === 'expired' &&
    traceFiles.some(
      ({ name, firstMs }) => firstMs === file.firstMs && getContentKind(name) === getContentKind(file.name),
    );
  const removals = [...blockFiles, ...formerFiles.filter((removal) => !wasCopied(removal))];
  if (removals.some(({ reason }) => reason === 'lost')) return [{ kind: 'lost' }];
  return removals.length > 0 || selectUncovered(absentBlocks, files).length > 0 ? [{ kind: 'expired' }] : [];
}

interface MissingSpanInputs {
  readonly traceLocations: TraceLocations;
  /** Files that contain the trace according to the archive trace index, but could not be read. */
  readonly skipped: readonly FileFault[];
  readonly lookup: ArchiveLookupRequest;
  /** Rejects if one of the files has left the archive. */
  readonly confirmFaults: (faults: readonly FileFault[]) => Promise<void>;
}

/** Rejects instead of returning gaps if `trace` is null, because "not found" might then be wrong. */
async function findReadGaps(
  trace: Uint8Array | null,
  { traceLocations: { uncheckedFiles, error }, skipped, lookup, confirmFaults }: MissingSpanInputs,
): Promise<readonly Gap[]> {
  const relevantFiles = selectFilesWithPossibleSpans(trace, uncheckedFiles, lookup);
  if (error !== null && relevantFiles.length > 0 && error.faults.length === 0) {
    if (trace === null) throw error;
    return [{ kind: 'archive-unreachable' }];
  }
  const relevantFileNames = new Set(relevantFiles.map(({ name }) => toParquetKey(name)));
  const indexFaults = (error?.faults ?? []).filter(({ name }) => relevantFileNames.has(name));
  await confirmFaults(indexFaults);
  const faults = deduplicateFaults([...skipped, ...indexFaults]);
  if (faults.length === 0) return [];
  if (trace === null) throw new ArchiveFileError(faults);
  return toFaultGaps(lookup.visibility.maskFaults(faults));
}

/** Excludes other tenants' copies of held traces, because a fault in one would reveal that they hold this trace ID. */
const isVisibleFile = (name: string, { contents, tenants }: Visibility): boolean =>
  [getContentKind(name), 'both'].includes(contents) && !isHeldByOtherTenant(name, tenants);

/**
 * Like `findReadGaps`, for the files that the log does not list. Before a take-over, a trace that was found has no such
 * gap, because it is complete as of the time to which the cluster was restored.
 */
async function findUnadoptedGaps(
  trace: Uint8Array | null,
  lookup: ArchiveLookupRequest,
  archive: ArchiveLookupDeps['archive'],
): Promise<readonly Gap[]> {
  if (lookup.after !== null) return [];
  const files = [...archive.getUnadoptableFiles(), ...(trace === null ? await archive.listPendingFiles() : [])];
  const visibleFiles = files.filter(({ name }) => isVisibleFile(name, lookup.visibility));
  const faults = selectFilesWithPossibleSpans(trace, visibleFiles, lookup).map(({ fault }) => fault);
  if (faults.length === 0) return [];
  if (trace === null) throw new ArchiveFileError(faults);
  return toFaultGaps(lookup.visibility.maskFaults(faults));
}

/** The assumed maximum clock skew between clients and nodes. */
const maxClockSkewMs = 3_600_000;

/**
 * Returns the unchecked files that may have more spans of the trace. The root span starts first, and spans are stored
 * after they end, so a file whose entries all predate the root has none.
 */
function selectFilesWithPossibleSpans<File extends Pick<ArchivedFile, 'name' | 'lastMs'>>(
  trace: Uint8Array | null,
  uncheckedFiles: readonly File[],
  { traceId, requiresAllFiles = false }: ArchiveLookupRequest,
): readonly File[] {
  if (uncheckedFiles.length === 0) return uncheckedFiles;
  // A stored log record has no parent, but is not a root.
  const spanScopes = [...splitByScope(trace ?? new Uint8Array(0))].filter(({ scope }) => !isRecordScope(scope));
  const roots = decodeTrace(runToCompletion(encodeScopedSpans(spanScopes))).filter(
    ({ parentSpanId }) => parentSpanId === '',
  );
  const traceStartMs = roots.length === 1 ? Number((roots[0]?.startTimeUnixNano ?? 0n) / 1_000_000n) : 0;
  const hexId = traceId.toHex();
  const isRequired = (name: string): boolean => requiresAllFiles && (parseHeldTraceId(name) ?? hexId) === hexId;
  return uncheckedFiles.filter(({ name, lastMs }) => isRequired(name) || lastMs >= traceStartMs - maxClockSkewMs);
}

interface ArchivePage {
  readonly slices: readonly Uint8Array[];
  /** Null if the archive has no more spans. */
  readonly next: PageCursor | null;
  readonly skipped: readonly FileFault[];
}

/** Reads row groups in log order until the page is full. */
async function readPage(
  { traceId, visibility, after }: ArchiveLookupRequest,
  locations: readonly TraceLocation[],
  cursorFiles: readonly ArchivedFile[],
  { archive: { reader }, clock, executor }: Omit<ArchiveLookupDeps, 'largeLookupSemaphore'>,
): Promise<ArchivePage> {
  // Reading a trace that is spread over many files can exceed the time limit of one response, so the page ends early.
  const deadlineMs = clock.monotonicMs() + limits.archiveReadMs / 2;
  const groups = locations.flatMap(({ file, groups: groupIndexes }) =>
    groupIndexes.map((group) => ({ file, group, position: toCursorPosition(file, group) })),
  );
  const resumeAfter = after !== null && isArchiveCursor(after) ? findResumePosition(after, cursorFiles) : 0;
  const remainingGroups = groups
    .filter(({ position }) => position > resumeAfter)
    .toSorted((a, b) => a.position - b.position);
  const slices: Uint8Array[] = [];
  const skipped: FileFault[] = [];
  let bytes = 0;
  for (let readCount = 0; readCount < remainingGroups.length;) {
    // The files of one range with different retention periods share positions, so they must be on the same page.
    const lastPosition =
      remainingGroups[Math.min(readCount + readConcurrency, remainingGroups.length) - 1]?.position ?? asIndex(0);
    const batch = remainingGroups.slice(readCount).filter(({ position }) => position <= lastPosition);
    const batchLocations = batch.map(({ file, group }): TraceLocation => ({ file, groups: [group] }));
    // Skip unreadable files only on the first page, because some clients check only that page for the partial marker.
    const rawSlices = await (after === null
      ? readSkippingFailedFiles(reader, traceId, batchLocations, skipped)
      : reader.readTrace(traceId, batchLocations));
    // Spans that the client may not read do not count toward the budget, or an empty page would reveal their existence.
    const visibleSpans = await executor.run(mergeTrace(rawSlices, traceId, visibility.allowsScope));
    if (visibleSpans.length > 0) slices.push(visibleSpans);
    bytes += visibleSpans.length;
    readCount += batch.length;
    const isFull = bytes >= limits.lookupBytesMax || (bytes > 0 && clock.monotonicMs() >= deadlineMs);
    if (isFull && readCount < remainingGroups.length)
      return { slices, next: createCursor(lastPosition, cursorFiles), skipped };
  }
  return { slices, next: null, skipped };
}

/** Reads the locations in readable files, and appends newly failed files to `skippedFiles`. */
async function readSkippingFailedFiles(
  reader: TraceReader,
  traceId: Uint8Array,
  locations: readonly TraceLocation[],
  skippedFiles: FileFault[],
): Promise<readonly Uint8Array[]> {
  const readableLocations = locations.filter(
    ({ file }) => !skippedFiles.some(({ name }) => name === toParquetKey(file.name)),
  );
  if (readableLocations.length === 0) return [];
  try {
    return await reader.readTrace(traceId, readableLocations);
  } catch (error) {
    const faults = listSkippedFiles(error).filter(({ name }) =>
      readableLocations.some(({ file }) => toParquetKey(file.name) === name),
    );
    if (faults.length === 0) throw error;
    skippedFiles.push(...faults);
    return readSkippingFailedFiles(reader, traceId, readableLocations, skippedFiles);
  }
}

/** Orders row groups by the first log index of their file, and then by their number within it. */
const toCursorPosition = ({ first }: { readonly first: LogIndex }, group: number): LogIndex =>
  asIndex(first * maxRowGroups + group + 1);

/** Returns the first log index of the file at a position. */
const toFileFirstIndex = (position: LogIndex): number => Math.floor((position - 1) / maxRowGroups);

/**
 * Hashes the names of the files at a position. Returns 0 unless one of them may be the result of a rewrite,
 * which keeps most cursors short.
 */
function hashFileNames(position: LogIndex, files: readonly ArchivedFile[]): number {
  const names = files
    .flatMap(({ first, name }) => (first === toFileFirstIndex(position) ? [name] : []))
    .filter((name) => parseRevision(name) > 0 || parseHeldTrace(name) !== null);
  return crc32(Buffer.from(names.toSorted().join(' ')));
}

function createCursor(position: LogIndex, files: readonly ArchivedFile[]): PageCursor {
  const filesHash = hashFileNames(position, files);
  return { origin: archiveOrigin, index: position, ...(filesHash !== 0 && { filesHash }) };
}

/**
 * A rewrite moves spans into earlier row groups. If one has happened since the previous page, the files are read again
 * from their start, which repeats spans instead of skipping them.
 */
const findResumePosition = ({ index, filesHash = 0 }: PageCursor, files: readonly ArchivedFile[]): number =>
  filesHash === hashFileNames(index, files) ? index : toFileFirstIndex(index) * maxRowGroups;

/** Treats a hung archive like an unreachable one. */
const withArchiveTimeout = <Result>(promise: Promise<Result>, clock: Clock): Promise<Result> =>
  withTimeout(clock, promise, { timeoutMs: limits.archiveReadMs, createError: () => new Error('read timed out') });
