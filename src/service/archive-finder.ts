/**
 * Finds traces in the archive for a search, the newest first. SQL proposes them, file by file, and the search checks them whole
 * (rule S1).
 *
 * Most spans of a file started while it was written. A few come from clients with a wrong clock, or days late. They would stretch the time
 * of each file until every file had to be read for the newest trace, so their times are asked for on their own.
 */
import type { ArchiveReader } from '../archive/archive-reader.ts';
import { spansKey } from '../archive/file-name.ts';
import { buildSpanSql } from '../archive/span-sql.ts';
import type { FileFault } from '../common/archive-faults.ts';
import type { ArchiveScanEstimate } from '../common/api-types.ts';
import { nsPerMs } from '../common/units.ts';
import type { SpanCondition } from '../query/language/query.ts';
import type { TraceIdPage, TraceFinder } from '../query/read-view.ts';
import type { TimeRangeNs } from '../query/time-range.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';

/** A file, and a part of the time in which its spans started. */
interface Part extends TimeRangeNs {
  readonly file: ArchivedFile;
  /** The search reads about this many bytes. */
  readonly bytes: number;
}

const clockAheadMs = 60_000;
const lateMs = 3_600_000;
/** Few row groups have spans with other times. */
const shareOfOthers = 0.1;
/** DuckDB reads as much at a time. */
const batchBytes = 200_000_000;
const batchPartsMax = 100;
/** Traces that it proposes at a time. */
const proposalsUsual = 1_000;

export interface SearchedArchive {
  readonly files: readonly ArchivedFile[];
  readonly reader: Pick<ArchiveReader, 'findCandidates'>;
  /** Receives the files that could not be searched, by name. They are not tried again. */
  readonly skipped: Map<string, FileFault>;
}

export const finderIn =
  (archive: SearchedArchive, signal: AbortSignal, most = proposalsUsual): TraceFinder =>
  (spans, time) =>
    finding(archive, { spans, time, signal, most });

interface Wanted {
  readonly spans: SpanCondition;
  readonly time: TimeRangeNs;
  readonly signal: AbortSignal;
  readonly most: number;
}

async function* finding(
  { files, reader, skipped }: SearchedArchive,
  { spans, time, signal, most: usual }: Wanted,
): AsyncGenerator<TraceIdPage, void, void> {
  const parts = partsIn(files, time);
  // The log may have newer traces, so nothing is read until it is the turn of the archive.
  yield { traces: [], searchedToNs: parts[0]?.toNs ?? null };
  for (let at = 0; at < parts.length;) {
    const batch = batchFrom(parts, at);
    at += batch.length;
    const nextNs = parts[at]?.toNs ?? null;
    const fromNs = batch.reduce((least, part) => (part.fromNs < least ? part.fromNs : least), time.toNs);
    const batchFiles = [...new Set(batch.map(({ file }) => file))];
    let limit = usual;
    let toNs = batch[0]?.toNs ?? null;
    while (toNs !== null) {
      const asked = batchFiles.filter(({ name }) => !skipped.has(spansKey(name)));
      const proposal = await reader.findCandidates({
        files: asked,
        where: buildSpanSql(spans, { fromNs, toNs }),
        limit,
        signal,
      });
      for (const fault of proposal.skipped) skipped.set(fault.name, fault);
      const found = proposal.traces;
      const leftNs: bigint | null = found.length < limit ? null : (found.at(-1)?.newestNs ?? null);
      if (leftNs !== null && leftNs >= toNs) {
        // All of them have their newest span in the same microsecond.
        limit *= 2;
        continue;
      }
      const endNs = toNs;
      yield {
        traces: found.map(({ traceId, newestNs }) => ({
          id: Buffer.from(traceId, 'hex').toString('latin1'),
          newestNs: newestNs < endNs ? newestNs : endNs,
        })),
        searchedToNs: leftNs === null || (nextNs !== null && nextNs > leftNs) ? nextNs : leftNs,
      };
      toNs = leftNs;
    }
  }
}

function batchFrom(parts: readonly Part[], from: number): readonly Part[] {
  let bytes = 0;
  let to = from;
  while (to < parts.length && to - from < batchPartsMax && (to === from || bytes < batchBytes)) {
    bytes += parts[to]?.bytes ?? 0;
    to += 1;
  }
  return parts.slice(from, to);
}

/** The parts that can have spans from this time, the latest first. */
function partsIn(files: readonly ArchivedFile[], { fromNs, toNs }: TimeRangeNs): readonly Part[] {
  const parts = files.flatMap((file): Part[] => {
    const [earliest, latest] = [BigInt(file.earliestNanos), BigInt(file.latestNanos)];
    const begin = BigInt(Math.max(0, file.firstMs - lateMs)) * nsPerMs;
    const end = BigInt(file.lastMs + clockAheadMs) * nsPerMs;
    const others = file.bytes * shareOfOthers;
    return [
      { file, fromNs: end + 1n, toNs: latest, bytes: others },
      { file, fromNs: earliest > begin ? earliest : begin, toNs: latest < end ? latest : end, bytes: file.bytes },
      { file, fromNs: earliest, toNs: begin - 1n, bytes: others },
    ];
  });
  return parts
    .map((part) => ({
      ...part,
      fromNs: part.fromNs > fromNs ? part.fromNs : fromNs,
      toNs: part.toNs < toNs ? part.toNs : toNs,
    }))
    .filter((part) => part.fromNs <= part.toNs)
    .toSorted((a, b) => (a.toNs > b.toNs ? -1 : a.toNs < b.toNs ? 1 : 0));
}

/** What a search of this time may have to read. */
export function reachOf(
  files: readonly ArchivedFile[],
  time: TimeRangeNs,
): Pick<ArchiveScanEstimate, 'files' | 'bytes'> {
  const read = new Set(partsIn(files, time).map(({ file }) => file));
  return { files: read.size, bytes: [...read].reduce((sum, { bytes }) => sum + bytes, 0) };
}
