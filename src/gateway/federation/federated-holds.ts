/**
 * Legal holds across cells. A hold is recorded in every cell, including those without a span of the trace: late spans
 * can arrive in any of them. Placing and releasing are idempotent per cell, so a request that failed in some cells can
 * be repeated.
 */
import type { Hold } from '../../api/admin/hold-routes.ts';
import { listSkippedFiles } from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import { formatHoldKey } from '../../store/log/hold-list.ts';
import {
  type CellAdmin,
  type CellFailure,
  type CellResult,
  createCellsError,
  formatCells,
  toCellFailure,
} from './cell-admin.ts';
import type { CellClient } from './cell-client.ts';

export interface FederatedHold extends Hold {
  /** The cells that have recorded the hold. */
  readonly cells: readonly string[];
}

interface HoldList<Item = Hold> {
  readonly holds: readonly Item[];
}

const path = '/api/v1/cluster/holds';

/** Includes every hold that the cell committed before the call. */
export const fetchHolds = (cell: CellClient): Promise<HoldList> =>
  cell.requestJson({ path: `${path}?consistency=linearizable` });

export async function listHolds(admin: CellAdmin): Promise<HoldList<FederatedHold>> {
  const { results, failures } = await admin.runOnCells(fetchHolds);
  const holds = mergeHolds(results);
  const allFailures = [...failures, ...admin.skippedCellFailures];
  if (allFailures.length > 0) throw createCellsError('the list of legal holds is incomplete', allFailures, { holds });
  return { holds };
}

export async function placeHold(
  admin: CellAdmin,
  body: Pick<Hold, 'traceId' | 'ticket'>,
): Promise<HoldList<FederatedHold>> {
  /** The errors of cells that have recorded the hold, but may be unable to protect every span. */
  const warnings: CellFailure[] = [];
  /** Treats an error with `isPlaced` as a success, and adds it to `warnings`. */
  const acceptWarning = (cell: CellClient, response: Promise<HoldList>): Promise<HoldList> =>
    response.catch((error: unknown) => {
      if (!(error instanceof QuorateError) || error.details['isPlaced'] !== true) throw error;
      warnings.push({ cell: cell.name, error });
      return { holds: error.details['holds'] as HoldList['holds'] };
    });
  const firstRound = await admin.runOnCells((cell) =>
    acceptWarning(cell, cell.requestJson({ method: 'POST', path, body })),
  );
  if (firstRound.results.length === 0) {
    const allFailures = [
      ...firstRound.failures.filter((failure) => !hasNoSpans(failure)),
      ...admin.skippedCellFailures,
    ];
    if (allFailures.length > 0) throw createCellsError(`no hold on trace ${body.traceId} was confirmed`, allFailures);
    throw new QuorateError(
      'not-found',
      `trace ${body.traceId} was not found in any cell: the ID may be wrong, or the trace may have expired or been deleted`,
    );
  }

  // The trace exists, so the cells that did not find it can hold it without a lookup.
  const lookupFailures = firstRound.failures.filter(
    (failure) => hasNoSpans(failure) || listSkippedFiles(failure.error).length > 0,
  );
  const retriedCells = admin.cells.filter(({ name }) => lookupFailures.some(({ cell }) => cell === name));
  const secondRound = await admin.runOnCells(
    (cell) => acceptWarning(cell, placeHoldWithoutLookup(cell, body)),
    retriedCells,
  );
  // A cell that has no span of the trace and accepts no exports has nothing to protect.
  const isUnaffected = (name: string): boolean =>
    lookupFailures.some((failure) => failure.cell === name && hasNoSpans(failure)) &&
    retriedCells.some((cell) => cell.name === name && !cell.isWritable);
  const remainingFailures = [
    ...firstRound.failures.filter((failure) => !lookupFailures.includes(failure)),
    ...secondRound.failures.filter(({ cell }) => !isUnaffected(cell)),
  ];
  const results = admin.cells.flatMap((cell) =>
    [...firstRound.results, ...secondRound.results].filter((result) => result.cell === cell),
  );
  const holds = mergeHolds(results);
  const allFailures = [...remainingFailures, ...admin.skippedCellFailures];
  if (allFailures.length === 0 && warnings.length === 0) return { holds };
  if (allFailures.length === 0)
    throw createCellsError('the legal hold may not protect every span', warnings, { isPlaced: true, holds });
  const holdingCellsLabel = formatCells(results.map(({ cell }) => cell.name));
  throw createCellsError(
    `the legal hold on trace ${body.traceId} was placed only in ${holdingCellsLabel}`,
    [...allFailures, ...warnings],
    { holds },
  );
}

