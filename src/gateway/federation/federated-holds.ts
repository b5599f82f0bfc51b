/**
 * Legal holds across cells. A hold is recorded in every cell, including those without a span of the trace: late spans can arrive in any of
 * them. Placing and releasing are idempotent per cell, so a request that failed in some cells can be repeated.
 */
import type { Hold } from '../../api/admin/hold-routes.ts';
import { listSkippedFiles } from '../../common/archive-faults.ts';
import { QuorateError } from '../../common/errors.ts';
import {
  type AdminCell,
  type CellAdmin,
  type CellFailure,
  type CellResult,
  createCellsError,
  createOldVersionError,
  formatCells,
} from './cell-admin.ts';

export interface FederatedHold extends Hold {
  /** The cells that have recorded the hold. */
  readonly cells: readonly string[];
}

interface HoldList<Item = Hold> {
  readonly holds: readonly Item[];
}

const path = '/api/v1/cluster/holds';

/** Includes every hold that the cell committed before the call. */
export const fetchHolds = (cell: AdminCell): Promise<HoldList> =>
  cell.json({ path: `${path}?consistency=linearizable` });

export async function listHolds(admin: CellAdmin): Promise<HoldList<FederatedHold>> {
  const { results, failures } = await admin.settle(fetchHolds);
  const holds = mergeHolds(results);
  const missed = [...failures, ...admin.gone];
  if (missed.length > 0) throw createCellsError('the list of holds is incomplete', missed, { holds });
  return { holds };
}

export async function placeHold(
  admin: CellAdmin,
  body: Pick<Hold, 'traceId' | 'ticket'>,
): Promise<HoldList<FederatedHold>> {
  const first = await admin.settle((cell) => cell.json<HoldList>({ method: 'POST', path, body }));
  if (first.results.length === 0) {
    const missed = [...first.failures.filter((failure) => !hasNoSpans(failure)), ...admin.gone];
    if (missed.length > 0) throw createCellsError(`no hold on trace ${body.traceId} was confirmed`, missed);
    throw new QuorateError(
      'not-found',
      `no cell stores a span of trace ${body.traceId}: check the trace ID; the trace may also have expired`,
    );
  }

  // The trace exists, so the cells that did not find it can hold it without a lookup.
  const withoutTrace = first.failures.filter(
    (failure) => hasNoSpans(failure) || listSkippedFiles(failure.error).length > 0,
  );
  const retried = admin.cells.filter(({ name }) => withoutTrace.some(({ cell }) => cell === name));
  const second = await admin.settle((cell) => holdWithoutSpans(cell, body), retried);
  // A cell that has no span of the trace and accepts no exports has nothing to protect.
  const isUnaffected = (name: string): boolean =>
    withoutTrace.some((failure) => failure.cell === name && hasNoSpans(failure)) &&
    retried.some((cell) => cell.name === name && !cell.acceptsExports);
  const failed = [
    ...first.failures.filter((failure) => !withoutTrace.includes(failure)),
    ...second.failures.filter(({ cell }) => !isUnaffected(cell)),
  ];
  const results = admin.cells.flatMap((cell) =>
    [...first.results, ...second.results].filter((result) => result.cell === cell),
  );
  const holds = mergeHolds(results);
  const missed = [...failed, ...admin.gone];
  if (missed.length === 0) return { holds };
  const heldIn = formatCells(results.map(({ cell }) => cell.name));
  throw createCellsError(`trace ${body.traceId} is held only in ${heldIn}`, missed, { holds });
}

/** A cell without an archive rejects every hold, and reports separately whether it has the trace. */
const hasNoSpans = ({ error }: CellFailure): boolean =>
  error.code === 'not-found' || error.details['isStored'] === false;

async function holdWithoutSpans(cell: AdminCell, body: object): Promise<HoldList> {
  try {
    return await cell.json({ method: 'POST', path: `${path}?allowMissing=true`, body });
  } catch (error) {
    const isIgnored = error instanceof QuorateError && error.code === 'not-found';
    throw isIgnored ? createOldVersionError('cannot hold spans that arrive later') : error;
  }
}

/** `ticket` may be null if the trace has only one hold. */
export async function releaseHold(
  admin: CellAdmin,
  traceId: string,
  ticket: string | null,
): Promise<HoldList<FederatedHold>> {
  // Each cell might have a different single hold, so the ticket is resolved against all of them.
  const lists = await admin.require('no hold was released', fetchHolds);
  const holds = mergeHolds(lists).filter((hold) => hold.traceId === traceId);
  if (holds.length === 0 && admin.gone.length > 0) throw createCellsError('no hold was released', admin.gone);
  const released = selectHold(holds, traceId, ticket);
  const request = {
    method: 'DELETE',
    path: `${path}/${traceId}?ticket=${encodeURIComponent(released.ticket)}`,
  } as const;
  const { results, failures } = await admin.settle(
    (cell) => cell.json<HoldList>(request),
    admin.cells.filter(({ name }) => released.cells.includes(name)),
  );
  const missed = [...failures, ...admin.gone];
  if (missed.length === 0) return { holds: holds.filter((hold) => hold !== released) };
  const releasedIn = results.length === 0 ? 'no cell' : formatCells(results.map(({ cell }) => cell.name));
  throw createCellsError(`the hold was released in ${releasedIn}, and may remain in others`, missed);
}

function selectHold(holds: readonly FederatedHold[], traceId: string, ticket: string | null): FederatedHold {
  if (holds.length === 0) throw new QuorateError('not-found', `trace ${traceId} is not held`);
  const [hold, secondMatch] = holds.filter((candidate) => ticket === null || candidate.ticket === ticket);
  if (hold !== undefined && secondMatch === undefined) return hold;
  const tickets = holds.map((candidate) => JSON.stringify(candidate.ticket)).join(', ');
  throw new QuorateError('conflict', `trace ${traceId} is held for ${tickets}: specify one of these tickets`);
}

/** Returns one entry for each trace and ticket, with the time and author of its earliest copy, oldest first. */
export function mergeHolds(lists: readonly CellResult<HoldList>[]): FederatedHold[] {
  const copies = lists.flatMap(({ cell, value }) => value.holds.map((hold) => ({ hold, cell: cell.name })));
  return [...Map.groupBy(copies, ({ hold }) => `${hold.traceId} ${hold.ticket}`).values()]
    .map((group) => ({
      ...group.map(({ hold }) => hold).reduce((a, b) => (b.sinceMs < a.sinceMs ? b : a)),
      cells: group.map(({ cell }) => cell),
    }))
    .toSorted((a, b) => a.sinceMs - b.sinceMs);
}
