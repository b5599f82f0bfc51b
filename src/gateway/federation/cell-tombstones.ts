/** Downloads the tombstones of a cell, either all of them or those after a cursor. */
import { buffer } from 'node:stream/consumers';
import { defaultTenant } from '../../common/tenants.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { decodeDeletionUpdate, type DeletionList, formatDeletionCursor } from '../../store/log/deletion-list.ts';
import type { CellClient } from './cell-client.ts';

/** By cell name, the points up to which all cells have deleted the same traces of one tenant. */
type DeletionCursors = ReadonlyMap<string, string>;
export type DeletionCursorCache = BoundedCache<string, DeletionCursors>;

const maxCachedTenants = 1_024;

export const createDeletionCursorCache = (): DeletionCursorCache => new BoundedCache(maxCachedTenants);

export function advanceCursors(
  previous: DeletionCursors | undefined,
  deletionsByCell: ReadonlyMap<string, DeletionList>,
): DeletionCursors {
  const cursors = new Map(previous);
  for (const [cell, { parts, isIncrement = false }] of deletionsByCell) {
    const lastPart = parts.at(-1);
    if (lastPart !== undefined) cursors.set(cell, formatDeletionCursor(lastPart));
    else if (!isIncrement) cursors.delete(cell);
  }
  return cursors;
}

/** Returns the deletions of the tenant that the cell selects for this client. The cell may ignore `cursor`. */
export async function fetchDeletions(cell: CellClient, cursor?: string): Promise<DeletionList> {
  const query = new URLSearchParams({ consistency: 'linearizable', ...(cursor !== undefined && { after: cursor }) });
  const path = `/api/v1/deletions/tombstones?${query.toString()}`;
  const body = await cell.requestStream({ path, accept: 'application/octet-stream' });
  return decodeDeletionUpdate(await buffer(body), 'the list of deletions');
}

export const getListTenant = ({ tenant = defaultTenant }: DeletionList): string => tenant;