/**
 * Returns true if the failure shows that the cell has no span of the trace. A cell without an archive rejects every
 * hold, and reports in `isStored` whether it has the trace.
 */
const hasNoSpans = ({ error }: CellFailure): boolean =>
  error.code === 'not-found' || error.details['isStored'] === false;

/** Tries to place a hold, and returns whether the cell rejected it and has no span of the trace. */
export const lacksTrace = (cell: CellClient, body: object): Promise<boolean> =>
  cell.requestJson({ method: 'POST', path, body }).then(
    () => false,
    (error: unknown) => hasNoSpans(toCellFailure(cell, error)),
  );

export const placeHoldWithoutLookup = (cell: CellClient, body: object): Promise<HoldList> =>
  cell.requestJson({ method: 'POST', path: `${path}?allowMissing=true`, body });

/** `ticket` may be null if the trace has only one hold. */
export async function releaseHold(
  admin: CellAdmin,
  traceId: string,
  ticket: string | null,
): Promise<HoldList<FederatedHold>> {
  // Resolve the ticket against the holds of all cells, because different cells might each have a different single hold.
  const lists = await admin.runOnAllOrThrow('no hold was released', fetchHolds);
  const holds = mergeHolds(lists).filter((hold) => hold.traceId === traceId);
  const [listedHold, secondMatch] = holds.filter((hold) => ticket === null || hold.ticket === ticket);
  if (secondMatch !== undefined) throw createNoMatchError(holds, traceId);
  const releasedTicket = listedHold?.ticket ?? ticket;
  const query = releasedTicket === null ? '' : `?ticket=${encodeURIComponent(releasedTicket)}`;
  const request = { method: 'DELETE', path: `${path}/${traceId}${query}` } as const;
  // A list omits uncommitted holds, whereas a release waits for them (rule G5 in docs/protocol.md). The release
  // therefore goes to every cell, even if none lists the hold.
  const { results, failures } = await admin.runOnCells((cell) => cell.requestJson<HoldList>(request));
  // Given a ticket, a cell responds with `conflict` if it holds the trace only for other tickets.
  const isNotHeld = ({ cell, error: { code } }: CellFailure): boolean =>
    listedHold?.cells.includes(cell) !== true &&
    (code === 'not-found' || (code === 'conflict' && releasedTicket !== null));
  const allFailures = [...failures.filter((failure) => !isNotHeld(failure)), ...admin.skippedCellFailures];
  if (allFailures.length === 0 && results.length === 0) throw createNoMatchError(holds, traceId);
  if (allFailures.length === 0) return { holds: holds.filter((hold) => hold !== listedHold) };
  const releasingCellsLabel = results.length === 0 ? 'no cell' : formatCells(results.map(({ cell }) => cell.name));
  throw createCellsError(`the hold was released in ${releasingCellsLabel}, and may remain in others`, allFailures);
}

/** The error for a release that does not identify exactly one of the trace's holds. */
function createNoMatchError(holds: readonly FederatedHold[], traceId: string): QuorateError {
  if (holds.length === 0) return new QuorateError('not-found', `trace ${traceId} is not held`);
  const tickets = holds.map((candidate) => JSON.stringify(candidate.ticket)).join(', ');
  return new QuorateError('conflict', `trace ${traceId} is held for ${tickets}: specify one of these tickets`);
}

/** Returns one entry for each tenant, trace and ticket, with the time and author of its earliest copy, oldest first. */
export function mergeHolds(lists: readonly CellResult<HoldList>[]): FederatedHold[] {
  const copies = lists.flatMap(({ cell, value }) => value.holds.map((hold) => ({ hold, cell: cell.name })));
  return [...Map.groupBy(copies, ({ hold }) => formatHoldKey(hold)).values()]
    .map((group) => ({
      ...group.map(({ hold }) => hold).reduce((a, b) => (b.sinceMs < a.sinceMs ? b : a)),
      cells: group.map(({ cell }) => cell),
    }))
    .toSorted((a, b) => a.sinceMs - b.sinceMs);
}
