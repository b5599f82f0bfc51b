/** A list that may lack items, because a cell did not respond or the node could not confirm that it is up to date. */
import { ApiError } from '../../api.ts';

export interface Listing<Item> {
  readonly items: readonly Item[];
  /** Why the list may be incomplete, or null if it is not. */
  readonly warning: string | null;
}

/** Returns the items of the cells that did respond, which a gateway puts in `field` of its error. Otherwise rethrows. */
export function recoverListing<Item>(error: unknown, field: string): Listing<Item> {
  if (!(error instanceof ApiError)) throw error;
  const items = (error.details as Readonly<Record<string, readonly Item[]>>)[field];
  if (items === undefined) throw error;
  return { items, warning: error.message };
}
