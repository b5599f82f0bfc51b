/** Reads a trace from all cells, one page per cell at a time. */
import { ArchiveFileError, type FileFault, listSkippedFiles, deduplicateFaults } from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import { parseGapHeaders } from '../../common/gap-encoding.ts';
import { type Gap, hasGap, mergeGaps, paginate, requireReachableArchive, toFaultGaps } from '../../common/gaps.ts';
import { storedRecordsHeader } from '../../otlp/logs/stored-record.ts';
import type { LogIndex } from '../../raft/types.ts';
import {
  requireAllFilesHeader,
  requireArchiveHeader,
  skipArchiveHeader,
} from '../../service/archive/archive-lookup.ts';
import type { CellFanOut, CellResponse } from './fan-out.ts';

/** The start of each cell's next page, or null for its first page. A cell that is absent has no more pages. */
export type PageCursors = ReadonlyMap<string, string | null>;

interface TracePage {
  /** The protobuf response body of each cell. */
  readonly slices: readonly Uint8Array[];
  /** Null on the last page. */
  readonly next: PageCursors | null;
  readonly gaps: readonly Gap[];
}

interface PageOptions {
  /** The last visible log index of each cell. */
  readonly snapshotIndexes?: ReadonlyMap<string, LogIndex>;
  /** Whether the slices also contain stored log records. */
  readonly includesRecords: boolean;
  /** Defaults to `optional`. If `skipped`, the cells read only their logs. */
  readonly archives?: 'required' | 'optional' | 'skipped';
  /** Whether to report unreadable files that predate the trace's root span too. */
  readonly requiresAllFiles?: boolean;
}

/** Reads the next page from each cell. `cursors` is null for the first page. */
export async function readTracePage(
  fanOut: CellFanOut,
  traceId: Uint8Array,
  cursors: PageCursors | null,
  { snapshotIndexes, includesRecords, archives, requiresAllFiles = false }: PageOptions,
): Promise<TracePage> {
  const requestOptions = {
    accept: 'application/x-protobuf',
    headers: {
      ...(includesRecords && { [storedRecordsHeader]: '1' }),
      ...(archives === 'required' && { [requireArchiveHeader]: '1' }),
      ...(archives === 'skipped' && { [skipArchiveHeader]: '1' }),
      ...(requiresAllFiles && { [requireAllFilesHeader]: '1' }),
    },
  };
  const path = `/api/v1/traces/${traceId.toHex()}`;
  const faults: FileFault[] = [];
  const fetchPage = async (cell: string): Promise<CellResponse | null> => {
    const parameters = { after: cursors?.get(cell) ?? null, asOf: snapshotIndexes?.get(cell) ?? null };
    try {
      return await fanOut.fetchFromCell(cell, path, parameters, requestOptions);
    } catch (error) {
      // Tolerate faulty files only on the first page, because some clients check only that page for partial results.
      if (cursors !== null || listSkippedFiles(error).length === 0) throw error;
      faults.push(...addCellToFaults(cell, listSkippedFiles(error)));
      return null;
    }
  };
  const lostTarget = cursors?.keys().find((target) => !fanOut.cellNames.includes(target));
  if (lostTarget !== undefined)
    throw new QuorateError(
      'unavailable',
      'a cell or member with more of this trace is no longer available: restart the lookup from its first page',
    );
  const targets = fanOut.cellNames.filter((cell) => cursors?.has(cell) !== false);
  const responses = (await Promise.all(targets.map(fetchPage))).filter((response) => response !== null);
  const skippedFiles = deduplicateFaults(faults);
  if (responses.length === 0 && skippedFiles.length > 0)
    throw new ArchiveFileError(skippedFiles, 'this trace may be in a part of the archive that cannot be read: ');
  const nextCursors = responses.flatMap(({ cell, headers }): [string, string][] => {
    const [, after] = /[?&]after=([^&>]+)/.exec(headers['link']?.toString() ?? '') ?? [];
    return after === undefined ? [] : [[cell, after]];
  });
  const cellGaps = responses.flatMap(({ cell, headers }) => addCellToGaps(cell, parseGapHeaders(headers)));
  return {
    slices: responses.map(({ body }) => body),
    next: nextCursors.length === 0 ? null : new Map(nextCursors),
    gaps: mergeGaps(cellGaps, toFaultGaps(skippedFiles)).filter(({ kind }) => kind !== 'more-pages'),
  };
}

export const addCellToGaps = (target: string, gaps: readonly Gap[]): Gap[] =>
  gaps.flatMap((gap) => (gap.kind === 'faulty-file' ? toFaultGaps(addCellToFaults(target, [gap.fault])) : [gap]));

/** Adds the cell to the reason of each fault. `target` is the name of a cell, or `CELL/NODE` in AP mode. */
export function addCellToFaults(target: string, faults: readonly FileFault[]): readonly FileFault[] {
  const [cell = ''] = target.split('/');
  // A gateway started with `--members` has a single, unnamed cell.
  if (cell === '') return faults;
  return faults.map((fault) => ({
    ...fault,
    reason: `in cell ${cell}${fault.reason === '' ? '' : `: ${fault.reason}`}`,
  }));
}

/**
 * Reads all pages of a trace, including its stored log records. With `archives: 'required'`, an archive outage rejects
 * with `unavailable`, whereas individual faulty files are reported as gaps.
 */
export async function readAllPages(
  fanOut: CellFanOut,
  traceId: Uint8Array,
  snapshotIndexes: ReadonlyMap<string, LogIndex>,
  archiveOptions: Pick<PageOptions, 'archives' | 'requiresAllFiles'> = {},
): Promise<{ readonly slices: readonly Uint8Array[]; readonly gaps: readonly Gap[] }> {
  const isArchiveRequired = archiveOptions.archives === 'required';
  const options = { ...archiveOptions, snapshotIndexes, includesRecords: true };
  const slices: Uint8Array[] = [];
  let gaps: readonly Gap[] = [];
  try {
    for await (const page of paginate((cursors: PageCursors | null) =>
      readTracePage(fanOut, traceId, cursors, options),
    )) {
      // A read that does not require the archive is complete without it.
      gaps = page.gaps.filter((gap) => isArchiveRequired || !hasGap([gap], 'archive-unreachable', 'faulty-file'));
      requireReachableArchive(gaps);
      slices.push(...page.slices);
    }
  } catch (error) {
    if (!isArchiveRequired || listSkippedFiles(error).length === 0) throw error;
    return { slices: [], gaps: mergeGaps(gaps, toFaultGaps(listSkippedFiles(error))) };
  }
  return { slices, gaps };
}
