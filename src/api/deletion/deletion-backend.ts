/** The operations behind the deletion routes. A node performs them locally, and a gateway sends them to its cells. */
import type { DeletionCommand } from '../../service/deletion/deletions.ts';
import type { DeletionPreview, Deletion, DeletionResult } from '../../common/api-types.ts';
import type { DeletionCriteria, DeletionCandidates } from '../../service/deletion/traces-to-delete.ts';
import type { Principal } from '../auth/authorizer.ts';

/**
 * One batch of matches. `uncopied` (nodes with unreplicated spans), `gaps` and `unfinished` are cumulative: their
 * values in the last batch apply to the whole search.
 */
export type DeletionMatches = DeletionCandidates & Pick<DeletionPreview, 'uncopied' | 'gaps' | 'unfinished'>;

/** Each operation applies to the one tenant that the client's request selects. */
export interface DeletionBackend {
  /** Finds the matching traces in batches. Aborting `signal` cancels the search. */
  readonly find: (
    selection: DeletionCriteria,
    client: Principal,
    signal: AbortSignal,
  ) => AsyncGenerator<DeletionMatches, void, void>;
  /** Resolves once the traces are hidden from reads. The result lists where copies may remain. */
  readonly deleteTraces: (request: Omit<DeletionCommand, 'tenant'>, client: Principal) => Promise<DeletionResult>;
  /** Returns the tenant's deletions, newest first. */
  readonly list: (client: Principal) => Promise<readonly Deletion[]>;
}
