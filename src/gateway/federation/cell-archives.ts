/**
 * Tells cells which sources to read. A gateway decides that for all of them (src/service/read-sources.ts), so each of its
 * requests sets `archive`.
 */
import { routes } from '../../api/v1/routes.ts';
import { parseGapHeaders } from '../../common/gap-encoding.ts';
import { type Gap, isArchivedGap } from '../../common/gaps.ts';
import { nsPerMs } from '../../common/units.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import { matchName, type TraceCondition } from '../../query/language/query.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import { requireArchiveHeader } from '../../service/archive/archive-lookup.ts';
import {
  CellFanOut,
  type CellParameters,
  type CellResponse,
  closedRangeParameter,
  type FanOutOptions,
  formatRangeParameters,
  isBadRequest,
} from './fan-out.ts';

export const logOnlyParameter = { archive: 'false' } as const;
export const requireArchiveOptions = { headers: { [requireArchiveHeader]: '1' } };

/** The summaries of the index rule it out at once. */
export const noSpans: TraceCondition = { kind: 'some', spans: matchName('service', 'quorate.no-such-service') };

/** Fetches like `CellFanOut.fetchFromCell`. If the cell has no archive, only its log is read. */
export async function fetchFromSources(
  fanOut: CellFanOut,
  cell: string,
  path: string,
  parameters: CellParameters,
  includesArchive: boolean,
): Promise<CellResponse | null> {
  try {
    if (includesArchive)
      return await fanOut.fetchFromCell(cell, path, { ...parameters, archive: 'true' }, requireArchiveOptions);
  } catch (error) {
    if (!isBadRequest(error)) throw error;
    const response = await fanOut.fetchFromCell(cell, path, { ...parameters, ...logOnlyParameter });
    // The cell does have an archive, which has rejected the request.
    if (response !== null && parseGapHeaders(response.headers).some(isArchivedGap)) throw error;
    return response;
  }
  return fanOut.fetchFromCell(cell, path, { ...parameters, ...logOnlyParameter });
}

/**
 * Implements `SearchService.findArchivedGaps`. It sends no request for a range that the logs are known to cover. If that
 * knowledge is stale, the gaps of the read itself correct it.
 */
export async function findArchivedGapsInCells(options: FanOutOptions, time: TimeRangeNs): Promise<readonly Gap[]> {
  const fromMs = Number(time.fromNs / nsPerMs);
  if (!options.cells().some((cell) => cell.mayHaveArchivedSince?.(fromMs) === true)) return [];
  const q = formatQuery({ traces: noSpans, lastMs: null });
  const parameters = { q, ...formatRangeParameters(time), ...closedRangeParameter, ...logOnlyParameter };
  const gaps = await CellFanOut.run(options, 'stale', async (fanOut) => {
    await fanOut.fetchAll(routes.aggregateSpans.path, { ...parameters, mergeable: 'true' });
    return fanOut.rangeFreshness.gaps;
  });
  return gaps.filter(isArchivedGap);
}
