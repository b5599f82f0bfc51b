/**
 * The part of a lookup that looks into the archive. The index of the log still knows of the last entries that expired whether they had the
 * trace. For all earlier ones, the node asks its own table of the archived traces. Only if a file may have the trace, the archive is read:
 * its spans come first, and then those of the log, each once.
 *
 * If the archive does not answer, the client gets what the log has, and learns that a part is missing. It never learns that there is no
 * such trace. The same holds for a file with a fault, which is skipped and named.
 */
import {
  type ReadableArchive,
  requireStillArchived,
  type TraceLocation,
  UnindexedFilesError,
} from '../archive/archive-reader.ts';
import { spansKey } from '../archive/file-name.ts';
import { ArchiveFileError, type FileFault, listSkippedFiles, deduplicateFaults } from '../common/archive-faults.ts';
import { toError, QuorateError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { readTrace } from '../otlp/read-trace.ts';
import { mergeTrace } from '../otlp/trace-merge.ts';
import type { Clock } from '../platform/clock.ts';
import type { Executor } from '../platform/executor.ts';
import { withTimeout } from '../platform/timers.ts';
import type { Semaphore } from '../platform/semaphore.ts';
import type { Visibility } from '../query/visibility.ts';
import { asIndex, type LogIndex } from '../raft/types.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import type { PageEnd, TracePage } from './lookup.ts';

/** The end of a page names an own log. For the archive, it has this word instead. */
const origin = 'from-the-archive';
/** More than a file has row groups. */
const groupsMax = 1_000;
/** Row groups that are read side by side. */
const atOnce = 2;

export const isInArchive = (after: PageEnd | null): boolean => after?.origin === origin;

export interface ArchivedLookup {
  readonly traceId: Uint8Array;
  readonly visibility: Visibility;
  /** The page before; null for the first one. */
  readonly after: PageEnd | null;
  /** The first entry that the index of the log knows. */
  readonly indexedFrom: LogIndex;
}

export interface ArchivedMeans {
  readonly archive: ReadableArchive;
  readonly clock: Clock;
  readonly executor: Executor;
  readonly large: Semaphore;
}

/** The files that may have spans of the trace which the log no longer has, as far as its index tells. */
const filesFor = (
  files: readonly ArchivedFile[],
  { gone = [] }: TracePage,
  { indexedFrom }: ArchivedLookup,
): readonly ArchivedFile[] =>
  files.filter(({ first, last }) => first < indexedFrom || gone.some((block) => first <= block && block <= last));

/** Adds what the archive has to `page`, which is the first one of the log. */
export async function withArchive<Page extends TracePage>(
  page: Page,
  lookup: ArchivedLookup,
  { archive, clock, executor, large }: ArchivedMeans,
): Promise<Page> {
  const { traceId, visibility, after } = lookup;
  let leave = (): void => undefined;
  /** Files that may have the trace, or not; null: it is known that the archive has more, or nothing is known. */
  let unknown: readonly ArchivedFile[] | null = null;
  try {
    const files = (await archive.files()).filter(({ first }) => first <= page.base);
    if (files.length === 0) return page;
    const expired = (page.gone ?? []).some(
      (block) => !files.some(({ first, last }) => first <= block && block <= last),
    );
    unknown = filesFor(files, page, lookup);
    const found = await inTime(knownPlaces(archive.reader.locateTrace(traceId, unknown)), clock);
    const { places } = found;
    if (places.length === 0 && after === null)
      return { ...page, expired, ...describeGaps(page.trace, { found, skipped: [], visibility }) };
    unknown = null;
    const read = await inTime(readPage(lookup, places, { archive, clock, executor }), clock);
    await requireStillArchived(archive, files, read.skipped);
    const slices = [...read.slices, ...(read.next === null ? [page.trace ?? []].flat() : [])];
    const bytes = slices.reduce((sum, { length }) => sum + length, 0);
    if (bytes > limits.largeLookupBytes) {
      page.release();
      leave = await large.acquire(clock.monotonicMs() + limits.readDeadlineMs);
    }
    const trace = await executor.run(mergeTrace(slices, traceId, visibility.allowsScope));
    const next = read.next ?? page.next;
    const shown = trace.length === 0 && next === null && after === null ? null : trace;
    return {
      ...page,
      trace: shown,
      next,
      isArchived: read.slices.length > 0,
      ...describeGaps(shown, { found, skipped: read.skipped, visibility }),
      expired,
      release: () => {
        leave();
        page.release();
      },
    };
  } catch (error) {
    leave();
    if (page.trace !== null && after === null)
      return unknown === null || filesThatMayHaveMore(page.trace, unknown).length > 0
        ? { ...page, lacksArchive: true }
        : page;
    page.release();
    if (error instanceof ArchiveFileError)
      throw new ArchiveFileError(
        visibility.maskFaults(listSkippedFiles(error)),
        'this trace may be in a part of the archive that cannot be read: ',
      );
    throw new QuorateError(
      'unavailable',
      `the log no longer has this trace, but the archive may, and it cannot be read now: retry later (${toError(error).message})`,
    );
  }
}

interface KnownPlaces {
  readonly places: readonly TraceLocation[];
  readonly unknown: readonly ArchivedFile[];
  readonly error: UnindexedFilesError | null;
}

async function knownPlaces(found: Promise<readonly TraceLocation[]>): Promise<KnownPlaces> {
  try {
    return { places: await found, unknown: [], error: null };
  } catch (error) {
    if (!(error instanceof UnindexedFilesError)) throw error;
    return { places: error.locations, unknown: error.unindexedFiles, error };
  }
}

interface Gaps {
  readonly found: KnownPlaces;
  /** Files that have the trace according to their filters, but could not be read. */
  readonly skipped: readonly FileFault[];
  readonly visibility: Visibility;
}

/** Marks a page that may lack spans. Throws if `trace` is null, because "not found" might then be wrong. */
function describeGaps(
  trace: Uint8Array | null,
  { found: { unknown, error }, skipped, visibility }: Gaps,
): Pick<TracePage, 'lacksArchive' | 'skippedFiles'> {
  const relevant = new Set(filesThatMayHaveMore(trace, unknown).map(({ name }) => spansKey(name)));
  if (error !== null && relevant.size > 0 && error.faults.length === 0) {
    if (trace === null) throw error;
    return { lacksArchive: true };
  }
  const faults = deduplicateFaults([...skipped, ...(error?.faults ?? []).filter(({ name }) => relevant.has(name))]);
  if (faults.length === 0) return {};
  if (trace === null) throw new ArchiveFileError(faults);
  return { lacksArchive: true, skippedFiles: visibility.maskFaults(faults) };
}

/** Clocks of clients and nodes differ by less than this. */
const clockDifferenceMs = 3_600_000;

/**
 * Of files of which nothing is known, those that may have more of the trace. The root span of a trace begins first, and spans are stored
 * after they have ended. So a file with earlier entries has none of it.
 */
function filesThatMayHaveMore(trace: Uint8Array | null, unknown: readonly ArchivedFile[]): readonly ArchivedFile[] {
  if (unknown.length === 0) return unknown;
  const roots = readTrace(trace ?? new Uint8Array(0)).filter(({ parentSpanId }) => parentSpanId === '');
  const beginsMs = roots.length === 1 ? Number((roots[0]?.startTimeUnixNano ?? 0n) / 1_000_000n) : 0;
  return unknown.filter(({ lastMs }) => lastMs >= beginsMs - clockDifferenceMs);
}

interface ArchivePage {
  readonly slices: readonly Uint8Array[];
  /** null: nothing is left in the archive. */
  readonly next: PageEnd | null;
  readonly skipped: readonly FileFault[];
}

/** Reads row groups in the order of the log, until a page is full. */
async function readPage(
  { traceId, visibility, after }: ArchivedLookup,
  places: readonly TraceLocation[],
  { archive: { reader }, clock, executor }: Omit<ArchivedMeans, 'large'>,
): Promise<ArchivePage> {
  // A trace in many files takes longer than one answer may.
  const deadlineMs = clock.monotonicMs() + limits.archiveReadMs / 2;
  const groups = places.flatMap(({ file, groups: all }) =>
    all.map((group) => ({ file, group, at: numberOf(file, group) })),
  );
  const left = groups
    .filter(({ at }) => !isInArchive(after) || at > (after?.index ?? 0))
    .toSorted((a, b) => a.at - b.at);
  const slices: Uint8Array[] = [];
  const skipped: FileFault[] = [];
  let bytes = 0;
  for (let read = 0; read < left.length;) {
    // Files with other rules can have the same number, and belong to the same page.
    const last = left[Math.min(read + atOnce, left.length) - 1]?.at ?? asIndex(0);
    const some = left.slice(read).filter(({ at }) => at <= last);
    const wanted = some.map(({ file, group }): TraceLocation => ({ file, groups: [group] }));
    // Some clients learn only from the first page that a trace is partial.
    const found = await (after === null
      ? readIntact(reader, traceId, wanted, skipped)
      : reader.readTrace(traceId, wanted));
    // Spans that the client may not read use up no budget, or an empty page would tell of them.
    const seen = visibility.isRestricted
      ? [await executor.run(mergeTrace(found, traceId, visibility.allowsScope))]
      : found;
    slices.push(...seen.filter(({ length }) => length > 0));
    bytes += seen.reduce((sum, { length }) => sum + length, 0);
    read += some.length;
    const isFull = bytes >= limits.lookupBytesMax || (bytes > 0 && clock.monotonicMs() >= deadlineMs);
    if (isFull && read < left.length) return { slices, next: { origin, index: last }, skipped };
  }
  return { slices, next: null, skipped };
}

/** Reads the places whose files have no fault, and appends new faults to `skipped`. */
async function readIntact(
  reader: ReadableArchive['reader'],
  traceId: Uint8Array,
  places: readonly TraceLocation[],
  skipped: FileFault[],
): Promise<readonly Uint8Array[]> {
  const intact = places.filter(({ file }) => !skipped.some(({ name }) => name === spansKey(file.name)));
  if (intact.length === 0) return [];
  try {
    return await reader.readTrace(traceId, intact);
  } catch (error) {
    const faults = listSkippedFiles(error).filter(({ name }) =>
      intact.some(({ file }) => spansKey(file.name) === name),
    );
    if (faults.length === 0) throw error;
    skipped.push(...faults);
    return readIntact(reader, traceId, intact, skipped);
  }
}

const numberOf = ({ first }: { readonly first: LogIndex }, group: number): LogIndex =>
  asIndex(first * groupsMax + group + 1);

/** An archive that hangs is like one that is away. */
function inTime<Result>(found: Promise<Result>, clock: Clock): Promise<Result> {
  return withTimeout(clock, found, {
    timeoutMs: limits.archiveReadMs,
    createError: () => new Error('it did not answer in time'),
  });
}
