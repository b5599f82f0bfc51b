/** A trace as the cells have it: the same page of each of them. */
import {
  ArchiveFileError,
  type FileFault,
  parseSkippedHeader,
  listSkippedFiles,
  deduplicateFaults,
} from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { AskedCells, CellAnswer } from './asked-cells.ts';

/** By cell: where its next page begins; null: at the beginning. A cell that is not there has no more. */
export type Places = ReadonlyMap<string, string | null>;

interface ReadPage {
  readonly slices: readonly Uint8Array[];
  readonly next: Places;
  readonly expired: boolean;
  /** The archive of a cell may have more of the trace, but did not answer. */
  readonly lacksArchive: boolean;
  /** Present if `lacksArchive` is caused by the faults of these files alone. */
  readonly skippedFiles?: readonly FileFault[];
}

/** The next page of each cell. `places`: null for the first one. `asOf`: the entries of the logs that count, by cell. */
export async function readPage(
  cells: AskedCells,
  traceId: Uint8Array,
  places: Places | null,
  asOf: ReadonlyMap<string, LogIndex> = new Map(),
): Promise<ReadPage> {
  const path = `/api/v1/traces/${Buffer.from(traceId).toString('hex')}`;
  const faults: FileFault[] = [];
  const read = async (cell: string): Promise<CellAnswer | null> => {
    const parameters = { after: places?.get(cell) ?? null, asOf: asOf.get(cell) ?? null };
    try {
      const answer = await cells.ask(cell, path, parameters, 'application/x-protobuf');
      faults.push(...locateFaults(cell, parseSkippedHeader(answer?.headers['quorate-skipped-files']?.toString())));
      return answer;
    } catch (error) {
      // Some clients learn only from the first page that a trace is partial.
      if (places !== null || listSkippedFiles(error).length === 0) throw error;
      faults.push(...locateFaults(cell, listSkippedFiles(error)));
      return null;
    }
  };
  const asked = cells.names.filter((cell) => places?.has(cell) !== false);
  const answers = (await Promise.all(asked.map(read))).filter((answer) => answer !== null);
  const skippedFiles = deduplicateFaults(faults);
  if (answers.length === 0 && skippedFiles.length > 0)
    throw new ArchiveFileError(skippedFiles, 'this trace may be in a part of the archive that cannot be read: ');
  const next = answers.flatMap(({ cell, headers }): [string, string][] => {
    const [, after] = /[?&]after=([^&>]+)/.exec(headers['link']?.toString() ?? '') ?? [];
    return after === undefined ? [] : [[cell, after]];
  });
  const listLacking = (part: string): readonly CellAnswer[] =>
    answers.filter(({ headers }) => headers['quorate-partial']?.includes(part) === true);
  const hasOutage = listLacking('archive').some(({ headers }) => headers['quorate-skipped-files'] === undefined);
  return {
    slices: answers.map(({ body }) => body),
    next: new Map(next),
    expired: listLacking('expired').length > 0,
    lacksArchive: hasOutage || skippedFiles.length > 0,
    ...(!hasOutage && skippedFiles.length > 0 && { skippedFiles }),
  };
}

/** Adds the cell to the reason of each fault. `holder` is the name of a cell, or `CELL/NODE` in `ap` mode. */
export function locateFaults(holder: string, faults: readonly FileFault[]): readonly FileFault[] {
  const [cell = ''] = holder.split('/');
  // The one cluster of --members has no name.
  if (cell === '') return faults;
  return faults.map((fault) => ({
    ...fault,
    reason: `in cell ${cell}${fault.reason === '' ? '' : `: ${fault.reason}`}`,
  }));
}

/**
 * Reads all that the cells have of a trace. `needsArchive`: rejects with `unavailable` if an archive is down, and returns the files that were
 * skipped instead of rejecting because of them.
 */
export async function readWhole(
  cells: AskedCells,
  traceId: Uint8Array,
  asOf: ReadonlyMap<string, LogIndex>,
  needsArchive = false,
): Promise<{ readonly slices: readonly Uint8Array[]; readonly skippedFiles: readonly FileFault[] }> {
  const slices: Uint8Array[] = [];
  const skippedFiles: FileFault[] = [];
  try {
    for (let places: Places | null = null; places === null || places.size > 0;) {
      const page: ReadPage = await readPage(cells, traceId, places, asOf);
      if (needsArchive && page.lacksArchive && page.skippedFiles === undefined)
        throw new QuorateError('unavailable', 'the archive of a cell does not answer: retry later');
      slices.push(...page.slices);
      if (needsArchive) skippedFiles.push(...(page.skippedFiles ?? []));
      places = page.next;
    }
  } catch (error) {
    if (!needsArchive || listSkippedFiles(error).length === 0) throw error;
    skippedFiles.push(...listSkippedFiles(error));
  }
  return { slices, skippedFiles };
}
