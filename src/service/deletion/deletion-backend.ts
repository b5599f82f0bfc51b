/** The operations behind the deletion routes. A node performs them locally, and a gateway sends them to its cells. */
import type { DeletionCommand } from './deletions.ts';
import type { DeletionPreview, Deletion, DeletionResult, StoredTenants } from '../../common/api-types.ts';
import type { DeletionCriteria, DeletionCandidates } from './traces-to-delete.ts';
import type { ReadAccess } from '../../otlp/services.ts';

/**
 * One batch of matches. `uncopied` (nodes with unreplicated spans), `gaps` and `unfinished` are cumulative: their
 * values in the last batch apply to the whole search.
 */
export type DeletionMatches = DeletionCandidates &
  Pick<DeletionPreview, 'uncopied' | 'gaps' | 'unfinished' | 'tenants'>;

export interface DeletionClient extends ReadAccess {
  /** The tenants that the client may select, which can include `anyTenant`. Absent if the server has no tenants. */
  readonly grantedTenants?: ReadonlySet<string>;
  /** Set if an administrator of the whole cluster selected no tenant, and was therefore given the default one. */
  readonly isTenantOmitted?: true;
  /** Set if the client could have selected any tenant, so that the default one is not implied. */
  readonly mustSelectTenant?: true;
  /**
   * What a gateway grants to an administrator who selected no tenant: listing all tenants (`cluster`), or deleting in
   * them too. It is unverified, so it can add gaps and rejections, but never grants access.
   */
  readonly gatewayScope?: 'cluster' | 'any-tenant';
  /** Set for an administrator of the whole cluster. */
  readonly seesBackupDestinations?: boolean;
}

/** Each deletion applies to the one tenant that the client's request selects. */
export interface DeletionBackend<Client extends DeletionClient = DeletionClient> {
  /** Finds the matching traces in batches. Aborting `signal` cancels the search. */
  readonly find: (
    selection: DeletionCriteria,
    client: Client,
    signal: AbortSignal,
  ) => AsyncGenerator<DeletionMatches, void, void>;
  /** Resolves once the traces are hidden from reads. The result lists where copies may remain. */
  readonly deleteTraces: (request: Omit<DeletionCommand, 'tenant'>, client: Client) => Promise<DeletionResult>;
  /** Lists the selected tenants that have data, or all that do if the tenant was omitted. */
  readonly listTenants: (client: Client, signal: AbortSignal) => Promise<StoredTenants>;
  /** Returns the tenant's deletions, newest first. */
  readonly list: (client: Client) => Promise<readonly Deletion[]>;
}
