/** What the routes of deletions need. A node does it itself, and a gateway asks its clusters. */
import type { DeletionOrder } from '../../service/deletion/deletions.ts';
import type { DeletionPreview, Deletion, DeletionResult } from '../../common/api-types.ts';
import type { ToDelete, TracesToDelete } from '../../service/deletion/traces-to-delete.ts';
import type { Principal } from '../auth/authorizer.ts';

/** `uncopied`, `gaps` and `unfinished` are cumulative: those of the last part apply to the whole search. */
export type FoundToDelete = TracesToDelete & Pick<DeletionPreview, 'uncopied' | 'gaps' | 'unfinished'>;

export interface Deleting {
  /** `signal` ends the search. */
  readonly find: (
    wanted: ToDelete,
    client: Principal,
    signal: AbortSignal,
  ) => AsyncGenerator<FoundToDelete, void, void>;
  /** Resolves once the traces are hidden. The result names the places that may still have them. */
  readonly erase: (order: DeletionOrder, client: Principal) => Promise<DeletionResult>;
  /** The newest first. */
  readonly all: (client: Principal) => Promise<readonly Deletion[]>;
}
