/**
 * Finds candidate traces in the archive for a search, newest first. SQL queries over batches of files produce the
 * candidates, and the search then evaluates each complete trace (rule S1 in docs/protocol.md).
 *
 * Most spans in a file started around the time that its entries were written. A few outliers arrive days late or come
 * from clients with a wrong clock. They would widen the time range of each file until finding the newest trace meant
 * reading every file, so the outlier ranges of a file are queried separately.
 */
import type { ArchiveReader } from '../../archive/archive-reader.ts';
import { type FileContentKind, selectFiles, toParquetKey } from '../../archive/file-name.ts';
import { buildRecordSql, buildSpanSql, restrictSqlToTenants } from '../../archive/span-sql.ts';
import type { FileFault } from '../../common/archive-faults.ts';
import type { ArchiveScanEstimate } from '../../common/api-types.ts';
import { nsPerMs } from '../../common/units.ts';
import type { SpanCondition } from '../../query/language/query.ts';
import type { TraceIdPage, TraceFinder } from '../../query/read-view.ts';
import { type TimeRangeNs, toRecordTimeRange } from '../../query/time/time-range.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';

/** A file, and one subrange of the start times of its spans. */
interface FileTimeRange extends TimeRangeNs {
  readonly file: ArchivedFile;
  /** The estimated number of bytes that a query of this range reads. */
  readonly bytes: number;
}

const maxClockSkewMs = 60_000;
const maxLatenessMs = 3_600_000;
/** The estimated fraction of a file's row groups that contain outliers. */
const outlierFraction = 0.1;
/** The target size of one DuckDB query. */
const targetBatchBytes = 200_000_000;
const maxBatchRanges = 100;
/** The number of candidates to fetch per query. */
const defaultCandidateLimit = 1_000;

export interface ArchiveSearchContext {
  readonly files: readonly ArchivedFile[];
  /** Which of the files to search. Defaults to `spans`. */
  readonly kind?: FileContentKind;
  /** The tenants that the client may read, or null for all. Rows of other tenants never become candidates. */
  readonly tenants: ReadonlySet<string> | null;
  readonly reader: Pick<ArchiveReader, 'findCandidates'>;
  /** Collects the files that could not be searched, by name. They are not retried. */
  readonly skipped: Map<string, FileFault>;
}

const minNs = (a: bigint, b: bigint): bigint => (a < b ? a : b);
const maxNs = (a: bigint, b: bigint): bigint => (a > b ? a : b);

export const createArchiveFinder = (
  archive: ArchiveSearchContext,
  signal: AbortSignal,
  initialLimit = defaultCandidateLimit,
): TraceFinder => findCandidates.bind(null, { ...archive, signal, initialLimit });

async function* findCandidates(
  context: ArchiveSearchContext & { readonly signal: AbortSignal; readonly initialLimit: number },
  spanCondition: SpanCondition,
  timeRange: TimeRangeNs,
): AsyncGenerator<TraceIdPage, void, void> {
  const { files, kind = 'spans', tenants, reader, skipped, signal, initialLimit } = context;
  const ranges = splitTimeRanges(files, kind, timeRange);
  const buildSql = kind === 'records' ? buildRecordSql : buildSpanSql;
  // Report only the upper bound at first. The log may have newer traces, so no file is read until the search reaches
  // that bound.
  yield { traces: [], searchedToNs: ranges[0]?.toNs ?? null };
  for (let index = 0; index < ranges.length;) {
    const batch = selectBatch(ranges, index);
    index += batch.length;
    const nextRangeEndNs = ranges[index]?.toNs ?? null;
    const fromNs = batch.reduce((earliestNs, range) => minNs(earliestNs, range.fromNs), timeRange.toNs);
    const batchFiles = [...new Set(batch.map(({ file }) => file))];
    let limit = initialLimit;
    let toNs = batch[0]?.toNs ?? null;
    while (toNs !== null) {
      const readableFiles = batchFiles.filter(({ name }) => !skipped.has(toParquetKey(name)));
      const where = restrictSqlToTenants(buildSql(spanCondition, { fromNs, toNs }), tenants);
      const result = await reader.findCandidates({ files: readableFiles, where, limit, signal });
      for (const fault of result.skipped) skipped.set(fault.name, fault);
      const candidates = result.traces;
      const resumeNs: bigint | null = candidates.length < limit ? null : (candidates.at(-1)?.latestStartNs ?? null);
      if (resumeNs !== null && resumeNs >= toNs) {
        // All candidates have their newest span in the same microsecond, so the time cursor cannot advance.
        limit *= 2;
        continue;
      }
      const endNs = toNs;
      yield {
        traces: candidates.map(({ traceId, latestStartNs }) => ({
          id: Buffer.from(traceId, 'hex').toString('latin1'),
          newestNs: minNs(latestStartNs, endNs),
        })),
        searchedToNs:
          resumeNs === null || (nextRangeEndNs !== null && nextRangeEndNs > resumeNs) ? nextRangeEndNs : resumeNs,
      };
      toNs = resumeNs;
    }
  }
}

