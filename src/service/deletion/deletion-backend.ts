/** The operations behind the deletion routes. A node performs them locally, and a gateway sends them to its cells. */
import type { DeletionCommand } from './deletions.ts';
import type { DeletionPreview, Deletion, DeletionResult } from '../../common/api-types.ts';
import type { DeletionCriteria, DeletionCandidates } from './traces-to-delete.ts';
import type { ReadAccess } from '../../otlp/services.ts';

/**
 * One batch of matches. `uncopied` (nodes with unreplicated spans), `gaps` and `unfinished` are cumulative: their
 * values in the last batch apply to the whole search.
 */
export type DeletionMatches = DeletionCandidates & Pick<DeletionPreview, 'uncopied' | 'gaps' | 'unfinished'>;

export type DeletionClient = ReadAccess;

/** Each operation applies to the one tenant that the client's request selects. */
export interface DeletionBackend<Client extends DeletionClient = DeletionClient> {
  /** Finds the matching traces in batches. Aborting `signal` cancels the search. */
  readonly find: (
    selection: DeletionCriteria,
    client: Client,
    signal: AbortSignal,
  ) => AsyncGenerator<DeletionMatches, void, void>;
  /** Resolves once the traces are hidden from reads. The result lists where copies may remain. */
  readonly deleteTraces: (request: Omit<DeletionCommand, 'tenant'>, client: Client) => Promise<DeletionResult>;
  /** Returns the tenant's deletions, newest first. */
  readonly list: (client: Client) => Promise<readonly Deletion[]>;
}
