/** Downloads the tombstones of a cell, either all of them or those after a cursor. */
import { buffer } from 'node:stream/consumers';
import { QuorateError } from '../../common/errors.ts';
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
  const download = (name: string, after?: string): Promise<Buffer> => {
    const query = new URLSearchParams({
      consistency: 'linearizable',
      ...(after !== undefined && { after }),
    }).toString();
    return cell
      .requestStream({ path: `/api/v1/deletions/${name}?${query}`, accept: 'application/octet-stream' })
      .then(buffer);
  };
  const encodedList = await download('tombstones', cursor)
    .catch((error: unknown) => {
      // Older releases reject the cursor as an unknown parameter.
      if (cursor !== undefined && error instanceof QuorateError && error.code === 'bad-request')
        return download('tombstones');
      throw error;
    })
    .catch((error: unknown) => {
      // Releases before 0.10.0 have only the `traces` route. All their deletions belong to the default tenant.
      if (error instanceof QuorateError && error.code === 'not-found') return download('traces');
      throw error;
    });
  const deletions = decodeDeletionUpdate(encodedList, 'the list of deletions');
  // The fallback request may have reached an upgraded node, whose list can include other tenants.
  return {
    ...deletions,
    parts: deletions.parts.filter(({ tenant = defaultTenant }) => tenant === getListTenant(deletions)),
  };
}

export const getListTenant = ({ tenant = defaultTenant }: DeletionList): string => tenant;