function selectBatch(ranges: readonly FileTimeRange[], startIndex: number): readonly FileTimeRange[] {
  const candidates = ranges.slice(startIndex, startIndex + maxBatchRanges);
  let bytes = 0;
  const lastIndex = candidates.findIndex((range) => (bytes += range.bytes) >= targetBatchBytes);
  return lastIndex < 0 ? candidates : candidates.slice(0, lastIndex + 1);
}

/**
 * Splits each file into its typical range and two outlier ranges, clipped to the given time range. Returns the latest
 * first. Log records that arrived after the start of the range are included however early they are dated (rule S6).
 */
function splitTimeRanges(
  files: readonly ArchivedFile[],
  kind: FileContentKind,
  { fromNs, toNs }: TimeRangeNs,
): readonly FileTimeRange[] {
  const ranges = selectFiles(files, kind).flatMap((file): FileTimeRange[] => {
    const [earliestNs, latestNs] = [BigInt(file.earliestNanos), BigInt(file.latestNanos)];
    const typicalFromNs = BigInt(Math.max(0, file.firstMs - maxLatenessMs)) * nsPerMs;
    const typicalToNs = BigInt(file.lastMs + maxClockSkewMs) * nsPerMs;
    const outlierBytes = file.bytes * outlierFraction;
    return [
      { file, fromNs: typicalToNs + 1n, toNs: latestNs, bytes: outlierBytes },
      { file, fromNs: maxNs(earliestNs, typicalFromNs), toNs: minNs(latestNs, typicalToNs), bytes: file.bytes },
      { file, fromNs: earliestNs, toNs: typicalFromNs - 1n, bytes: outlierBytes },
    ];
  });
  const getFromNs = ({ lastMs }: ArchivedFile): bigint =>
    kind === 'records' && BigInt(lastMs) * nsPerMs >= fromNs ? 0n : fromNs;
  return ranges
    .map((range) => ({ ...range, fromNs: maxNs(range.fromNs, getFromNs(range.file)), toNs: minNs(range.toNs, toNs) }))
    .filter((range) => range.fromNs <= range.toNs)
    .toSorted((a, b) => (a.toNs > b.toNs ? -1 : a.toNs < b.toNs ? 1 : 0));
}

/**
 * Returns the number and total size of the files that a search of this time range may read. That includes all later
 * files of log records, because a record can arrive long after its span.
 */
export function estimateArchiveScan(
  files: readonly ArchivedFile[],
  timeRange: TimeRangeNs,
): Pick<ArchiveScanEstimate, 'files' | 'bytes'> {
  const ranges = [
    ...splitTimeRanges(files, 'spans', timeRange),
    ...splitTimeRanges(files, 'records', toRecordTimeRange(timeRange)),
  ];
  const relevantFiles = new Set(ranges.map(({ file }) => file));
  return { files: relevantFiles.size, bytes: [...relevantFiles].reduce((sum, { bytes }) => sum + bytes, 0) };
}
