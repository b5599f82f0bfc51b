/** The requests for legal holds. */
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';
import { ApiError } from '../../api.ts';
import { fetchFromTenant, sendToTenant, toJsonPost } from './admin-access.ts';
import { type Listing, recoverListing } from './listing.ts';

type HoldsResponse = ApiResponse<'listHolds'>;
export type Hold = HoldsResponse['holds'][number];

const holdsPath = '/api/v1/cluster/holds';

/** Falls back to the node's local list if the cluster has no quorum. */
export async function fetchHolds(tenant: string, signal: AbortSignal): Promise<Listing<Hold>> {
  const read = (consistency: string, warning: string | null): Promise<Listing<Hold>> =>
    fetchFromTenant<HoldsResponse>(tenant, `${holdsPath}?consistency=${consistency}`, { signal }).then(
      ({ holds }) => ({ items: holds, warning }),
      (error: unknown) => recoverListing<Hold>(error, 'holds'),
    );
  try {
    return await read('linearizable', null);
  } catch (error) {
    if (!(error instanceof ApiError && ['unavailable', 'not-ready'].includes(error.code))) throw error;
    return read('stale', 'The node could not confirm that it is up to date, so the list may be outdated.');
  }
}

export const placeHold = (tenant: string, traceId: string, ticket: string): Promise<unknown> =>
  sendToTenant(tenant, holdsPath, toJsonPost({ traceId, ticket }));

/** Always names the ticket, so that a hold that was placed in the meantime is not released instead. */
export const releaseHold = (tenant: string, { traceId, ticket }: Hold): Promise<unknown> =>
  sendToTenant(tenant, `${holdsPath}/${traceId}?ticket=${encodeURIComponent(ticket)}`, { method: 'DELETE' });
