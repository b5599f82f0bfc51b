/** Extends a read view with the archive, for one aggregation or one page of an export. */
import { type ReadableArchive, requireStillArchived } from '../../../archive/archive-reader.ts';
import { isHeldByOtherTenant } from '../../../archive/file-name.ts';
import type { FileFault } from '../../../common/archive-faults.ts';
import { type Gap, mergeGaps, toFaultGaps } from '../../../common/gaps.ts';
import { hourMs, minuteMs } from '../../../common/units.ts';
import { createNoArchiveError } from '../../../query/archive-support.ts';
import type { ReadView } from '../../../query/read-view.ts';
import type { SearchOptions } from '../../../query/search/search.ts';
import type { TimeRangeNs } from '../../../query/time/time-range.ts';
import type { RangeCoverage } from '../../range-coverage.ts';
import { estimateArchiveScan } from '../archive-finder.ts';
import { createStaleSnapshotError } from '../../views/long-query.ts';
import { ArchiveRows, selectRecordFiles } from './archive-rows.ts';
import { ArchiveScan } from './archive-scan.ts';

export interface ArchiveViewDeps {
  readonly archive: ReadableArchive | null;
  /** The last expired entry of the log, or null if none has expired. */
  readonly getBase: () => { readonly index: number; readonly timeMs: number } | null;
  readonly coverage: RangeCoverage;
  readonly findUnadoptedFaults: (time: TimeRangeNs) => Promise<readonly FileFault[]>;
}

/** Retention trims in steps, so it can advance by more than the duration of the query. */
const trimMarginMs = 5 * minuteMs;

/** Rejects with `bad-request` if the node has no archive. */
export async function withArchive(view: ReadView, deps: ArchiveViewDeps): Promise<SearchOptions> {
  const { archive, getBase } = deps;
  const scanner = archive?.reader.scanner;
  if (archive === null || scanner === undefined) throw createNoArchiveError();
  const base = getBase();
  const expiringMs = (base?.timeMs ?? -Infinity) + Math.min(hourMs, view.deadlineMs - view.clock.monotonicMs());
  const liveFiles = await archive.files();
  // These include the files whose entries can expire during the query.
  const files = liveFiles.filter(
    ({ first, firstMs }) => first <= (base?.index ?? 0) || firstMs <= expiringMs + trimMarginMs,
  );
  const visibleFiles = files.filter(({ name }) => !isHeldByOtherTenant(name, view.visibility.tenants));
  let gaps: readonly Gap[] = [];
  const withRows = async <Result>(
    time: TimeRangeNs,
    scanView: ReadView,
    read: (rows: ArchiveRows) => Promise<Result>,
  ): Promise<Result> => {
    const rows = new ArchiveRows(scanView, { reader: archive.reader, scanner, files: visibleFiles });
    const result = await read(rows);
    const names = new Set(files.map(({ name }) => name));
    const faults = [...rows.faults.values()];
    await requireStillArchived(archive, files, faults).catch(() => {
      throw createStaleSnapshotError('archive files expired or were rewritten');
    });
    const baseIndex = getBase()?.index ?? 0;
    const lastReadIndex = files.reduce((index, { last }) => Math.max(index, last), 0);
    const missedFiles = (await archive.files()).filter(
      ({ name, first }) => first <= baseIndex && first > lastReadIndex && !names.has(name),
    );
    if (estimateArchiveScan(missedFiles, time).files > 0) throw createStaleSnapshotError('spans moved to the archive');
    faults.push(...(await deps.findUnadoptedFaults(time)));
    gaps = mergeGaps(gaps, toFaultGaps(view.visibility.maskFaults(faults)));
    return result;
  };
  return {
    ...view,
    findRangeGaps: (time, traces) => mergeGaps(deps.coverage.findGaps({ time, traces, files }), gaps),
    archive: {
      getRetainedFromMs: (time, traces) => deps.coverage.getRetainedFromMs({ time, traces, files }),
      mayHaveRecords: (time) => selectRecordFiles(visibleFiles, time).length > 0,
      withRows,
      scanSpans: (selection, scanView, sink, isDone = () => false) =>
        withRows(selection.time, scanView, (rows) => new ArchiveScan(rows, selection).run(sink, isDone)),
    },
  };
}
